/* The client of a kvd or etcd cluster for C, and for every language that can call C: the essentials of kv::Client.
 *
 *   kv_options options = KV_OPTIONS_INIT;
 *   kv_error error;
 *   kv_client* client = NULL;
 *   options.endpoints = "10.0.0.1:2379,10.0.0.2:2379";
 *   if (kv_open(&options, &client, &error) != KV_OK) return complain(error.text);
 *   if (kv_put(client, "message", 7, "hello", 5, 0, NULL, &error) != KV_OK) return complain(error.text);
 *   kv_close(client);
 *
 * Every function that can fail returns a code, KV_OK for success. It also puts the code and a text into `error`, which
 * may be NULL. Out parameters are written on success only, and may be NULL if the answer isn't needed, except handles.
 *
 * Keys and values are bytes with a size; NULL goes with 0. What a handle points at lives until the handle is freed.
 * Any thread may call any function with any handle, except that freeing or closing one must be its last use. Calls
 * block until they are answered or time out. No exception leaves a function.
 *
 * A client can't be used after fork(): in the child every call fails with KV_FAILED_PRECONDITION. Open the first client
 * after fork().
 *
 * What the calls promise, when they are sent again, and how watches go on at other members: docs/client.md.
 */
#ifndef KV_KV_H
#define KV_KV_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#if defined(__GNUC__)
#define KV_API __attribute__((visibility("default")))
#else
#define KV_API
#endif

/* gRPC's codes; the texts that come with them are etcd's. */
typedef enum kv_code {
  KV_OK = 0,
  KV_CANCELED = 1,
  KV_UNKNOWN = 2,
  KV_INVALID_ARGUMENT = 3,
  KV_DEADLINE_EXCEEDED = 4,
  KV_NOT_FOUND = 5,
  KV_ALREADY_EXISTS = 6,
  KV_PERMISSION_DENIED = 7,
  KV_RESOURCE_EXHAUSTED = 8,
  KV_FAILED_PRECONDITION = 9,
  KV_ABORTED = 10,
  KV_OUT_OF_RANGE = 11,
  KV_UNIMPLEMENTED = 12,
  KV_INTERNAL = 13,
  KV_UNAVAILABLE = 14,
  KV_DATA_LOSS = 15,
  KV_UNAUTHENTICATED = 16
} kv_code;

typedef struct kv_error {
  kv_code code;
  char text[512]; /* ends with a zero byte; longer texts are cut */
} kv_error;

/* "Unavailable". */
KV_API const char* kv_code_name(kv_code code);

typedef struct kv_client kv_client;         /* a cluster */
typedef struct kv_result kv_result;         /* keys that were found */
typedef struct kv_watch kv_watch;           /* a watch */
typedef struct kv_events kv_events;         /* changes that it saw */
typedef struct kv_keep_alive kv_keep_alive; /* a lease that is kept alive */
typedef struct kv_txn kv_txn;               /* a transaction */
typedef struct kv_lock kv_lock;             /* a lock or a leadership that is held */

/* Later releases add fields at the end. `size` tells the library which of them the program has, so that a newer library
   serves a program that was built with an older header. An older library fails with KV_INVALID_ARGUMENT if a field is
   set that it doesn't know. */
typedef struct kv_options {
  size_t size;             /* of this struct: KV_OPTIONS_INIT sets it */
  const char* endpoints;   /* host:port, http:// or https:// URLs, unix:path; commas between them */
  int64_t dial_timeout_ms; /* 0: the default of ClientOptions; so for all below */
  int64_t call_timeout_ms;
  const char* ca_file; /* PEM; with any of these three, even "", or server_name, endpoints without a scheme use TLS */
  const char* cert_file;
  const char* key_file;
  const char* user; /* name and password, or a token */
  const char* password;
  const char* token;
  /* The host name that server certificates must have, whatever the endpoints are called. NULL: the endpoint's host. */
  const char* server_name;
  /* A file with the password, in place of `password`. It is read at each login, so a program goes on when its password
     changes. A line end after the password is ignored. */
  const char* password_file;
} kv_options;

#define KV_OPTIONS_INIT \
  { sizeof(kv_options), NULL, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL }

/* Connects to nothing yet. */
KV_API kv_code kv_open(const kv_options* options, kv_client** client, kv_error* error);
/* Waits until the cluster answers, for programs that may start before it. A negative timeout: no limit. */
KV_API kv_code kv_wait_ready(kv_client* client, int64_t timeout_ms, kv_error* error);
/* Ends all calls and waits of the client, in all threads, now and from now on: they fail with KV_CANCELED. Its locks
   are lost. A program that has to end calls this, joins its threads, and then calls kv_close(). Not for signal
   handlers. */
KV_API void kv_cancel(kv_client* client);
/* NULL is allowed, as in all functions that free. Watches and keep-alives may outlive the client, but end with it, or
   with its last lock. */
KV_API void kv_close(kv_client* client);

