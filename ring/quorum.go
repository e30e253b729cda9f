package ring

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"herringbone/storage/series"
)

// waitMost is how long a write waits for other nodes.
const waitMost = 5 * time.Second

// quorum knows how far the other nodes have the frames of this one.
type quorum struct {
	need int // How many of them must have a frame.

	mu      sync.Mutex // Guards what follows.
	nodes   map[string]*progress
	members map[string]bool        // The others; those that are true count. nil: they are not known yet.
	layers  map[logPosition]uint16 // In which frames must be written again. It can be known before anybody waits.
	acked   map[uint64]uint64      // By generation, the last frame for which wait has reported a quorum.
	newest  uint64                 // Generation that a frame was stored of.
	changed chan struct{}          // Closed and replaced when something did.
}

// progress is what is known of another one.
type progress struct {
	connected  bool
	generation uint64            // That it takes frames of.
	stored     map[uint64]uint64 // The last frame of each generation that it has.
	unanswered []span            // Those of them that it may have said more of.

	tlsMismatch bool // The last connection failed with errTLSMismatch.
}

// span is the frames of a generation after a number, up to another.
type span struct{ generation, after, upTo uint64 }

func (n *progress) answered(p logPosition) bool {
	return !slices.ContainsFunc(n.unanswered, func(s span) bool {
		return s.generation == p.generation && s.after < p.number && p.number <= s.upTo
	})
}

func newQuorum(need int) *quorum {
	return &quorum{need: need, nodes: map[string]*progress{}, layers: map[logPosition]uint16{}, acked: map[uint64]uint64{}, changed: make(chan struct{})}
}

// update changes what is known of a node.
func (q *quorum) update(id string, change func(*progress)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := q.nodes[id]
	if n == nil {
		n = &progress{stored: map[uint64]uint64{}}
		q.nodes[id] = n
	}
	change(n)
	q.announceLocked()
}

func (q *quorum) announceLocked() {
	close(q.changed)
	q.changed = make(chan struct{})
}

// forget is for a node that left the cluster.
func (q *quorum) forget(id string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.nodes, id)
	q.announceLocked()
}

// disconnect marks all nodes as disconnected. Their links must be about to reconnect.
func (q *quorum) disconnect() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, n := range q.nodes {
		n.connected = false
	}
}

// keep ignores the nodes that are not among these, whatever is heard of them.
func (q *quorum) keep(others []Node) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.members = map[string]bool{}
	for _, m := range others {
		q.members[m.ID] = !m.New
	}
	q.announceLocked()
}

// memberLocked reports whether a node belongs to the cluster, and whether what it has counts.
func (q *quorum) memberLocked(id string) (member, counts bool) {
	if q.members == nil {
		return true, true
	}
	counts, member = q.members[id]
	return member, counts
}

// meet notes how far a node has the frames when a connection to it begins. If it has more than it
// answered for, an answer was lost with the connection before: perhaps that a frame is to be
// written again.
func (q *quorum) meet(id string, at logPosition) {
	q.update(id, func(n *progress) {
		n.connected, n.generation = true, max(n.generation, at.generation)
		n.unanswered = slices.DeleteFunc(n.unanswered, func(s span) bool { return s.generation+keepGenerations < at.generation })
		if before := n.stored[at.generation]; before < at.number {
			n.unanswered = append(n.unanswered, span{at.generation, before, at.number})
			n.stored[at.generation] = at.number
		}
	})
}

// keepGenerations is of how many generations it is known what nodes have. Writes wait for
// seconds, generations take minutes.
const keepGenerations = 16

// store notes that a node has frames up to a place.
func (q *quorum) store(id string, p logPosition) {
	q.update(id, func(n *progress) {
		n.generation = max(n.generation, p.generation)
		n.stored[p.generation] = max(n.stored[p.generation], p.number)
		for g := range n.stored {
			if g+keepGenerations < n.generation {
				delete(n.stored, g)
			}
		}
	})
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.newest < p.generation {
		q.newest = p.generation
		maps.DeleteFunc(q.layers, func(old logPosition, _ uint16) bool { return old.generation+keepGenerations < p.generation })
	}
}

// rewrite notes that a frame is not seen by some node, because of another value there.
func (q *quorum) rewrite(p logPosition, layer uint16) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.layers[p] = max(q.layers[p], layer)
}

// reached are the nodes that are connected.
func (q *quorum) reached() (ids []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for id, n := range q.nodes {
		if member, _ := q.memberLocked(id); member && n.connected {
			ids = append(ids, id)
		}
	}
	return ids
}

// everywhere is the place up to which all nodes have the frames, of size nodes.
func (q *quorum) everywhere(size int) (p logPosition, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	found := 0
	for id, n := range q.nodes {
		if member, _ := q.memberLocked(id); !member {
			continue
		}
		if at := (logPosition{n.generation, n.stored[n.generation]}); found == 0 || at.before(p) {
			p = at
		}
		found++
	}
	return p, found > 0 && found >= size
}

// wait returns when enough nodes have a frame, or do not take it any more.
func (q *quorum) wait(ctx context.Context, generation, number uint64) (series.Placed, error) {
	p := logPosition{generation, number}
	late := time.NewTimer(waitMost)
	defer late.Stop()
	for {
		placed, done, changed := q.look(p)
		if done {
			return placed, nil
		}
		select {
		case <-changed:
		case <-late.C:
			return placed, series.Errorf(series.ErrOverload, "no response within %v", waitMost)
		case <-ctx.Done():
			return placed, ctx.Err()
		}
	}
}

