package ring

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"herringbone/ring/peer"
	"herringbone/storage"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// checkTimeout limits a check of a shard's epoch or availability that will be retried.
const checkTimeout = 2 * time.Second

// shardNodes is the nodes of a shard as others see them. It is shardrpc.Shard. All methods may be
// called from any goroutine.
type shardNodes struct {
	ring   *Ring
	number int
	next   atomic.Uint64 // Whom to give the next batch, so that all get some.

	readable singleflight.Group // See CanQuery.

	mu      sync.Mutex // Guards what follows.
	answers string     // The ID of the replica that served the last read.
	turns   uint64     // How often that was another one than before.
	slow    string     // The ID of the replica that reads are leaving, if any. See leaveSlow.
	slowAt  time.Time

	refusing   string // The ID of the replica that last failed a write. See leaveForWrites.
	refusingAt time.Time

	divertedAt time.Time // When reads last left their first choice, because it was slow or failed. See order.
	servedAt   time.Time // When the last read began, or zero if it failed. See doubtful.
}

// shard returns the shardNodes of the shard with the given number.
func (r *Ring) shard(number int) *shardNodes {
	r.shards.Lock()
	defer r.shards.Unlock()
	for n := len(r.shards.list); n <= number; n++ {
		s := &shardNodes{ring: r, number: n}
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
// valid until fn returns. See order for the choice of the node.
//
// Errors wrap series.ErrInvalid if the question was refused, series.ErrNotReady if nobody
// could answer, and are fn's else. See allFailed for replicas that lack memory.
func (s *shardNodes) Ask(ctx context.Context, question []byte, fn func(part []byte) error) error {
	servedAt := time.Now()
	err := s.call(ctx, "ask", question, fn)
	if err != nil {
		servedAt = time.Time{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.servedAt = servedAt
	return err
}

// trustedFor is how long a successful read stands in for a probe. A node that cannot query must stop evaluating rules within
// 20 seconds, and its probes take up to 9 of them to fail often enough.
const trustedFor = 10 * time.Second

// doubtful reports whether it takes a probe to know that the shard can serve reads. It does no I/O.
//
// No result depends on it, because every read makes its own checks. If it is wrong, this node counts as ready for queries until
// one fails, or for trustedFor. Both inputs come from the shard itself, whatever its release, and not from the database.
func (s *shardNodes) doubtful() bool {
	up := 0
	for _, n := range s.ring.nodesOf(s.number) {
		heard, known := s.ring.gossip.of(n.ID) // Only replicas gossip.
		reportedDown := known && !heard.Up
		if !reportedDown && s.ring.peerOf(n).State() == peer.Healthy {
			up++
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return up < 1+s.ring.quorum.need || time.Since(s.servedAt) >= trustedFor
}

// Turns is how often another node than before answered a question: as long as it is the same,
// all answers came from one.
func (s *shardNodes) Turns() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.turns
}

// answered records that m serves a read, which was sent to firstChoice first.
func (s *shardNodes) answered(m, firstChoice Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	zone := s.ring.opts.Self.Zone
	movesAway := s.answers != m.ID && zone != "" && m.Zone != zone
	if m.ID != firstChoice.ID || movesAway {
		s.divertedAt = time.Now()
	}
	if s.answers != m.ID {
		s.answers = m.ID
		s.turns++
	}
	if time.Since(s.slowAt) >= slowResponse { // Until then, this can be a read that chose its replica before leaveSlow.
		s.slow = ""
	}
}

// responding returns the IDs of the nodes that respond and have adopted at least the given epoch. It returns as
// soon as it has found enough of them.
func (s *shardNodes) responding(ctx context.Context, via *client, epoch uint64, enough int) (ids []string, err error) {
	all, err := s.nodes(ctx)
	if err != nil {
		return nil, err
	}
	found := make(chan string, len(all))
	for _, n := range all {
		go func() {
			if adopted, err := via.epochOf(ctx, n); err == nil && adopted >= epoch {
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
	return ids, nil
}

func (c *client) epochOf(ctx context.Context, n Node) (epoch uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, callMost)
	defer cancel()
	body, err := c.call(ctx, http.MethodGet, n, "epoch", nil)
	if err != nil {
		return 0, err
	}
	defer body.Close()
	err = json.NewDecoder(body).Decode(&epoch)
	return epoch, err
}

// checkQuorum returns an error unless a majority of the nodes responds and has adopted at least the given epoch.
func (s *shardNodes) checkQuorum(ctx context.Context, epoch uint64) error {
	return s.checkQuorumWith(ctx, s.ring.direct, epoch)
}

func (s *shardNodes) checkQuorumWith(ctx context.Context, via *client, epoch uint64) error {
	need := 1 + s.ring.quorum.need
	ids, err := s.responding(ctx, via, epoch, need)
	if err == nil && len(ids) < need {
		err = series.Errorf(series.ErrNotReady, "shard %d has no quorum: %d of %d replicas responded, %d required", s.number, len(ids), s.ring.self.Size, need)
	}
	return err
}

// checkComplete returns an error unless the shard has all of its replicas, and all of them respond.
func (s *shardNodes) checkComplete(ctx context.Context) error {
	size := s.ring.self.Size
	ids, err := s.responding(ctx, s.ring.direct, 0, size)
	if err == nil && len(ids) < size {
		err = series.Errorf(series.ErrInvalid, "shard %d is incomplete: %d registered, %d responding, %d replicas required", s.number, len(s.ring.nodesOf(s.number)), len(ids), size)
	}
	return err
}

// nodesOf returns the nodes of a shard as of the last membership refresh.
func (r *Ring) nodesOf(shard int) []Node {
	return slices.DeleteFunc(slices.Clone(r.members.Load().all), func(n Node) bool { return n.Shard != shard })
}