/* The client logs nothing itself, but gRPC does, to standard error. This gives its lines to `log` instead, on any
   thread, for the whole process. Severity: 0 debug, 1 info, 2 error. NULL drops them. */
KV_API void kv_set_log(void (*log)(void* context, int severity, const char* text, size_t text_size), void* context);

typedef struct kv_pair {
  const char* key;
  size_t key_size;
  const char* value;
  size_t value_size;
  int64_t create_revision;
  int64_t mod_revision;
  int64_t version;
  int64_t lease;
} kv_pair;

/* One key: a result with it, or an empty one. */
KV_API kv_code kv_get(kv_client* client, const char* key, size_t key_size, kv_result** result, kv_error* error);
/* All keys with this prefix, in order, at most `limit` (0: all), as of `revision` (0: now). */
KV_API kv_code kv_get_prefix(kv_client* client, const char* prefix, size_t prefix_size, int64_t limit, int64_t revision,
                             kv_result** result, kv_error* error);
/* The same for all keys in [key, end); an end of one zero byte means no upper bound. */
KV_API kv_code kv_get_range(kv_client* client, const char* key, size_t key_size, const char* end, size_t end_size,
                            int64_t limit, int64_t revision, kv_result** result, kv_error* error);

KV_API size_t kv_result_count(const kv_result* result);
/* 0 if `at` is out of range. */
KV_API int kv_result_at(const kv_result* result, size_t at, kv_pair* pair);
/* The store's revision when it answered. */
KV_API int64_t kv_result_revision(const kv_result* result);
/* How many keys the range has, whatever the limit. */
KV_API int64_t kv_result_total(const kv_result* result);
KV_API void kv_result_free(kv_result* result);

/* `lease` 0: none. A write that fails with KV_UNAVAILABLE or KV_DEADLINE_EXCEEDED may or may not have happened. */
KV_API kv_code kv_put(kv_client* client, const char* key, size_t key_size, const char* value, size_t value_size,
                      int64_t lease, int64_t* revision, kv_error* error);
/* With an end: all keys in [key, end). */
KV_API kv_code kv_delete(kv_client* client, const char* key, size_t key_size, const char* end, size_t end_size,
                         int64_t* deleted, int64_t* revision, kv_error* error);

/* Puts if the key's mod_revision is `expected`; 0: if there is no such key. `*swapped` says whether it did. If it
   didn't, `*current` has the key as it is, or is empty; else it is NULL. Both happen atomically, at one revision. */
KV_API kv_code kv_compare_and_swap(kv_client* client, const char* key, size_t key_size, int64_t expected,
                                   const char* value, size_t value_size, int64_t lease, int* swapped, int64_t* revision,
                                   kv_result** current, kv_error* error);
/* The same for a deletion. */
KV_API kv_code kv_compare_and_delete(kv_client* client, const char* key, size_t key_size, int64_t expected,
                                     int* deleted, int64_t* revision, kv_result** current, kv_error* error);

/* A transaction: if all its comparisons hold, one list of operations runs, else another; at once, and at one revision.

     kv_txn* txn = kv_txn_new();
     kv_txn_if(txn, "a", 1, KV_VERSION, KV_EQUAL, 0);       if there is no key "a",
     kv_txn_put(txn, 0, "a", 1, "new", 3, 0);               put it;
     kv_txn_get(txn, 1, "a", 1, NULL, 0);                   otherwise read it
     code = kv_txn_commit(client, txn, &succeeded, NULL, &found, &error);
     kv_txn_free(txn);

   One thread at a time. An error of the functions that build it is returned by kv_txn_commit(). */
KV_API kv_txn* kv_txn_new(void);
KV_API void kv_txn_free(kv_txn* txn);

/* What is compared: a missing key has 0 for all of them. */
typedef enum kv_target { KV_VERSION = 0, KV_CREATE_REVISION = 1, KV_MOD_REVISION = 2, KV_LEASE = 4 } kv_target;
typedef enum kv_comparison { KV_EQUAL = 0, KV_GREATER = 1, KV_LESS = 2, KV_NOT_EQUAL = 3 } kv_comparison;

KV_API void kv_txn_if(kv_txn* txn, const char* key, size_t key_size, kv_target target, kv_comparison comparison,
                      int64_t operand);
KV_API void kv_txn_if_value(kv_txn* txn, const char* key, size_t key_size, kv_comparison comparison, const char* value,
                            size_t value_size);
/* Holds while the lock or leadership is ours: this guards writes to the store against a lock that was lost. */
KV_API void kv_txn_if_held(kv_txn* txn, const kv_lock* lock);

/* `otherwise` 0: for when all comparisons hold; 1: for when one doesn't. With an end: all keys in [key, end). */
KV_API void kv_txn_put(kv_txn* txn, int otherwise, const char* key, size_t key_size, const char* value,
                       size_t value_size, int64_t lease);
KV_API void kv_txn_delete(kv_txn* txn, int otherwise, const char* key, size_t key_size, const char* end,
                          size_t end_size);