func (q *quorum) look(p logPosition) (placed series.Placed, done bool, changed <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	have, ended, again := 0, uint64(0), false
	for id, n := range q.nodes {
		member, counts := q.memberLocked(id)
		has := n.stored[p.generation] >= p.number
		if !member || has && !counts {
			continue
		}
		switch {
		case has:
			if n.answered(p) {
				have++
			} else {
				again = true
			}
		case n.generation > p.generation:
			ended = max(ended, n.generation)
		}
	}
	layer := q.layers[p]
	switch {
	case have < q.need && ended > 0:
		return series.Placed{Generation: ended}, true, nil
	case have >= q.need || again:
		placed = series.Placed{Generation: p.generation, Number: p.number}
		if layer > 0 || have < q.need {
			placed.Rewrites = []series.Rewrite{{Number: p.number, Layer: layer}}
			delete(q.layers, p)
		} else {
			q.acked[p.generation] = max(q.acked[p.generation], p.number)
		}
		return placed, true, nil
	}
	return series.Placed{}, false, q.changed
}

var errNew = series.Errorf(series.ErrNotReady, "this replica is not in sync yet")

// Ready implements storage.Peers.
func (r *Ring) Ready() error {
	if r.left.Load() {
		return series.Errorf(series.ErrNotReady, "this node is leaving the cluster")
	}
	if r.streams.draining.Load() {
		return errStopping
	}
	if !r.keeps() || r.idle() {
		return nil
	}
	if r.fresh.Load() {
		return errors.Join(errNew, r.tlsMismatch())
	}
	reached, counting := r.quorum.reached(), 0
	for _, n := range r.members.Load().others {
		if !n.New && slices.Contains(reached, n.ID) {
			counting++
		}
	}
	if counting >= r.quorum.need {
		return nil
	}
	noQuorum := series.Errorf(series.ErrNotReady, "no quorum: %d of %d replicas reachable, %d required%s",
		1+counting, r.self.Size, 1+r.quorum.need, r.unreached(reached))
	return errors.Join(noQuorum, r.tlsMismatch())
}

// idle reports whether no series have their place in this node's shard, as far as it knows.
func (r *Ring) idle() bool { return !slices.Contains(r.shardMap().InUse(), r.self.Shard) }

// Reached is how many nodes this one has connections to, itself included.
func (r *Ring) Reached() int { return 1 + len(r.quorum.reached()) }

// Wait implements storage.Peers.
func (r *Ring) Wait(ctx context.Context, generation, number uint64) (series.Placed, error) {
	began := time.Now()
	defer func() { r.metrics.waits.Observe(time.Since(began).Seconds()) }()
	p, err := r.quorum.wait(ctx, generation, number)
	if err != nil {
		return p, fmt.Errorf("write to %d of %d replicas%s: %w", 1+r.quorum.need, r.self.Size, r.unreached(r.quorum.reached()), err)
	}
	if r.streams.draining.Load() { // Drain may not have counted this write.
		return p, errStopping
	}
	r.metrics.rewrites.Add(float64(len(p.Rewrites)))
	return p, nil
}

// Acknowledged implements storage.Peers.
func (r *Ring) Acknowledged(generation uint64) uint64 {
	r.quorum.mu.Lock()
	defer r.quorum.mu.Unlock()
	return r.quorum.acked[generation]
}

// forgetBefore is called when the store has dropped the generations before one.
func (q *quorum) forgetBefore(generation uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	maps.DeleteFunc(q.acked, func(g, _ uint64) bool { return g < generation })
}

// report says what one node has.
type report struct {
	from      Node
	positions []series.Position
}

// ask puts a question to all other nodes and returns the first answers, as many as are
// needed with this node's own knowledge: of each quorum, one is among them.
func (r *Ring) ask(ctx context.Context, question func(context.Context, Node) ([]series.Position, error)) ([]report, error) {
	return r.askFor(ctx, r.needed(), 0, question)
}

// needed is the number of other replicas that must respond to ask.
func (r *Ring) needed() int {
	need := r.self.Size - 1 - r.quorum.need
	if r.fresh.Load() { // This node's own knowledge does not count.
		need++
	}
	return need
}

// askFor is ask for so many answers. Once it has them, it waits up to linger for the rest.
func (r *Ring) askFor(ctx context.Context, need int, linger time.Duration, question func(context.Context, Node) ([]series.Position, error)) ([]report, error) {
	if need == 0 && linger == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		report
		err error
	}
	others := r.members.Load().others
	results := make(chan result, len(others))
	for _, m := range others {
		go func() {
			list, err := question(ctx, m)
			results <- result{report{m, list}, err}
		}()
	}
	var answers []report
	var errs []error
	for range others {
		if len(answers) >= need {
			if linger == 0 {
				break
			}
			defer time.AfterFunc(linger, cancel).Stop()
		}
		one := <-results
		if one.err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", one.from.Name, one.err))
			continue
		}
		answers = append(answers, one.report)
	}
	if len(answers) >= need {
		return answers, nil
	}
	err := series.Errorf(series.ErrNotReady, "no quorum: %d of %d other replicas responded, %d required", len(answers), r.self.Size-1, need)
	return nil, errors.Join(append([]error{err}, errs...)...)
}
