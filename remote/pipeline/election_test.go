package pipeline

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// pairWorld simulates an HA pair that writes to several nodes. Each replica scrapes one sample per second and, like
// Prometheus, retries its oldest sample until that is acknowledged or rejected.
type pairWorld struct {
	t       *testing.T
	rng     *rand.Rand
	start   time.Time
	catalog *ballot
	nodes   []*pairWorldNode
	pair    [2]*pairReplica
	pinned  bool // Each replica always writes to the same node.

	unreachable bool
	stored      map[int]int // For each second, a bit per replica.
	lastStored  time.Time
	lastSkipped time.Time // When the elected replica last sent a sample that its predecessor had covered.
	events      []string
}

type pairWorldNode struct {
	world           *pairWorld
	pipeline        *Pipeline
	failing, cutOff bool // From its store, and from the catalog.
}

type pairReplica struct {
	next    int  // The oldest sample that it still has to send.
	speed   int  // Samples per second while it catches up.
	cutOff  bool // It cannot reach any node.
	retryAt int  // After a failed request, it backs off for up to 5 seconds.
	dead    bool
	invalid bool // Its samples are rejected.
}

func newPairWorld(t *testing.T, rng *rand.Rand) *pairWorld {
	w := &pairWorld{t: t, rng: rng, start: time.Now(), catalog: newBallot(), pinned: rng.IntN(2) == 0, stored: map[int]int{}}
	w.pair = [2]*pairReplica{{speed: 2 + rng.IntN(3)}, {speed: 2 + rng.IntN(50)}}
	for range 1 + rng.IntN(3) {
		w.nodes = append(w.nodes, &pairWorldNode{world: w})
	}
	w.restart()
	return w
}

func (w *pairWorld) restart() {
	for _, n := range w.nodes {
		n.pipeline = New(Options{Store: n, Elect: n.elect})
		configure(w.t, n.pipeline, Settings{HATracker: enabledHATracker()})
	}
}

func (n *pairWorldNode) elect(ctx context.Context, name string, c catalog.Candidate) (catalog.Election, error) {
	if n.cutOff {
		return catalog.Election{}, errors.New("cut off")
	}
	return n.world.catalog.elect(ctx, name, c)
}

// Append is the node's store. A sample's value is the index of its replica.
func (n *pairWorldNode) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	w, s := n.world, b.Samples[0]
	var result series.Written
	switch {
	case n.failing:
		return result, series.ErrOverload
	case w.pair[int(s.V)].invalid:
		result.Reject(series.ReasonLabels, 1, func() string { return "invalid" })
		result.RejectedKeys = []uint64{series.HashKey(b.Entries[0].Key)}
	default:
		result.Samples, w.lastStored = 1, time.Now()
		w.stored[int(s.T-w.start.UnixMilli())/1000] |= 1 << int(s.V)
	}
	return result, nil
}

func (w *pairWorld) second() int { return int(time.Since(w.start) / time.Second) }

func (w *pairWorld) event(format string, args ...any) {
	w.events = append(w.events, fmt.Sprintf("%d s: ", w.second())+fmt.Sprintf(format, args...))
}

func (w *pairWorld) fatalf(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("%s\n%d nodes, pinned: %v\n%s", fmt.Sprintf(format, args...), len(w.nodes), w.pinned, strings.Join(w.events, "\n"))
}

// run lets both replicas write for some seconds.
func (w *pairWorld) run(seconds int) {
	for range seconds {
		for _, i := range w.rng.Perm(2) {
			for range w.pair[i].speed {
				if !w.send(i) {
					break
				}
			}
		}
		time.Sleep(time.Second)
	}
}

