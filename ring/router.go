package ring

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// A shard is a set of replicas that hold the same series; its size is the replication factor. Any replica accepts
// writes. Its router splits each batch by series, appends the part for its own shard, and forwards each other part to a
// replica of that part's shard. The layout in the catalog lists the shards of each tenant, and can change
// (shardmap.go).
//
// Series are assigned to whole shards rather than to the next nodes on a token ring. As a result, files need no
// ordering between writers, and a node that has missed a layout change cannot write under the old layout, because it
// would need a quorum of its shard to store the write. The cost is that a cluster grows a whole shard at a time.

// router gives each series of a write to the shard that keeps it. It is a series.Sink; all
// methods may be called from any goroutine.
type router struct {
	ring  *Ring
	local series.Sink  // Of this node's shard.
	cache func() cache // Made when there is more than one shard.
	// adopt is called when places have changed. When it returns, this node takes nothing any more that was
	// sent by a node which does not know that.
	adopt func(epoch uint64)
	// moveSeries is called before writes switch from one layout to another.
	moveSeries func(ctx context.Context, before, now *manifest.Layout)
	// takeOverAfter is how long a layout change may be unfinished before this node tries to complete it.
	takeOverAfter time.Duration

	mu      sync.Mutex       // Guards what follows.
	places  *manifest.Layout // The layout that this node has adopted. nil while it switches to another epoch.
	running *sync.WaitGroup  // Writes under way.
	changed chan struct{}    // Closed and replaced when places were adopted.
}

// newRouter returns one that has adopted what stands in the catalog. run must run for it to hear of changes.
func newRouter(r *Ring, local series.Sink) *router {
	places := r.shardMap()
	r.streams.adopt(places.Epoch)
	return &router{
		ring: r, local: local, cache: sync.OnceValue(newCache), adopt: r.adoptEpoch, takeOverAfter: 15 * time.Second,
		moveSeries: func(context.Context, *manifest.Layout, *manifest.Layout) {},
		places:     places, running: &sync.WaitGroup{}, changed: make(chan struct{}),
	}
}

const (
	// reshardMost is how long a write waits for a layout change.
	reshardMost = 30 * time.Second
	// routePause is between two tries to write to nodes that know of other places.
	routePause = 50 * time.Millisecond
)

// errPlaces: the other node knows of other places of series.
var errPlaces = series.Errorf(series.ErrOverload, "resharding is in progress")

// Shards returns the number of shards that a tenant uses, or 1 outside a cluster.
func (r *Ring) Shards(t series.Tenant) int {
	if !r.keeps() {
		return 1
	}
	return r.shardMap().CountOf(t)
}

// Append implements series.Sink. It returns when each shard has what belongs to it.
func (r *router) Append(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	deadline := time.NewTimer(reshardMost)
	defer deadline.Stop()
	for {
		places, end, changed := r.begin(t)
		if end != nil {
			w, err := r.appendTo(ctx, places, t, b)
			end()
			if !errors.Is(err, errPlaces) {
				return w, err
			}
		}
		select {
		case <-changed:
		case <-time.After(routePause):
		case <-deadline.C:
			return series.Written{}, errPlaces
		case <-ctx.Done():
			return series.Written{}, fmt.Errorf("wait for resharding: %w", ctx.Err())
		}
	}
}

// begin counts a write until end is called. end is nil while the tenant's writes are paused.
func (r *router) begin(t series.Tenant) (places *manifest.Layout, end func(), changed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.places == nil || r.places.Moves(t) {
		return r.places, nil, r.changed
	}
	r.running.Add(1)
	return r.places, r.running.Done, r.changed
}

// appendTo writes to all shards at once.
func (r *router) appendTo(ctx context.Context, places *manifest.Layout, t series.Tenant, b *series.Batch) (series.Written, error) {
	own, shards := r.ring.self.Shard, places.ShardsOf(t)
	home := shards[0]
	if slices.Contains(shards, own) {
		if r.ring.reconnecting() {
			return series.Written{}, errPlaces
		}
		if len(shards) == 1 {
			return r.local.Append(ctx, t, b)
		}
		home = own
	}
	type result struct {
		part *series.Batch
		series.Written
		error
	}
	results, n := make(chan result, len(shards)), 0
	for shard, part := range r.cache().split(t, b, shards, home) {
		if part == nil {
			continue
		}
		n++
		go func() {
			var w series.Written
			var err error
			if shard == own {
				w, err = r.local.Append(ctx, t, part)
			} else {
				w, err = r.forward(ctx, shard, places.Epoch, t, part)
			}
			results <- result{part, w, err}
		}()
	}
	var all series.Written
	var errs []error
	for range n {
		one := <-results
		all.AddOutcome(one.part, &one.Written, one.error)
		errs = append(errs, one.error)
		releasePart(one.part)
	}
	return all, errors.Join(errs...)
}

