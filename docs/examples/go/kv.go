// Package kv is the client for Go, by cgo: a thin layer over the C library. It shows how Go uses <kv/kv.h>.
//
// A program in Go alone is better served by etcd's own client, go.etcd.io/etcd/client/v3, which works with kvd. This
// package is for programs that link the C library anyway.
//
// To build it, cgo must find the library, for example by pkg-config or by CGO_CFLAGS and CGO_LDFLAGS.
package kv

/*
#cgo LDFLAGS: -lkv
#include <stdlib.h>
#include <kv/kv.h>
*/
import "C"

import (
	"time"
	"unsafe"
)

// Error is a failed call: gRPC's code, and the server's text.
type Error struct {
	Code int
	Text string
}

func (e *Error) Error() string { return e.Text }

// The codes that programs ask for most.
const (
	Canceled         = int(C.KV_CANCELED)
	DeadlineExceeded = int(C.KV_DEADLINE_EXCEEDED)
	Aborted          = int(C.KV_ABORTED)
)

func failed(code C.kv_code, e *C.kv_error) error {
	if code == C.KV_OK {
		return nil
	}
	return &Error{int(code), C.GoString(&e.text[0])}
}

// Bytes as C wants them. They are only used during the call, so Go's memory may be lent.
func lend(data []byte) (*C.char, C.size_t) {
	return (*C.char)(unsafe.Pointer(unsafe.SliceData(data))), C.size_t(len(data))
}

// KeyValue is a key as of one revision.
type KeyValue struct {
	Key, Value                                  []byte
	CreateRevision, ModRevision, Version, Lease int64
}

func copied(pair *C.kv_pair) KeyValue {
	return KeyValue{
		Key:            C.GoBytes(unsafe.Pointer(pair.key), C.int(pair.key_size)),
		Value:          C.GoBytes(unsafe.Pointer(pair.value), C.int(pair.value_size)),
		CreateRevision: int64(pair.create_revision),
		ModRevision:    int64(pair.mod_revision),
		Version:        int64(pair.version),
		Lease:          int64(pair.lease),
	}
}

// Client may be used by any number of goroutines, until Close.
type Client struct{ handle *C.kv_client }

// Open connects to nothing yet. The endpoints are separated by commas.
func Open(endpoints string) (*Client, error) {
	text := C.CString(endpoints)
	defer C.free(unsafe.Pointer(text))
	options := C.kv_options{size: C.sizeof_kv_options, endpoints: text}
	var e C.kv_error
	var client Client
	return &client, failed(C.kv_open(&options, &client.handle, &e), &e)
}

// Close ends the client's watches too.
func (c *Client) Close() { C.kv_close(c.handle) }

// Get returns nil if there is no such key.
func (c *Client) Get(key string) (*KeyValue, error) {
	data, size := lend([]byte(key))
	var e C.kv_error
	var result *C.kv_result
	if err := failed(C.kv_get(c.handle, data, size, &result, &e), &e); err != nil {
		return nil, err
	}
	defer C.kv_result_free(result)
	var pair C.kv_pair
	if C.kv_result_at(result, 0, &pair) == 0 {
		return nil, nil
	}
	found := copied(&pair)
	return &found, nil
}

// Put returns the revision.
func (c *Client) Put(key string, value []byte) (int64, error) {
	data, size := lend([]byte(key))
	bytes, count := lend(value)
	var e C.kv_error
	var revision C.int64_t
	err := failed(C.kv_put(c.handle, data, size, bytes, count, 0, &revision, &e), &e)
	return int64(revision), err
}

// Event is a change of a key.
type Event struct {
	Deleted bool
	KeyValue
}

// Watch reports the changes of one key.
type Watch struct{ handle *C.kv_watch }

// Watch begins at a revision; 0 means from now on.
func (c *Client) Watch(key string, revision int64) (*Watch, error) {
	data, size := lend([]byte(key))
	var e C.kv_error
	var watch Watch
	return &watch, failed(C.kv_watch_open(c.handle, data, size, nil, 0, C.int64_t(revision), &watch.handle, &e), &e)
}

// Next waits for changes. It fails with DeadlineExceeded if none arrives in time, and may then be called again.
func (w *Watch) Next(timeout time.Duration) ([]Event, error) {
	var e C.kv_error
	var events *C.kv_events
	if err := failed(C.kv_watch_next(w.handle, C.int64_t(timeout.Milliseconds()), &events, &e), &e); err != nil {
		return nil, err
	}
	defer C.kv_events_free(events)
	var all []Event
	var event C.kv_event
	for i := C.size_t(0); C.kv_events_at(events, i, &event) != 0; i++ {
		all = append(all, Event{event._type == C.KV_EVENT_DELETE, copied(&event.pair)})
	}
	return all, nil
}

// Close ends the watch.
func (w *Watch) Close() { C.kv_watch_close(w.handle) }

// Lock is a lock that is held.
type Lock struct{ handle *C.kv_lock }

// Lock waits for a lock. Other programs get it when this one has been dead for the time `ttl`.
func (c *Client) Lock(name string, ttl, timeout time.Duration) (*Lock, error) {
	data, size := lend([]byte(name))
	var e C.kv_error
	var lock Lock
	code := C.kv_lock_acquire(c.handle, data, size, C.int64_t(ttl.Seconds()), C.int64_t(timeout.Milliseconds()),
		&lock.handle, &e)
	return &lock, failed(code, &e)
}

// Token is the fencing token: every later holder has a larger one.
func (l *Lock) Token() int64 { return int64(C.kv_lock_token(l.handle)) }

// Release fails with Aborted if the lock was lost before.
func (l *Lock) Release() error {
	var e C.kv_error
	return failed(C.kv_lock_release(l.handle, &e), &e)
}