// send reports whether a replica got rid of a sample.
func (w *pairWorld) send(i int) bool {
	r := w.pair[i]
	if r.dead || r.next > w.second() || r.retryAt > w.second() {
		return false
	}
	if w.unreachable || r.cutOff {
		r.retryAt = w.second() + w.rng.IntN(6)
		return false
	}
	n := w.nodes[i%len(w.nodes)]
	if !w.pinned {
		n = w.nodes[w.rng.IntN(len(w.nodes))]
	}
	b := batchOf(labels.FromStrings("__name__", "up", "cluster", "eu", "__replica__", fmt.Sprint(i)))
	b.Samples[0].T, b.Samples[0].V = w.start.UnixMilli()+int64(r.next)*1000, float64(i)
	result, err := n.pipeline.Append(w.t.Context(), series.DefaultTenant, b)
	if err != nil {
		return false
	}
	for _, e := range w.catalog.elected {
		if e.Elected == fmt.Sprint(i) && w.start.UnixMilli()+int64(r.next)*1000 <= e.Floor {
			w.lastSkipped = time.Now()
		}
	}
	electedIsSilent := min(time.Since(w.lastStored), time.Since(w.lastSkipped)) > 36*time.Second
	belowFloor := r.next <= int(w.lastStored.Sub(w.start)/time.Second)+6 // Progress is only known to one sync interval.
	if result.Deduplicated.Samples > 0 && !belowFloor && w.stored[r.next] == 0 && electedIsSilent {
		w.fatalf("after %d s, replica %d is acknowledged although nothing was stored for %v", w.second(), i, time.Since(w.lastStored))
	}
	r.next++
	return true
}

// disturb starts or ends a random fault of the nodes or the catalog.
func (w *pairWorld) disturb(catalogFaults bool) {
	i := w.rng.IntN(len(w.nodes))
	switch n := w.nodes[i]; w.rng.IntN(6) {
	case 0:
		n.failing = !n.failing
		w.event("store of node %d failing: %v", i, n.failing)
	case 1:
		w.unreachable = !w.unreachable
		w.event("all nodes unreachable: %v", w.unreachable)
	case 2:
		w.restart()
		w.event("all nodes restart")
	case 3:
		w.repair()
	default:
		if catalogFaults {
			w.catalog.away = !w.catalog.away
			w.event("catalog unavailable: %v", w.catalog.away)
		}
	}
}

func (w *pairWorld) repair() {
	w.event("all faults end")
	w.unreachable, w.catalog.away = false, false
	for _, n := range w.nodes {
		n.failing, n.cutOff = false, false
	}
}

// diedUnmeasured reports whether the elected replica died before a restarted node could measure its scrape interval. The
// failover then assumes the longest interval, five minutes, while the standby keeps its samples.
func (w *pairWorld) diedUnmeasured() bool {
	for _, e := range w.catalog.elected {
		for i, r := range w.pair {
			if r.dead && e.Elected == fmt.Sprint(i) && e.Report.Interval == 0 {
				return true
			}
		}
	}
	return false
}

// settle ends all faults, and checks that the replicas catch up and that exactly one of them is stored afterwards.
func (w *pairWorld) settle() {
	w.repair()
	if w.diedUnmeasured() {
		w.run(300)
	}
	w.run(w.second() + 120)
	for i, r := range w.pair {
		if !r.dead && r.next < w.second()-1 {
			w.fatalf("replica %d is stuck at %d s of %d", i, r.next, w.second())
		}
	}
	if bits := w.stored[w.second()-2]; bits != 1 && bits != 2 {
		w.fatalf("the last samples are from the replicas %02b", bits)
	}
}

// checkGaps checks that all seconds outside a range have a sample.
func (w *pairWorld) checkGaps(from, to int) {
	for s := range w.second() - 1 {
		if w.stored[s] == 0 && (s < from || s > to) {
			w.fatalf("the sample of second %d is lost; allowed are %d to %d", s, from, to)
		}
	}
}

func forPairWorlds(t *testing.T, f func(*pairWorld)) {
	base := seed.For(t)
	for i := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			w := newPairWorld(t, rand.New(rand.NewPCG(base, i)))
			w.run(10)
			f(w)
		})
		if t.Failed() {
			return
		}
	}
}

// While both replicas are healthy, no fault of Herringbone loses a sample. Only catalog faults cause duplicates.
func TestElectionModelWithHealthyReplicas(t *testing.T) {
	forPairWorlds(t, func(w *pairWorld) {
		catalogFaults := w.rng.IntN(3) > 0
		for range 12 {
			w.disturb(catalogFaults)
			w.run(1 + w.rng.IntN(80))
		}
		w.settle()
		w.checkGaps(-1, -1)
		for s, bits := range w.stored {
			if bits == 3 && !catalogFaults {
				w.fatalf("second %d is stored from both replicas", s)
			}
		}
	})
}

// No outage of any length counts as silence, whichever replica retries first.
func TestElectionModelWithShortOutages(t *testing.T) {
	forPairWorlds(t, func(w *pairWorld) {
		for range 8 {
			length := 20 + w.rng.IntN(15)
			w.event("all nodes unreachable for %d s", length)
			w.unreachable = true
			w.run(length)
			w.unreachable = false
			w.run(40 + w.rng.IntN(6))
		}
		w.settle()
		w.checkGaps(-1, -1)
	})
}

