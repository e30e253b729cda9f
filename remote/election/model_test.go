package election

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

const testTimeout = 30 * time.Second

// world simulates a pair that scrapes a few targets, each replica at its own offsets, and writes to several nodes.
type world struct {
	t        *testing.T
	rng      *rand.Rand
	interval int64 // All times are in milliseconds.
	nodes    []*Tracker
	pinned   bool // Each replica always writes to the same node.
	replicas [2]*replica
	stored   []scrape

	entry     catalog.Election
	renewed   time.Time
	outage    bool
	failovers prometheus.Counter
}

type replica struct {
	next    []int64 // The oldest unsent scrape of each target.
	lag     int64
	dead    bool
	retries int
}

type scrape struct {
	replica, target int
	t               int64
}

func newWorld(t *testing.T, rng *rand.Rand, interval time.Duration) *world {
	w := &world{t: t, rng: rng, interval: interval.Milliseconds(), pinned: rng.IntN(2) == 0, failovers: prometheus.NewCounter(prometheus.CounterOpts{Name: "n"})}
	for range 1 + rng.IntN(3) {
		w.nodes = append(w.nodes, w.newNode())
	}
	targets := 1 + rng.IntN(4)
	for i := range w.replicas {
		w.replicas[i] = &replica{lag: rng.Int64N(3) * rng.Int64N(120_000)}
		for range targets {
			w.replicas[i].next = append(w.replicas[i].next, time.Now().UnixMilli()-w.replicas[i].lag+rng.Int64N(w.interval))
		}
	}
	return w
}

func (w *world) newNode() *Tracker {
	return NewTracker(w.elect, slog.New(slog.DiscardHandler), w.failovers)
}

func (w *world) elect(_ context.Context, _ string, c catalog.Candidate) (catalog.Election, error) {
	if w.outage {
		return catalog.Election{}, errors.New("unavailable")
	}
	if w.entry.Silent = time.Since(w.renewed); w.entry.Elected == "" || w.entry.Elected == c.Name || w.entry.Silent >= c.Silence {
		w.entry, w.renewed = w.entry.After(c), time.Now()
	}
	return w.entry, nil
}

func (w *world) run(d time.Duration) {
	for range d / time.Second {
		for _, i := range w.rng.Perm(2) {
			for w.send(i) {
			}
		}
		time.Sleep(time.Second)
	}
}

// send reports whether a replica's oldest scrape was acknowledged.
func (w *world) send(i int) bool {
	r := w.replicas[i]
	at := slices.Min(r.next)
	if r.dead || at+r.lag > time.Now().UnixMilli() {
		return false
	}
	node, target := w.nodes[i%len(w.nodes)], slices.Index(r.next, at)
	if !w.pinned {
		node = w.nodes[w.rng.IntN(len(w.nodes))]
	}
	request := Request{Cluster: "eu", Replica: strconv.Itoa(i)}
	request.Observe(series.HashKey([]byte{byte(i), byte(target)}), at)
	v, _ := node.Vote(w.t.Context(), "a", request, testTimeout)
	if v.Retry {
		r.retries++
		return false
	}
	report := catalog.Report{Outcome: Dropped}
	if v.After < at && at < v.Before {
		w.stored, report = append(w.stored, scrape{i, target, at}), catalog.Report{Progress: at}
	}
	if v.Elected {
		node.Report(w.t.Context(), v, report)
	}
	r.next[target] += w.interval
	return true
}

// check requires that the stored samples change their replica at most once per failover, and have no long gap.
func (w *world) check(when string, failovers int, maxGap int64) {
	w.t.Helper()
	slices.SortFunc(w.stored, func(a, b scrape) int { return cmp.Compare(a.t, b.t) })
	changes, gap, last := 0, int64(0), map[int]int64{}
	for i, s := range w.stored {
		if i > 0 && s.replica != w.stored[i-1].replica {
			changes++
		}
		gap, last[s.target] = max(gap, s.t-cmp.Or(last[s.target], s.t)), s.t
	}
	for target, next := range w.elected().next {
		gap = max(gap, next-last[target])
	}
	if w.entry.Failovers != failovers || changes > failovers || gap > maxGap {
		w.t.Fatalf("%s, %d nodes, pinned %v: %d failovers and %d changes of replica, want %d; a gap of %d ms, want at most %d",
			when, len(w.nodes), w.pinned, w.entry.Failovers, changes, failovers, gap, maxGap)
	}
}

