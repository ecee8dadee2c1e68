package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kvd/tests/clients/cluster"
	"kvd/tests/system/history"
	"kvd/tests/system/members"
)

const (
	rootPassword = "toor"
	appPassword  = "swordfish"
)

// A run is one cluster that lives through several rounds. In each, clients work during faults; then everything is
// repaired, and everything that was seen is checked.
type run struct {
	settings settings
	group    *members.Group
	began    time.Time
	recovery time.Duration // how long members may need to recover after the last fault

	clients   []*clientv3.Client // of the user `app`, of all members
	root      *clientv3.Client   // of all members
	visitor   *clientv3.Client   // of the user `guest`, of all members
	each      []*clientv3.Client // root's, of one member each
	historian *watcher
	watches   []*watcher // of this round
	judge     *history.Judge
	attached  *history.Attachments

	calls    log[history.Call]
	leases   log[history.LeaseLife]
	spans    log[span]
	watchers sync.WaitGroup

	mu         sync.Mutex
	violations []string
	stop       context.CancelFunc // ends a round early

	hurt    hurt
	bytes   counter
	done    counter // calls that were answered
	backups counter // that were restored and compared
}

func (r *run) now() time.Duration { return time.Since(r.began) }

// violated records a broken promise and ends the round.
func (r *run) violated(format string, arguments ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.violations = append(r.violations, fmt.Sprintf(format, arguments...))
	if r.stop != nil {
		r.stop()
	}
}

func (r *run) broken() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.violations
}

func (r *run) say(format string, arguments ...any) {
	fmt.Printf("%8.2f  %s\n", r.now().Seconds(), fmt.Sprintf(format, arguments...))
}

func newRun(s settings, random *rand.Rand) (*run, error) {
	r := &run{settings: s, began: time.Now(), judge: history.NewJudge(), attached: history.NewAttachments()}
	// A new member must fetch all of the data, and a slow disk may write only 20 MB per second.
	r.recovery = 90*time.Second + time.Duration(s.ballast/20)*time.Second
	flags := drawFlags(s.binary, s.flags, random)
	secured := random.IntN(2) == 0
	r.say("flags: %v, TLS between members: %v", flags, secured)
	group, err := members.Start(members.Options{Binary: s.binary, Shim: s.shim, Dir: s.dir, Count: s.members, TLS: secured, Flags: flags})
	if err != nil {
		return nil, err
	}
	r.group = group
	if err := r.enableUsers(); err != nil {
		return nil, err
	}
	if r.root, err = group.Client("root", rootPassword); err != nil {
		return nil, err
	}
	if r.visitor, err = group.Client("guest", appPassword); err != nil {
		return nil, err
	}
	for i := range s.members {
		client, err := group.Client("root", rootPassword, i)
		if err != nil {
			return nil, err
		}
		r.each = append(r.each, client)
	}
	for range s.clients {
		client, err := group.Client("app", appPassword)
		if err != nil {
			return nil, err
		}
		r.clients = append(r.clients, client)
	}
	go r.lookAfter()
	r.historian = r.watch(context.Background(), r.root, "the watch of all history", "", 1)
	r.fill()
	return r, nil
}

// fill writes data that stays for all rounds, so that members have much to store, to compare and to send to each other.
func (r *run) fill() {
	const each, writers = 1 << 20, 4
	keys := make(chan int)
	var group sync.WaitGroup
	for worker := range writers {
		group.Go(func() {
			for key := range keys {
				for len(r.broken()) == 0 {
					c := history.Call{Client: worker, Kind: history.Put, ID: newID(), Key: fmt.Sprintf("ballast/%d", key)}
					if r.call(r.clientOf(worker), c, valueOf(c.ID, each), 10*time.Second).Outcome == history.Done {
						break
					}
				}
			}
		})
	}
	for key := range r.settings.ballast {
		keys <- key
	}
	close(keys)
	group.Wait()
	if r.settings.ballast > 0 {
		r.say("%d MB are written, to stay", r.settings.ballast)
	}
}

