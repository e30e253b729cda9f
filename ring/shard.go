package ring

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/storage"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
	"herringbone/storage/status"
)

// hedge is after which time without an answer another node is asked as well.
const hedge = 500 * time.Millisecond

// shardNodes is the nodes of a shard as others see them. It is shardrpc.Shard. All methods may be
// called from any goroutine.
type shardNodes struct {
	ring   *Ring
	number int
	reads  *client       // For call. It is separate, so that its connections can be closed without affecting other shards or writes.
	next   atomic.Uint64 // Whom to give the next batch, so that all get some.

	mu      sync.Mutex // Guards what follows.
	failed  map[string]time.Time
	answers string // The ID of the node that answered the last question.
	turns   uint64 // How often that was another one than before.
}

// shard returns the one of a number.
func (r *Ring) shard(number int) *shardNodes {
	r.shards.Lock()
	defer r.shards.Unlock()
	for n := len(r.shards.list); n <= number; n++ {
		s := &shardNodes{ring: r, number: n, failed: map[string]time.Time{}}
		s.reads = &client{r.asker.id, NewClient(r.opts.Dial, answerMost), r.asker.epoch}
		s.next.Store(rand.Uint64N(1 << 32))
		r.shards.list = append(r.shards.list, s)
	}
	return r.shards.list[number]
}

// otherShards returns the shards of a tenant, or of storage.AllTenants, apart from this node's.
func (r *Ring) otherShards(t series.Tenant) (list []shardrpc.Shard) {
	layout := r.shardMap()
	shards := layout.Shards
	if t != storage.AllTenants {
		shards = layout.ShardsOf(t)
	}
	for _, number := range shards {
		if number != r.self.Shard {
			list = append(list, r.shard(number))
		}
	}
	return list
}

// holds is storage.Options.Holds.
func (r *Ring) holds(t series.Tenant) bool {
	return !r.keeps() || slices.Contains(r.shardMap().ShardsOf(t), r.self.Shard)
}

func (s *shardNodes) nodes(ctx context.Context) ([]Node, error) {
	return s.ring.known(ctx, func(n Node) bool { return n.Shard == s.number })
}

// flush brings everything that they have in memory to files.
func (s *shardNodes) flush(ctx context.Context) error { return shardrpc.FlushAll().Send(ctx, s) }

// Ask puts a question to one of the nodes and calls fn with the parts of the answer. A part is
// valid until fn returns. It is always the same node, as long as it answers in time; each asker has another one.
//
// Errors wrap series.ErrInvalid if the question was refused, series.ErrNotReady if nobody
// could answer, and are fn's else.
func (s *shardNodes) Ask(ctx context.Context, question []byte, fn func(part []byte) error) error {
	return s.call(ctx, "ask", question, fn)
}

// Turns is how often another node than before answered a question: as long as it is the same,
// all answers came from one.
func (s *shardNodes) Turns() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.turns
}

func (s *shardNodes) answered(m Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.answers != m.ID {
		s.answers = m.ID
		s.turns++
	}
}

// responding returns the IDs of the nodes that respond and have adopted at least the given epoch. It returns as
// soon as it has found enough of them.
func (s *shardNodes) responding(ctx context.Context, epoch uint64, enough int) (ids []string, err error) {
	all, err := s.nodes(ctx)
	if err != nil {
		return nil, err
	}
	return s.respondingAmong(ctx, all, epoch, enough), nil
}

func (s *shardNodes) respondingAmong(ctx context.Context, all []Node, epoch uint64, enough int) (ids []string) {
	found := make(chan string, len(all))
	for _, n := range all {
		go func() {
			if adopted, err := s.epochOf(ctx, n); err == nil && adopted >= epoch {
				found <- n.ID
			} else {
				found <- ""
			}
		}()
	}
	for i := 0; i < len(all) && len(ids) < enough; i++ {
		if id := <-found; id != "" {
			ids = append(ids, id)
		}
	}
	return ids
}

func (s *shardNodes) epochOf(ctx context.Context, n Node) (epoch uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, callMost)
	defer cancel()
	body, err := s.ring.asker.call(ctx, http.MethodGet, n, "epoch", nil)
	if err != nil {
		return 0, err
	}
	defer body.Close()
	err = json.NewDecoder(body).Decode(&epoch)
	return epoch, err
}

// checkQuorum returns an error unless a majority of the nodes responds and has adopted at least the given epoch.
func (s *shardNodes) checkQuorum(ctx context.Context, epoch uint64) error {
	need := 1 + s.ring.quorum.need
	ids, err := s.responding(ctx, epoch, need)
	if err == nil && len(ids) < need {
		err = series.Errorf(series.ErrNotReady, "shard %d has no quorum: %d of %d replicas responded, %d required", s.number, len(ids), s.ring.self.Size, need)
	}
	return err
}

// checkComplete returns an error unless the shard has all of its replicas, and all of them respond.
func (s *shardNodes) checkComplete(ctx context.Context) error {
	size := s.ring.self.Size
	ids, err := s.responding(ctx, 0, size)
	if err == nil && len(ids) < size {
		err = series.Errorf(series.ErrInvalid, "shard %d is incomplete: %d registered, %d responding, %d replicas required", s.number, len(s.ring.nodesOf(s.number)), len(ids), size)
	}
	return err
}