// appended is what take says of a batch.
type appended struct {
	Written series.Written `json:"written"`
	Error   string         `json:"error,omitempty"`
	Kind    int            `json:"kind,omitempty"` // Of the error: its place in kinds, from 1.

	firstAttempt bool // The batch was sent only once.
	resent       bool // It was sent to this replica twice.
}

// blamesReplica reports whether another replica might have stored the batch.
func (a *appended) blamesReplica() bool {
	if a.Kind <= 0 || a.Kind > len(errorKinds) {
		return a.Error != ""
	}
	kind := errorKinds[a.Kind-1]
	isUnavailable := errors.Is(kind, series.ErrOverload) || errors.Is(kind, series.ErrNotReady)
	return isUnavailable && !errors.Is(kind, errPlaces)
}

// errorKinds are the errors that mean something to who sent a write.
var errorKinds = []error{errPlaces, series.ErrOverload, series.ErrNotReady, series.ErrLimit, series.ErrInvalid}

// forward gives a part to a node of another shard.
func (r *router) forward(ctx context.Context, shard int, epoch uint64, t series.Tenant, part *series.Batch) (series.Written, error) {
	encoder := encoderPool.Get().(*batchEncoder)
	batch, err := encoder.encode(epoch, t, part)
	if err != nil {
		return series.Written{}, fmt.Errorf("encode a batch for shard %d: %w", shard, err)
	}
	a, err := r.ring.shard(shard).forward(ctx, batch)
	// A result proves that its request was sent in full. After a failed attempt, the HTTP client may still be reading the message.
	if err == nil && a.firstAttempt {
		encoder.release()
	}
	if err != nil { // The cause is not wrapped: whatever its class, the client did nothing wrong and must retry.
		class := series.ErrNotReady
		if errors.Is(err, errUnfenced) {
			class = errUnfenced
		}
		return series.Written{}, series.Errorf(class, "write to shard %d: %s", shard, err.Error())
	}
	if a.Error == "" {
		return a.Written, nil
	}
	if a.Kind > 0 && a.Kind <= len(errorKinds) {
		return a.Written, series.Errorf(errorKinds[a.Kind-1], "shard %d: %s", shard, a.Error)
	}
	return a.Written, fmt.Errorf("shard %d: %s", shard, a.Error)
}

// take appends a batch that the router of another node has given to this one, and emits what
// became of it.
func (r *router) take(ctx context.Context, message []byte, emit func(part []byte) error) error {
	if len(message) < 8 {
		return series.Errorf(series.ErrInvalid, "forwarded batch is truncated: %d bytes", len(message))
	}
	reader := readerPool.Get().(*head.BatchReader)
	t, b, err := reader.Read(message[8:])
	if err != nil {
		return err
	}
	defer releaseReader(reader, b)
	if f, ok := ctx.Value(forwardedKey{}).(forwarded); ok {
		b.Origin = f.origin
		if err := decodeCheckedPoints(f.checkedPoints, b); err != nil {
			return err
		}
	}
	var a appended
	a.Written, err = r.appendHere(ctx, binary.BigEndian.Uint64(message), t, b)
	if errors.Is(err, errUnclaimed) { // Not a result: the forwarder tries another replica.
		return err
	}
	if err != nil {
		a.Error = err.Error()
		for i, kind := range errorKinds {
			if errors.Is(err, kind) {
				a.Kind = i + 1
				break
			}
		}
	}
	text, err := json.Marshal(a)
	if err != nil {
		return fmt.Errorf("encode the response to a forwarded batch: %w", err)
	}
	return emit(text)
}

