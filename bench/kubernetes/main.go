// Makes the calls of Kubernetes' API server, through the client package that its store uses, and prints what they took
// as one JSON object. bench/compare and bench/size run it.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
)

var (
	endpoint   = flag.String("endpoint", "127.0.0.1:2379", "the member to call")
	prefix     = flag.String("prefix", "/registry/pods/", "of the keys")
	objects    = flag.Int("objects", 20000, "how many objects to create, or to expect")
	valueBytes = flag.Int("value-bytes", 2000, "create: the size of an object")
	callers    = flag.Int("callers", 1, "how many work at the same time; each lists or watches all objects")
	from       = flag.Int64("from", 1, "watch: the first revision")
)

// A step calls `answered` for each response, with the number of objects in it.
type step func(ctx context.Context, client *kubernetes.Client, caller int, answered func(objects int)) error

func create(ctx context.Context, client *kubernetes.Client, caller int, answered func(int)) error {
	value := make([]byte, *valueBytes)
	for i := caller; i < *objects; i += *callers {
		rand.Read(value)
		key := fmt.Sprintf("%snamespace-%d/pod-%d", *prefix, i%100, i)
		response, err := client.Kubernetes.OptimisticPut(ctx, key, value, 0, kubernetes.PutOptions{})
		if err != nil {
			return err
		}
		if !response.Succeeded {
			return fmt.Errorf("%s exists already", key)
		}
		answered(1)
	}
	return nil
}

func list(ctx context.Context, client *kubernetes.Client, _ int, answered func(int)) error {
	options := kubernetes.ListOptions{Limit: 500}
	for left := *objects; left > 0; {
		page, err := client.Kubernetes.List(ctx, *prefix, options)
		if err != nil {
			return err
		}
		if page.Count != int64(left) || len(page.Kvs) == 0 {
			return fmt.Errorf("%d objects are left, but a page has %d of %d", left, len(page.Kvs), page.Count)
		}
		answered(len(page.Kvs))
		left -= len(page.Kvs)
		options.Continue = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		if options.Revision == 0 {
			options.Revision = page.Revision
		}
	}
	return nil
}

func watch(ctx context.Context, client *kubernetes.Client, _ int, answered func(int)) error {
	left := *objects
	for response := range client.Watch(ctx, *prefix, clientv3.WithPrefix(), clientv3.WithRev(*from), clientv3.WithPrevKV()) {
		if err := response.Err(); err != nil {
			return err
		}
		answered(len(response.Events))
		if left -= len(response.Events); left <= 0 {
			return nil
		}
	}
	return fmt.Errorf("the watch ended %d events early", left)
}

func main() {
	flag.Parse()
	run := map[string]step{"create": create, "list": list, "watch": watch}[flag.Arg(0)]
	if run == nil || *objects < 1 {
		log.Fatal("usage: kubernetes [flags] create|list|watch")
	}
	client, err := kubernetes.New(clientv3.Config{Endpoints: []string{*endpoint}})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Hour)
	defer cancel()

	var mutex sync.Mutex // guards the two below
	var tookUs []int64
	total := 0
	var all sync.WaitGroup
	for caller := range *callers {
		all.Go(func() {
			last := time.Now()
			err := run(ctx, client, caller, func(objects int) {
				mutex.Lock()
				defer mutex.Unlock()
				tookUs = append(tookUs, time.Since(last).Microseconds())
				total += objects
				last = time.Now()
			})
			if err != nil {
				log.Fatal(err)
			}
		})
	}
	all.Wait()
	slices.Sort(tookUs)
	json.NewEncoder(os.Stdout).Encode(map[string]any{
		"objects":    total,
		"latency_us": map[string]int64{"p50": tookUs[len(tookUs)/2], "p99": tookUs[len(tookUs)*99/100]},
	})
}
