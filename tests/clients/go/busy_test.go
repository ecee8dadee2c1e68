package clients

// The limits against abuse must not harm a client that is merely busy.

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The client interleaves them, and does not repeat one that is refused.
func TestLarge_puts_at_once_all_succeed(t *testing.T) {
	client := clientOf(t, ownCluster(t, 1), 0)
	ctx := boundedBy(t, 5*time.Minute)
	watch := client.Watch(ctx, "done")
	for _, c := range []struct{ puts, bytes int }{{100, 1_000_000}, {4000, 25_000}} {
		value := strings.Repeat("v", c.bytes)
		var writers sync.WaitGroup
		var first sync.Once
		for range c.puts {
			writers.Go(func() {
				if _, err := client.Put(ctx, "large", value); err != nil {
					first.Do(func() { t.Errorf("%d puts of %d bytes: %v", c.puts, c.bytes, err) })
				}
			})
		}
		// The stream of watches must keep its window meanwhile.
		for i := range 20 {
			created := <-client.Watch(ctx, fmt.Sprint(strings.Repeat("w", 40_000), i), clientv3.WithCreatedNotify())
			equal(t, "created", created.Created, true)
		}
		writers.Wait()
	}
	put(t, ctx, client, "done", "")
	equal(t, "events", len((<-watch).Events), 1)
}

// The client pings after each answer, to measure the path.
func TestThousands_of_watches_are_created(t *testing.T) {
	client := connect(t, 0)
	ctx := boundedBy(t, 2*time.Minute)
	for i := range 6000 {
		if created := <-client.Watch(ctx, fmt.Sprint(prefixOf(t), i), clientv3.WithCreatedNotify()); !created.Created {
			t.Fatalf("watch %d: %v", i, ctx.Err())
		}
	}
}