func (r *run) enableUsers() error {
	client, err := r.group.Client("", "")
	if err != nil {
		return err
	}
	defer client.Close()
	steps := []func(context.Context) error{
		func(ctx context.Context) error { _, err := client.Get(ctx, "ready?"); return err },
		func(ctx context.Context) error { _, err := client.UserAdd(ctx, "root", rootPassword); return err },
		func(ctx context.Context) error { _, err := client.UserGrantRole(ctx, "root", "root"); return err },
		func(ctx context.Context) error { _, err := client.UserAdd(ctx, "app", appPassword); return err },
		func(ctx context.Context) error { _, err := client.RoleAdd(ctx, "app"); return err },
		func(ctx context.Context) error {
			_, err := client.RoleGrantPermission(ctx, "app", "a", "z", clientv3.PermissionType(clientv3.PermReadWrite))
			return err
		},
		func(ctx context.Context) error { _, err := client.UserGrantRole(ctx, "app", "app"); return err },
		func(ctx context.Context) error { _, err := client.UserAdd(ctx, "guest", appPassword); return err },
		func(ctx context.Context) error { _, err := client.RoleAdd(ctx, "guest"); return err },
		func(ctx context.Context) error { _, err := client.UserGrantRole(ctx, "guest", "guest"); return err },
		func(ctx context.Context) error { _, err := client.AuthEnable(ctx); return err },
	}
	for i, step := range steps {
		ctx, cancel := context.WithTimeout(context.Background(), r.recovery)
		began := time.Now()
		err := step(ctx)
		cancel()
		if took := time.Since(began); took > 3*time.Second {
			r.say("step %d of enabling authentication took %v", i, took.Round(time.Millisecond))
		}
		if err != nil {
			return fmt.Errorf("step %d of enabling authentication: %w", i, err)
		}
	}
	return nil
}

// The members' flags differ from run to run, so that small limits are reached often, and the usual ones too. Flags that
// the program does not have are left out: etcd can run in place of kvd, to check the test itself.
func drawFlags(binary string, given []string, random *rand.Rand) []string {
	election := []int{500, 1000, 1000}[random.IntN(3)]
	flags := []string{fmt.Sprintf("--heartbeat-interval=%d", election/10), fmt.Sprintf("--election-timeout=%d", election)}
	for _, flag := range []struct {
		name   string
		values []string
	}{
		{"snapshot-count", []string{"100", "1000", "10000"}},
		{"snapshot-catchup-entries", []string{"10", "100", "5000"}},
		{"pipeline-threads", []string{"0", "1", "3"}},
		{"write-buffer-bytes", []string{"1000000", "8000000", "67108864"}},
		{"bcrypt-cost", []string{"4", "10"}},
		{"corrupt-check-time", []string{"0", "3s"}},
		{"watch-progress-notify-interval", []string{"300ms"}},
		// A follower is served from this cache, however far the log is cut. A small one makes it need snapshots.
		{"log-cache-bytes", []string{"65536", "8000000"}},
	} {
		if value := flag.values[random.IntN(len(flag.values))]; cluster.HasFlag(binary, "--"+flag.name) {
			flags = append(flags, "--"+flag.name+"="+value)
		}
	}
	flags = slices.DeleteFunc(flags, func(flag string) bool {
		name, _, _ := strings.Cut(flag, "=")
		return slices.ContainsFunc(given, func(own string) bool { return strings.HasPrefix(own, name+"=") })
	})
	return append(flags, given...)
}

// lookAfter notices immediately when a member ends by itself.
func (r *run) lookAfter() {
	for len(r.broken()) == 0 {
		if ended := r.group.Ended(); ended != "" {
			r.violated("%s", ended)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func (r *run) close() {
	if r.group != nil {
		r.group.Close()
	}
}

// settle waits until every member serves and all have the same revision, and returns that.
func (r *run) settle() (int64, error) {
	deadline := time.Now().Add(r.recovery)
	var last error
	for time.Now().Before(deadline) && len(r.broken()) == 0 {
		revision, err := r.commonRevision()
		if err == nil {
			return revision, nil
		}
		last = err
		time.Sleep(100 * time.Millisecond)
	}
	return 0, fmt.Errorf("not whole %v after the last trouble: %w", r.recovery, last)
}

func (r *run) commonRevision() (int64, error) {
	var revisions []int64
	for i, client := range r.each {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		_, err := client.Get(ctx, "ready?")
		if err == nil {
			var own *clientv3.GetResponse
			if own, err = client.Get(ctx, "ready?", clientv3.WithSerializable()); err == nil {
				revisions = append(revisions, own.Header.Revision)
			}
		}
		cancel()
		if err != nil {
			return 0, fmt.Errorf("%s does not serve: %w", r.group.Name(i), err)
		}
	}
	for i := range revisions {
		if revisions[i] != revisions[0] {
			return 0, fmt.Errorf("members have different revisions: %v", revisions)
		}
	}
	return revisions[0], nil
}

// keep saves what is needed to analyse a failure.
func (r *run) keep(name string, lines func(add func(any))) {
	file, err := os.Create(filepath.Join(r.settings.dir, name))
	if err != nil {
		return
	}
	defer file.Close()
	lines(func(line any) { fmt.Fprintf(file, "%v\n", line) })
}