func (r *router) appendHere(ctx context.Context, epoch uint64, t series.Tenant, b *series.Batch) (series.Written, error) {
	places, end, _ := r.begin(t)
	if end == nil {
		return series.Written{}, errPlaces
	}
	defer end()
	if places.Epoch != epoch || !slices.Contains(places.ShardsOf(t), r.ring.self.Shard) || r.ring.reconnecting() {
		return series.Written{}, errPlaces
	}
	return r.local.Append(ctx, t, b)
}

// KeepsSeries reports whether the series with a key belongs to this node's shard.
func (r *Ring) KeepsSeries(t series.Tenant, key []byte) bool {
	return !r.keeps() || shardOf(t, key, r.shardMap().ShardsOf(t)) == r.self.Shard
}

// shardOf returns the shard of a series, among the sorted shards of its tenant. The order and encoding of its labels do
// not matter. A malformed key also maps to a shard, which then rejects it.
//
// It uses the jump hash of Lamping and Veach: when a shard is added, a series either stays or moves to the new one. If
// that selects a gap in the list, rendezvous hashing decides. Draining a shard therefore leaves most other series where
// they already count as active.
func shardOf(t series.Tenant, key []byte, shards []int) int {
	sum := xxhash.Sum64String(string(t)) + series.HashLabels(key, hashLabel)
	at, next := int64(-1), int64(0)
	for h := mix(sum); next <= int64(shards[len(shards)-1]); {
		at = next
		h = h*2862933555777941757 + 1
		next = int64(float64(at+1) * (float64(int64(1)<<31) / float64(h>>33+1)))
	}
	if _, found := slices.BinarySearch(shards, int(at)); found {
		return int(at)
	}
	score := func(shard int) uint64 { return mix(mix(sum + uint64(shard+1)*goldenRatio)) }
	return slices.MaxFunc(shards, func(a, b int) int { return cmp.Compare(score(a), score(b)) })
}

const goldenRatio = 0x9e3779b97f4a7c15

// mix spreads the bits of a sum of hashes.
func mix(h uint64) uint64 {
	h ^= h >> 29
	h *= 0xbf58476d1ce4e5b9
	return h ^ h>>32
}

func hashLabel(name, value []byte) uint64 {
	return xxhash.Sum64(name)*31 + xxhash.Sum64(value)
}

// cacheSlots is how many places a cache has: a million series, 8 MB.
const cacheSlots = 1 << 20

// cache remembers where keys belong, since senders repeat them. Each slot holds a hash of a key
// whose last 8 bits are those of the shard; the slot's number stands for other 20 bits.
type cache []atomic.Uint64

func newCache() cache { return make(cache, cacheSlots) }

// shardOf is as the function; salt differs with the tenant and its shards.
func (c cache) shardOf(t series.Tenant, key []byte, shards []int, salt uint64) int {
	h := series.FirstOf(key) ^ salt
	slot := &c[h>>44]
	if known := slot.Load(); known != 0 && known>>8 == h<<8>>8 {
		return int(known & 0xff)
	}
	shard := shardOf(t, key, shards)
	slot.Store(h<<8 | uint64(shard))
	return shard
}

// split returns the part of each shard, nil where there is none. Metadata goes with the part
// of the shard home.
func (c cache) split(t series.Tenant, b *series.Batch, shards []int, home int) []*series.Batch {
	parts, salt := make([]*series.Batch, shards[len(shards)-1]+1), xxhash.Sum64String(string(t))
	for _, shard := range shards {
		salt = mix(salt + uint64(shard+1)*goldenRatio)
	}
	of := func(shard int) *series.Batch {
		if parts[shard] == nil {
			parts[shard] = newPart(b.Origin)
		}
		return parts[shard]
	}
	samples, histograms, exemplars := b.Samples, b.Histograms, b.Exemplars
	for _, e := range b.Entries {
		p := of(c.shardOf(t, e.Key, shards, salt))
		p.Entries = append(p.Entries, e)
		p.Samples = append(p.Samples, samples[:e.Samples]...)
		p.Histograms = append(p.Histograms, histograms[:e.Histograms]...)
		p.Exemplars = append(p.Exemplars, exemplars[:e.Exemplars]...)
		samples, histograms, exemplars = samples[e.Samples:], histograms[e.Histograms:], exemplars[e.Exemplars:]
	}
	if len(b.Metadata) > 0 {
		p := of(home)
		p.Metadata = append(p.Metadata, b.Metadata...) // A copy, because releasePart clears it.
	}
	return parts
}
