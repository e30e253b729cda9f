package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestBalancerTroubles: behind the balancer of deploy, one node after the other gets into a trouble
// of its own under load. It gets no requests that it cannot answer, none fails, nothing is lost, and
// it takes part again by itself.
func TestBalancerTroubles(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	fsystest.SmallDisk(t, 256<<20, func(disk string) {
		database, objects := storagetest.SharedPostgres(t), storagetest.StartS3(t).URL
		url := database.Database()
		way := newWay(t, database.Address)
		var nodes []*runningNode
		for i, name := range []string{"a", "b", "c"} {
			own := url
			if i == 0 {
				own = strings.Replace(url, database.Address, way.address, 1)
			}
			n := newNode(t, crashConfig+onPostgres(own, name)+overS3(objects, "troubles")+
				fmt.Sprintf("cluster: {replicas: 3, listen: %q, leave_on_stop: true}\n", freeAddress(t)))
			if i == 1 {
				n.move(filepath.Join(disk, "data"))
			}
			n.start()
			nodes = append(nodes, n)
		}
		for _, n := range nodes {
			n.ready()
		}
		b := newBalanced(t, nodes)
		least := tier.Size(0, 0, 30*time.Second)
		for _, trouble := range []struct {
			name            string
			writes, queries int // Nodes that get them meanwhile.
			begin           func() (end func())
		}{
			{"without its database", 3, 2, func() func() {
				way.block(true)
				return func() { way.block(false) }
			}},
			{"with a full disk", 2, 2, func() func() { return fsystest.KeepFull(t, disk) }},
			{"standing still", 2, 2, func() func() {
				nodes[2].process.signal(syscall.SIGSTOP)
				return func() { nodes[2].process.signal(syscall.SIGCONT) }
			}},
			{"that left and returned", 2, 2, func() func() {
				nodes[2].process.stop()
				return nodes[2].start
			}},
			{"forgotten by mistake", 3, 3, func() func() {
				if _, err := nodes[0].do(http.MethodPost, "/-/replicas/forget?node=c", "", nil); err != nil {
					t.Errorf("forget: %v", err)
				}
				return func() {}
			}},
		} {
			began := time.Now()
			end := trouble.begin()
			sendsTo(t, b.state, trouble.writes, trouble.queries)
			noticed := time.Since(began)
			b.goesOn()
			time.Sleep(least - time.Since(began)) // How long it lasts, nothing is awaited.
			end()
			ended := time.Now()
			b.sendsTo(len(nodes))
			t.Logf("a node %s: noticed after %v, it takes part again after %v; the slowest write took %v, the slowest query %v",
				trouble.name, noticed.Round(time.Millisecond), time.Since(ended).Round(time.Millisecond), b.slowestWrite.reset(), b.slowestQuery.reset())
		}
		b.end()
	})
}

// move gives the node another data directory.
func (n *runningNode) move(dir string) {
	at := slices.Index(n.args, "--data.dir="+n.dir)
	n.dir = dir
	n.args[at] = "--data.dir=" + dir
}

// way is one to a server that can be blocked: connections stay, and nothing passes.
type way struct {
	address string

	mu      sync.Mutex
	changed *sync.Cond
	blocked bool
}

func newWay(t *testing.T, server string) *way {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	w := &way{address: l.Addr().String()}
	w.changed = sync.NewCond(&w.mu)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go w.serve(c, server)
		}
	}()
	return w
}

func (w *way) block(blocked bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.blocked = blocked
	w.changed.Broadcast()
}

func (w *way) serve(from net.Conn, server string) {
	defer from.Close()
	to, err := net.Dial("tcp", server)
	if err != nil {
		return
	}
	defer to.Close()
	go func() {
		_, _ = io.Copy(gate{w, from}, to)
		from.Close()
	}()
	_, _ = io.Copy(gate{w, to}, from)
}

// gate is a side of a way.
type gate struct {
	*way
	io.Writer
}

func (g gate) Write(p []byte) (int, error) {
	g.mu.Lock()
	for g.blocked {
		g.changed.Wait()
	}
	g.mu.Unlock()
	return g.Writer.Write(p)
}