// When a replica dies, the only loss is what the other one had discarded by the end of the failover timeout.
func TestElectionModelWithDyingReplica(t *testing.T) {
	forPairWorlds(t, func(w *pairWorld) {
		var from, to int
		death := w.rng.IntN(12)
		for step := range 12 {
			if step == death {
				i := w.rng.IntN(2)
				w.event("replica %d dies", i)
				w.pair[i].dead, from, to = true, w.pair[i].next, int(w.lastStored.Sub(w.start)/time.Second)+36
			}
			w.disturb(true)
			w.run(1 + w.rng.IntN(80))
		}
		w.settle()
		w.checkGaps(from, to)
	})
}

// When the replicas' samples become invalid and are repaired in any order, the valid replica's samples are stored, except
// until its node learns of the change.
func TestElectionModelWithInvalidSamples(t *testing.T) {
	forPairWorlds(t, func(w *pairWorld) {
		for range 8 {
			i := w.rng.IntN(2)
			w.pair[i].invalid = !w.pair[i].invalid
			w.event("replica %d invalid: %v", i, w.pair[i].invalid)
			from := w.second()
			w.run(150)
			if behind := w.second() - min(w.pair[0].next, w.pair[1].next); behind > 1 {
				w.fatalf("a replica is %d s behind", behind)
			}
			for s := from + 7; s < w.second()-1 && !(w.pair[0].invalid && w.pair[1].invalid); s++ {
				if bits := w.stored[s]; bits != 1 && bits != 2 {
					w.fatalf("second %d is from the replicas %02b", s, bits)
				}
			}
		}
	})
}

// A replica that was cut off for a while fills the gap of the failover when it returns.
func TestElectionModelWithCutOffReplica(t *testing.T) {
	forPairWorlds(t, func(w *pairWorld) {
		for range 4 {
			i := w.rng.IntN(2)
			w.event("replica %d is cut off", i)
			w.pair[i].cutOff = true
			w.run(1 + w.rng.IntN(80))
			w.pair[i].cutOff = false
			w.run(100)
		}
		w.settle()
		w.checkGaps(-1, -1)
	})
}

// One node loses the catalog while the others keep it.
func TestElectionModelWithPartitions(t *testing.T) {
	forPairWorlds(t, func(w *pairWorld) {
		for range 12 {
			i := w.rng.IntN(len(w.nodes))
			w.nodes[i].cutOff = !w.nodes[i].cutOff
			w.event("node %d cut off from the catalog: %v", i, w.nodes[i].cutOff)
			w.run(1 + w.rng.IntN(80))
		}
		w.settle()
		w.checkGaps(-1, -1)
	})
}

// ballot is a catalog that several nodes elect in, by the clock of the test.
type ballot struct {
	mu      sync.Mutex
	away    bool
	elected map[string]catalog.Election
	heard   map[string]time.Time
}

func newBallot() *ballot {
	return &ballot{elected: map[string]catalog.Election{}, heard: map[string]time.Time{}}
}

func (b *ballot) elect(_ context.Context, name string, c catalog.Candidate) (catalog.Election, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.away {
		return catalog.Election{}, errors.New("away")
	}
	e, held := b.elected[name]
	if e.Silent = time.Since(b.heard[name]); held && e.Elected != c.Name && e.Silent < c.Silence {
		return e, nil
	}
	b.elected[name], b.heard[name] = e.After(c), time.Now()
	return b.elected[name], nil
}

func enabledHATracker() HATracker {
	o := DefaultHATracker()
	o.Enabled = true
	return o
}

func TestHATrackerOptions(t *testing.T) {
	for name, change := range map[string]func(*HATracker){
		"no cluster":    func(o *HATracker) { o.ClusterLabel = "" },
		"no replica":    func(o *HATracker) { o.ReplicaLabel = "" },
		"one for both":  func(o *HATracker) { o.ReplicaLabel = o.ClusterLabel },
		"metric name":   func(o *HATracker) { o.ReplicaLabel = "__name__" },
		"short timeout": func(o *HATracker) { o.FailoverTimeout = time.Millisecond },
	} {
		o := enabledHATracker()
		change(&o)
		if err := testPipeline(nil).Configure(Settings{HATracker: o}); !errors.Is(err, series.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
