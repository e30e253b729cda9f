package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"herringbone/internal/tier"
)

// TestReturn: behind the balancer of deploy and under load, a node leaves and returns, one is
// forgotten while it lives, and one loses its disk. Each has its place again by itself, or another one
// if that was given away, and no write and no query fails.
func TestReturn(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	r := newReplicasTest(t, 3, 4)
	all := r.nodes
	r.nodes = all[:3]
	b := newBalanced(t, r.nodes)
	for i, n := range r.nodes {
		text, err := os.ReadFile(n.config)
		if err != nil {
			t.Fatal(err)
		}
		leaves := strings.Replace(string(text), "cluster: {", "cluster: {leave_on_stop: true, ", 1)
		if err := os.WriteFile(n.config, []byte(leaves), 0o600); err != nil {
			t.Fatal(err)
		}
		for range 2 { // The first stop is without that.
			n.process.stop()
			n.startReady()
			r.settled(0, 0, 0)
			b.sendsTo(len(r.nodes))
		}
		t.Logf("node %d has left and returned; the slowest request took %v", i, b.slowest())
	}
	for i := range r.nodes {
		if err := r.forget(r.nodes[(i+1)%3], i); err != nil {
			t.Fatal(err)
		}
		r.settled(0, 0, 0)
		b.sendsTo(len(r.nodes))
		t.Logf("node %d was forgotten while it lived; the slowest request took %v", i, b.slowest())
	}
	for i, n := range r.nodes[1:] {
		n.process.kill()
		if err := os.RemoveAll(n.dir); err != nil {
			t.Fatal(err)
		}
		n.startReady()
		r.settled(0, 0, 0)
		b.sendsTo(len(r.nodes))
		t.Logf("node %d has lost its disk; the slowest request took %v", i+1, b.slowest())
	}
	signal := func(s syscall.Signal) {
		if err := all[2].process.cmd.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
	}
	signal(syscall.SIGSTOP)
	if err := r.forget(all[0], 2); err != nil {
		t.Fatal(err)
	}
	all[3].startReady()
	signal(syscall.SIGCONT)
	await(t, "notice that another node has its place", time.Minute, func() error {
		if !all[2].process.ended() {
			return errors.New("it goes on")
		}
		return nil
	})
	all[2].startReady() // As what supervises it does.
	r.nodes = all
	r.settled(0, 0, 1, 0)
	b.sendsTo(3)
	t.Logf("node 2 has returned when another one had its place; the slowest request took %v", b.slowest())
	b.end()
}

func (r *replicasTest) forget(at *runningNode, which int) error {
	_, err := at.do(http.MethodPost, fmt.Sprint("/-/replicas/forget?node=node-", which), "", nil)
	return err
}

// settled waits until every node knows the others as members of these shards, by number, reaches
// those of its own, and none of them is new.
func (r *replicasTest) settled(shards ...int) {
	r.t.Helper()
	for i, n := range r.nodes {
		await(r.t, "the places of all nodes", 60*time.Second, func() error {
			text, err := n.get("/api/v1/status/nodes")
			if err != nil {
				return err
			}
			var got struct {
				Data []struct {
					Name    string
					Shard   *int
					Replica *bool
					New     bool
				}
			}
			if err := json.Unmarshal(text, &got); err != nil {
				return err
			}
			found := 0
			for _, one := range got.Data {
				for j, shard := range shards {
					if one.Name != fmt.Sprint("node-", j) {
						continue
					}
					found++
					if one.Shard == nil || *one.Shard != shard || one.New || i != j && shard == shards[i] && (one.Replica == nil || !*one.Replica) {
						return fmt.Errorf("node %d says: %s", i, text)
					}
				}
			}
			if found < len(shards) {
				return errors.New("some are not known")
			}
			return nil
		})
	}
}