// nodesOf returns the nodes of a shard as of the last look.
func (r *Ring) nodesOf(shard int) []Node {
	return slices.DeleteFunc(slices.Clone(r.members.Load().all), func(n Node) bool { return n.Shard != shard })
}

func (s *shardNodes) call(ctx context.Context, what string, question []byte, fn func(part []byte) error) error {
	if err := ctx.Err(); err != nil { // No peer is to blame for this timeout.
		return err
	}
	members, err := s.nodes(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx) // The body of an answer ends with it.
	defer cancel()
	from, body, err := s.first(ctx, what, s.order(members, what == "ask"), question)
	if err != nil {
		return err
	}
	defer body.Close()
	if what == "ask" {
		s.answered(from) // Before anything of the answer is used.
	}
	return eachFrame(body, func(err error) error {
		if ctx.Err() != nil {
			return s.interrupted(ctx, []Node{from}, 1)
		}
		s.note(from, false)
		return series.Errorf(series.ErrNotReady, "truncated response from replica %s: %w", from.Name, err)
	}, fn)
}

// interrupted returns the error for a context that ended during a request, which needed a number of the given replicas.
//
// A request can be slow because it is expensive, so its own timeout is longer than many clients wait. A probe is always cheap: it
// is an outage if too few replicas respond to one. Finding that out can take up to probeTimeout.
func (s *shardNodes) interrupted(ctx context.Context, replicas []Node, needed int) error {
	peers := fmt.Sprintf("shard %d (%s)", s.number, nodeNames(replicas))
	probe, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeTimeout)
	defer cancel()
	if alive := len(s.respondingAmong(probe, replicas, 0, needed)); alive < needed {
		// Not ErrNotReady, which a partial query would accept although it cannot continue.
		return series.Errorf(series.ErrOverload, "gave up waiting for %s: %d replicas responded, %d required", peers, alive, needed)
	}
	return status.WaitEnded(ctx, peers)
}

// avoid is how long a node that failed is asked last.
const avoid = 10 * time.Second

func (s *shardNodes) note(m Node, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ok {
		delete(s.failed, m.ID)
	} else {
		s.failed[m.ID] = time.Now()
	}
}

// order returns the nodes as they are to be called: first, if again is true, the one that
// answered before, and last those that do not seem to answer.
func (s *shardNodes) order(members []Node, again bool) []Node {
	if len(members) == 0 {
		return nil
	}
	at := int(s.next.Add(1) % uint64(len(members)))
	turned := slices.Concat(members[at:], members[:at])
	s.mu.Lock()
	defer s.mu.Unlock()
	rank := func(m Node) int {
		switch {
		case time.Since(s.failed[m.ID]) < avoid || s.ring.gossip.down(m.ID):
			return 2
		case again && m.ID == s.answers:
			return 0
		}
		return 1
	}
	slices.SortStableFunc(turned, func(a, b Node) int { return rank(a) - rank(b) })
	return turned
}

// reply is what one node said.
type reply struct {
	from Node
	body io.ReadCloser
	err  error
}

// first asks one node after the other, each when the one before has failed or is slow, and
// returns the first answer.
func (s *shardNodes) first(ctx context.Context, what string, members []Node, question []byte) (Node, io.ReadCloser, error) {
	if len(members) == 0 {
		return Node{}, nil, series.Errorf(series.ErrNotReady, "shard %d has no replicas", s.number)
	}
	replies := make(chan reply, len(members))
	var errs []error
	asked, began := 0, time.Now()
	askNext := func() {
		if asked < len(members) {
			m := members[asked]
			asked++
			go func() {
				body, err := s.reads.call(ctx, http.MethodPost, m, what, bytes.NewReader(question))
				replies <- reply{m, body, err}
			}()
		}
	}
	askNext()
	tick := time.NewTicker(hedge)
	defer tick.Stop()
	for len(errs) < len(members) {
		select {
		case <-tick.C:
			askNext()
		case r := <-replies:
			if r.err != nil && ctx.Err() != nil {
				go closeLate(replies, asked-len(errs)-1)
				if errors.Is(ctx.Err(), context.Canceled) && asked < len(members) { // Dashboards often cancel this early.
					return Node{}, nil, ctx.Err()
				}
				return Node{}, nil, s.interrupted(ctx, members, 1+s.ring.quorum.need)
			}
			if s.note(r.from, r.err == nil); r.err == nil {
				go closeLate(replies, asked-len(errs)-1)
				return r.from, r.body, nil
			}
			s.ring.logTLSMismatch(r.err)
			if statusOf(r.err) == http.StatusBadRequest {
				return Node{}, nil, series.Errorf(series.ErrInvalid, "%s: %w", r.from.Name, r.err)
			}
			errs = append(errs, fmt.Errorf("%s: %w", r.from.Name, r.err))
			askNext()
		}
	}
	if time.Since(began) >= answerMost { // Each pooled connection to a lost host would hang as long, whereas dialling it fails within seconds.
		s.reads.http.CloseIdleConnections()
	}
	return Node{}, nil, series.Errorf(series.ErrNotReady, "no replica of shard %d responded: %w", s.number, errors.Join(errs...))
}

// closeLate closes the answers that nobody reads.
func closeLate(replies <-chan reply, n int) {
	for range n {
		if r := <-replies; r.err == nil {
			r.body.Close()
		}
	}
}
