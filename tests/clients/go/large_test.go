package clients

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Answers of any size arrive, including several at once, and the same connection serves other calls meanwhile.
func TestLarge_answers_arrive(t *testing.T) {
	client := connect(t, 0)
	ctx := boundedBy(t, 5*time.Minute)
	prefix := prefixOf(t)
	fill := func(name string, count, bytes int) string {
		value := strings.Repeat("v", bytes)
		for i := range count {
			put(t, ctx, client, fmt.Sprintf("%s%s/%05d", prefix, name, i), value)
		}
		return prefix + name + "/"
	}
	total := func(response *clientv3.GetResponse) (bytes int) {
		for _, kv := range response.Kvs {
			bytes += len(kv.Value)
		}
		return bytes
	}
	long := fill("long", 70, 1_000_000)
	equal(t, "70 values of 1 MB", total(get(t, ctx, client, long, clientv3.WithPrefix())), 70_000_000)
	many := fill("many", 6000, 15_000)
	equal(t, "6,000 values of 15 KB", total(get(t, ctx, client, many, clientv3.WithPrefix())), 90_000_000)

	var readers sync.WaitGroup
	for _, c := range []struct{ readers, bytes int }{{4, 20_000_000}, {64, 2_000_000}, {3, 70_000_000}} {
		for range c.readers {
			readers.Go(func() {
				response, err := client.Get(ctx, long, clientv3.WithPrefix(), clientv3.WithLimit(int64(c.bytes/1_000_000)))
				if err != nil {
					t.Errorf("%d readers of %d bytes: %v", c.readers, c.bytes, err)
				} else {
					equal(t, "bytes", total(response), c.bytes)
				}
			})
		}
		for i := range 10 {
			put(t, ctx, client, prefix+"meanwhile", fmt.Sprint(i))
		}
		readers.Wait()
	}
	_, err := client.Delete(ctx, prefix, clientv3.WithPrefix())
	if err != nil {
		t.Error(err)
	}
}