func (w *world) elected() *replica { return w.replicas[w.entry.Elected[0]-'0'] }

func TestElectionModel(t *testing.T) {
	base := seed.For(t)
	for _, seconds := range []time.Duration{1, 5, 15, 30, 45, 60, 120, 300} {
		for i := range uint64(tier.Size(2, 15, 45)) {
			t.Run(fmt.Sprint(seconds*time.Second, "/", i), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					newWorld(t, rand.New(rand.NewPCG(base, i<<16+uint64(seconds))), seconds*time.Second).play()
				})
			})
		}
	}
}

func (w *world) play() {
	for range 3 {
		w.nodes[w.rng.IntN(len(w.nodes))] = w.newNode()
		w.run(6 * time.Minute)
	}
	if w.check("healthy", 0, w.interval); w.replicas[0].retries+w.replicas[1].retries > 0 {
		w.t.Fatal("a healthy pair had to retry")
	}

	// The standby has discarded what the elected replica had not sent yet, and what it scraped until the failover.
	first := w.elected()
	first.dead = true
	w.run(20 * time.Minute)
	interval := w.interval
	if !w.pinned && interval >= testTimeout.Milliseconds() { // Each node sees only some scrapes.
		interval = maxInterval.Milliseconds()
	}
	if w.check("failover", 1, first.lag+36_000+interval+2*w.interval); testutil.ToFloat64(w.failovers) == 0 {
		w.t.Fatal("the failover was not counted")
	}
	first.dead = false
	w.run(6 * time.Minute)
	w.check("the first replica sends its backlog", 1, 2*w.interval)

	// Nodes without a catalog may store both replicas, but lose nothing, and agree again afterwards.
	for range 3 {
		w.outage = true
		w.run(time.Duration(w.rng.IntN(400)) * time.Second)
		w.outage = false
		w.run(time.Duration(w.rng.IntN(400)) * time.Second)
	}
	w.run(12 * time.Minute)
	for i := range w.stored {
		w.stored[i].replica = 0
	}
	w.check("catalog outages", w.entry.Failovers, 2*w.interval)
	w.stored, w.entry.Failovers = nil, 0
	w.run(12 * time.Minute)
	w.check("after the outages", 0, w.interval)
}

// A call to the catalog delays only the write that makes it.
func TestCallDoesNotBlockOtherWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed.Rand(t), time.Second)
		node, release := w.nodes[0], make(chan struct{})
		defer close(release)
		write := func(replica string) Verdict {
			v, _ := node.Vote(t.Context(), "a", Request{Cluster: "eu", Replica: replica}, testTimeout)
			if v.Elected {
				node.Report(t.Context(), v, catalog.Report{})
			}
			return v.Verdict
		}
		write("a")
		calls := 0
		node.elect = func(context.Context, string, catalog.Candidate) (catalog.Election, error) {
			calls++
			<-release
			return catalog.Election{}, context.DeadlineExceeded
		}
		time.Sleep(testTimeout / 2)
		go write("a")
		synctest.Wait()
		if a, b := write("a"), write("b"); !a.Elected || b != (Verdict{}) || calls != 1 {
			t.Errorf("verdicts %+v and %+v, %d calls", a, b, calls)
		}
	})
}

// A node knows that the elected replica wrote to it, however long that write waited for the catalog.
func TestSlowCatalogFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newWorld(t, seed.Rand(t), time.Second).nodes[0]
		node.elect = func(ctx context.Context, _ string, _ catalog.Candidate) (catalog.Election, error) {
			<-ctx.Done()
			return catalog.Election{}, ctx.Err()
		}
		elected := func(replica string) bool {
			r := Request{Cluster: "eu", Replica: replica}
			r.Observe(series.HashKey([]byte(replica)), time.Now().UnixMilli())
			v, _ := node.Vote(t.Context(), "a", r, 5*time.Second)
			return v.Elected
		}
		elected("a")
		for range 20 {
			if time.Sleep(time.Second); elected("b") {
				return
			}
		}
		t.Error("the standby did not take over")
	})
}