KV_API void kv_txn_get(kv_txn* txn, int otherwise, const char* key, size_t key_size, const char* end, size_t end_size);

/* `*succeeded` says whether the comparisons held, and `*found` has all keys that were read, in order. */
KV_API kv_code kv_txn_commit(kv_client* client, const kv_txn* txn, int* succeeded, int64_t* revision, kv_result** found,
                             kv_error* error);

typedef enum kv_event_type { KV_EVENT_PUT = 0, KV_EVENT_DELETE = 1 } kv_event_type;

typedef struct kv_event {
  kv_event_type type;
  kv_pair pair;   /* for a deletion: the key, and in mod_revision the deletion's revision */
  int has_before; /* whether `before` is what the key held before */
  kv_pair before;
} kv_event;

/* Every change of the key, or of [key, end), from `start_revision` on (0: from now on). Continues at another member
   when its own fails, without gaps or duplicates. */
KV_API kv_code kv_watch_open(kv_client* client, const char* key, size_t key_size, const char* end, size_t end_size,
                             int64_t start_revision, kv_watch** watch, kv_error* error);
/* Waits until a server has the watch: it sees all changes from then on. `timeout_ms` < 0: for ever, here and below. */
KV_API kv_code kv_watch_ready(kv_watch* watch, int64_t timeout_ms, kv_error* error);
/* The next changes: all of one or more whole revisions. KV_DEADLINE_EXCEEDED: none yet, call again. KV_CANCELED: it was
   stopped. KV_OUT_OF_RANGE: the history that it needs is compacted. Any other code: the watch is over, too. */
KV_API kv_code kv_watch_next(kv_watch* watch, int64_t timeout_ms, kv_events** events, kv_error* error);
/* The first revision that a new watch may start from, after KV_OUT_OF_RANGE; else 0. */
KV_API int64_t kv_watch_compact_revision(const kv_watch* watch);
/* Ends kv_watch_next() and kv_watch_ready() in other threads, now and from now on. */
KV_API void kv_watch_stop(kv_watch* watch);
KV_API void kv_watch_close(kv_watch* watch);

KV_API size_t kv_events_count(const kv_events* events);
KV_API int kv_events_at(const kv_events* events, size_t at, kv_event* event);
KV_API int64_t kv_events_revision(const kv_events* events);
KV_API void kv_events_free(kv_events* events);

/* `*id` is the new lease, for kv_put(). */
KV_API kv_code kv_lease_grant(kv_client* client, int64_t ttl_s, int64_t* id, kv_error* error);
/* Revokes the lease and deletes its keys. */
KV_API kv_code kv_lease_revoke(kv_client* client, int64_t id, kv_error* error);
/* Keeps it alive until the handle is closed, which doesn't revoke it. `ttl_s` as it was granted. */
KV_API kv_code kv_lease_keep_alive(kv_client* client, int64_t id, int64_t ttl_s, kv_keep_alive** alive,
                                   kv_error* error);
/* Waits until the lease is lost: KV_OK then, KV_DEADLINE_EXCEEDED on a timeout. */
KV_API kv_code kv_keep_alive_wait_lost(kv_keep_alive* alive, int64_t timeout_ms, kv_error* error);
/* Whether the lease is lost, and if so why. */
KV_API int kv_keep_alive_lost(const kv_keep_alive* alive, kv_error* why);
KV_API void kv_keep_alive_close(kv_keep_alive* alive);

/* Waits for the lock `name`, at most `timeout_ms` (< 0: for ever). Others get it `ttl_s` (0: 60) after this program
   dies. What a lock can and can't promise: docs/client.md. Guard writes by kv_txn_if_held(), or by the token elsewhere.
 */
KV_API kv_code kv_lock_acquire(kv_client* client, const char* name, size_t name_size, int64_t ttl_s, int64_t timeout_ms,
                               kv_lock** lock, kv_error* error);
/* The same for the election `name`: waits until this program leads, with a value that others can read. */
KV_API kv_code kv_election_win(kv_client* client, const char* name, size_t name_size, const char* value,
                               size_t value_size, int64_t ttl_s, int64_t timeout_ms, kv_lock** lock, kv_error* error);
/* The fencing token: every later holder has a larger one. */
KV_API int64_t kv_lock_token(const kv_lock* lock);
/* Whether it is no longer ours: its key was deleted, or the cluster could not be reached for the TTL. */
KV_API int kv_lock_lost(const kv_lock* lock);
/* Waits until it is lost: KV_OK then, KV_DEADLINE_EXCEEDED on a timeout. */
KV_API kv_code kv_lock_wait_lost(kv_lock* lock, int64_t timeout_ms, kv_error* error);
/* Releases and frees it, whatever the code. KV_ABORTED: it was lost before, so the last work may not have been
   protected. */
KV_API kv_code kv_lock_release(kv_lock* lock, kv_error* error);

#ifdef __cplusplus
}
#endif

#endif
