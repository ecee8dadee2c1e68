package clients

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kvd/tests/clients/cluster"
)

// How putter is built with versions of the official client, whose retry rules differ a little.
var putters = map[string][]string{
	"3.4":    {"-modfile=client-3.4.mod", "-tags=client34"},
	"3.5":    {"-modfile=client-3.5.mod"},
	"3.6":    {"-modfile=client-3.6.mod"},
	"newest": nil,
}

// A running putter.
type putting struct {
	name    string // the client's version
	prefix  string
	command *exec.Cmd
	input   io.Closer // ends it
	output  string    // a file
}

// Clients repeat calls on their own when an answer says that they may. No write may take effect twice because of that,
// even while a member is briefly cut off and calls have short timeouts.
func TestNo_write_takes_effect_twice_while_a_member_is_held_back(t *testing.T) {
	c, err := cluster.StartProxied(binary, 3)
	if err != nil {
		t.Fatal(err)
	}
	endWith(t, c)
	rounds := 3
	if long {
		rounds = 100
	}
	writeOnce(t, c, 8, 200*time.Millisecond, func() {
		for range rounds {
			time.Sleep(500 * time.Millisecond)
			leader, err := c.Leader(30 * time.Second)
			if err != nil {
				t.Fatal(err)
			}
			release := c.HoldBack((leader + 1) % 3)
			time.Sleep(1500 * time.Millisecond)
			release()
		}
	})
}

func TestNo_write_takes_effect_twice_in_a_rolling_restart(t *testing.T) {
	c := ownCluster(t, 3)
	restarts := 6
	if long {
		restarts = 200
	}
	writeOnce(t, c, 20, 10*time.Second, func() {
		for i := range restarts {
			if !c.Stop(i%3, 60*time.Second) {
				t.Fatalf("member %d does not stop", i%3)
			}
			if err := c.StartMember(i % 3); err != nil {
				t.Fatal(err)
			}
			if err := c.WaitReady(60 * time.Second); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// Lets the client write while `meanwhile` runs, and then checks the result. The long form uses all its versions.
func writeOnce(t *testing.T, c *cluster.Cluster, writers int, timeout time.Duration, meanwhile func()) {
	t.Helper()
	var all []*putting
	for name, how := range putters {
		if name != "newest" && !long {
			continue // each older client takes 40 s to compile
		}
		all = append(all, startPutting(t, c, name, how, writers, timeout))
	}
	meanwhile()
	for _, p := range all {
		p.input.Close()
	}
	reader := clientOf(t, c)
	for _, p := range all {
		if err := p.command.Wait(); err != nil {
			t.Errorf("the putter of client %s: %v", p.name, err)
		}
		said, err := os.ReadFile(p.output)
		if err != nil {
			t.Fatal(err)
		}
		found, twice := versionsOf(t, reader, p.prefix)
		confirmed, failed, missing := 0, 0, 0
		for line := range strings.Lines(string(said)) {
			key, ok := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "ok ")
			switch {
			case !ok:
				failed++
			case found[key]:
				confirmed++
			default:
				missing++
			}
		}
		t.Logf("client %s: %d writes confirmed, %d not, %d keys found", p.name, confirmed, failed, len(found))
		equal(t, "client "+p.name+": writes that took effect twice", twice, 0)
		equal(t, "client "+p.name+": confirmed writes that are not there", missing, 0)
		if confirmed < 100 {
			t.Errorf("client %s: hardly anything was written", p.name)
		}
	}
}

func startPutting(t *testing.T, c *cluster.Cluster, name string, how []string, writers int, timeout time.Duration) *putting {
	t.Helper()
	program := filepath.Join(t.TempDir(), "putter")
	build := exec.Command("go", append(append([]string{"build", "-o", program}, how...), ".")...)
	build.Dir = "putter"
	if said, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build, client %s: %v\n%s", name, err, said)
	}
	p := &putting{name: name, prefix: prefixOf(t) + name + "/", output: program + ".out"}
	p.command = exec.Command(program, "-endpoints="+strings.Join(c.Endpoints(), ","), "-prefix="+p.prefix,
		"-timeout="+timeout.String(), fmt.Sprint("-writers=", writers))
	input, err := p.command.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p.input = input
	output, err := os.Create(p.output)
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	p.command.Stdout, p.command.Stderr = output, os.Stderr
	if err := p.command.Start(); err != nil {
		t.Fatal(err)
	}
	return p
}

// Which keys exist, and how many of them were written more than once.
func versionsOf(t *testing.T, reader *clientv3.Client, prefix string) (found map[string]bool, twice int) {
	t.Helper()
	found = map[string]bool{}
	end := clientv3.GetPrefixRangeEnd(prefix)
	for from := prefix; ; {
		page := get(t, bounded(t), reader, from, clientv3.WithRange(end), clientv3.WithKeysOnly(), clientv3.WithLimit(10000))
		for _, kv := range page.Kvs {
			found[string(kv.Key)] = true
			if kv.Version > 1 {
				twice++
			}
		}
		if !page.More {
			return found, twice
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}
