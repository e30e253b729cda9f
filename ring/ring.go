package ring

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"herringbone/internal/fsys"
	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/ring/member"
	"herringbone/ring/peer"
	"herringbone/storage"
	"herringbone/storage/backup"
	"herringbone/storage/manifest"
	"herringbone/storage/oldwal"
	"herringbone/storage/series"
)

// Options configure a Ring.
type Options struct {
	Catalog Catalog
	// Shared is set if other nodes can share the catalog. They know this node as Self.Name, with the description in About.
	Shared bool
	About  member.About
	// Compacts is set if this node takes part in compaction.
	Compacts bool
	// Auxiliary is set if this node neither accepts writes nor runs queries. Outside a cluster, all other nodes exclude each other.
	Auxiliary bool

	// Self is this node. Its Size is the replication factor; 1 means that there is no cluster.
	Self Node
	// Dial connects to another node's cluster address, and Listen listens on this node's. Listen is nil unless this
	// node is a replica. Both must admit only authorized nodes.
	Dial   peer.DialFunc
	Listen func(ctx context.Context) (net.Listener, error)
	// Handler serves the requests from other nodes that this package does not handle itself.
	Handler http.Handler
	// Cluster is a text that all nodes of a cluster have in common, and no others. It has at most
	// 255 bytes.
	Cluster string
	// AddShardsAfter is how long a complete new shard must be stable before this node adds it to the layout. 0 is never.
	AddShardsAfter time.Duration
	// LimitsSeries reports whether a tenant has a limit on active series. It may be nil.
	LimitsSeries func(series.Tenant) bool
	// ConfirmDeletions returns an error unless this node knows which tenants have been deleted. See Disconnected.
	ConfirmDeletions func(context.Context) error
	// Files is the file system of the node's data directory, Dir. Limits are those of its store.
	Files  fsys.FS
	Dir    string
	Limits series.Limits

	Registerer prometheus.Registerer
	Logger     *slog.Logger
}

// Ring is one node's view of the other nodes. On a replica, it is the store's storage.Peers. All methods are safe for
// concurrent use.
//
// A standalone node also has a Ring, but no cluster address.
type Ring struct {
	*member.Member         // Among the nodes that share the catalog.
	*client                // For calls that a node responds to at once.
	asker          *client // For reads, flushes and forwarded writes on a shard, which can take longer.
	opts           Options
	self           Node // Includes the shard. Written before other nodes learn of this one.
	log            *slog.Logger
	metrics        *metrics

	peers *peer.Pool
	// direct ignores the health of peers. It is for calls that must reach every node that can respond, such as those of
	// flushes and layout changes, and for the links, which detect a loss themselves.
	direct *client

	inCluster bool // It shares its catalog, and queries the replicas of a cluster.

	rollbacks     prometheus.Counter
	tlsMismatches work.Repeated

	read    func(context.Context) ([]Node, error) // Returns the slot holders; see readNodes.
	looks   work.SharedCall
	members atomic.Pointer[members]
	changed chan struct{} // See lookSoon.
	gossip  *gossip

	changing chan struct{}           // Full while this node coordinates a layout change: a node is one holder of one lease.
	shardMap func() *manifest.Layout // The layout in the catalog's last snapshot. It never reverts to an earlier one: see laterLayout.
	shards   struct {                // See shard.
		sync.Mutex
		list []*shardNodes
	}

	appliedDeletes func() int64 // storage.Store.AppliedDeletes, unless this node is a replica.

	// The fields below hold the state of a replica. Other nodes also set calls and recovery.

	store    atomic.Pointer[localStore] // See localStore.
	calls    atomic.Pointer[calls]
	router   *router
	recovery *oldwal.Recovery
	listener net.Listener
	server   *http.Server

	origin   uint64 // Identifies this process among all that have written to a WAL.
	outbox   *outbox
	quorum   *quorum
	streams  *streams
	lost     *lost
	forwards forwards
	catchUps work.SharedCall
	polls    positionPolls

	adoptedAt atomic.Pointer[time.Time] // See reconnecting.

	fresh    atomic.Bool // See Node.New.
	joining  atomic.Bool // This node has been without a slot, and may have missed writes or flushes.
	left     atomic.Bool // See Leave.
	released atomic.Bool // Leave has succeeded: this node no longer holds a slot.
	met      uint64      // Used only by lookNow. While fresh, the first generation in which all other replicas knew this node, or 0.
	moved    bool        // Used only by lookNow. Set once it has to return ErrMoved.
	storeID  string      // Used only by register: the catalog.Position.Store in which this node took its slot.

	leaving sync.Mutex    // Held throughout Leave.
	removed chan struct{} // Closed when released is set.

	vacantSince time.Time // Used only by lookNow, like reassigned: see fillVacancy.
	reassigned  bool

	notes    notes
	recalled atomic.Bool // This node's slot comes from the saved membership, and the catalog has not confirmed it yet.
}

const (
	// callMost is how long a replica of the same shard may take to start its response.
	callMost = 5 * time.Second
	// answerMost is the same timeout for requests that make a node search its data.
	answerMost = 30 * time.Second
)

// newRing returns a Ring that knows no other node yet.
func newRing(o Options) *Ring {
	r := &Ring{
		Member: member.Alone(), changing: make(chan struct{}, 1), opts: o, self: o.Self, log: o.Logger,
		changed: make(chan struct{}, 1), removed: make(chan struct{}), origin: 1 + rand.Uint64N(1<<63),
		outbox: newOutbox(), quorum: newQuorum(o.Self.Size / 2), streams: newStreams(), lost: newLost(), notes: notes{dir: o.Dir},
	}
	r.peers = NewPool(o.Dial, o.Logger)
	r.client = r.newClient(peer.Policy{Timeout: callMost})
	r.asker = r.newClient(peer.Policy{Timeout: answerMost})
	r.direct = r.newClient(peer.Policy{Timeout: callMost, IgnoreHealth: true})
	r.self.Shard = storage.NoShard
	r.read = func(ctx context.Context) ([]Node, error) { return readNodes(ctx, o.Catalog) }
	r.shardMap = func() *manifest.Layout {
		if saved := r.laterLayout(); saved != nil {
			return saved
		}
		return o.Catalog.Snapshot().Layout()
	}
	r.members.Store(&members{})
	wanted := 1
	if o.Listen != nil {
		wanted = o.Self.Size
	}
	r.metrics = newMetrics(o.Registerer, wanted, r.Reached)
	r.rollbacks = r.layoutMetrics()
	r.gossip = newGossip(o, r.peers, r.seeds, r.lookSoon)
	return r
}

// Open acquires this node's name if the catalog is shared, and its slot if it is a replica. A replica waits for the
// catalog, unless its data directory records the slot that it held before. No requests are served until Run is called.
func Open(ctx context.Context, o Options) (_ *Ring, err error) {
	r := newRing(o)
	defer func() {
		if err != nil {
			r.peers.Close()
		}
	}()
	if o.Shared {
		self := member.Options{
			Name: o.Self.Name, ID: o.Self.ID, Compacts: o.Compacts, Auxiliary: o.Auxiliary,
			InCluster: o.Self.Size > 1, Replica: o.Listen != nil, QueryPool: o.About.QueryPool,
		}
		if !self.Replica {
			hasWAL, err := backup.HasPrivateWAL(o.Dir, 0)
			if err != nil {
				return nil, fmt.Errorf("list the WAL segments: %w", err)
			}
			o.About.DescribeWAL(hasWAL)
		}
		if r.Member, err = member.Join(ctx, o.Catalog, self); err != nil {
			return nil, err
		}
		r.inCluster = self.InCluster
		o.About.AssignedShard = o.Self.Assigned
		defer func() {
			if err != nil {
				r.releaseNames()
			}
		}()
		if err := r.TellAbout(ctx, o.About); err != nil {
			return nil, err
		}
	}
	if o.Listen == nil {
		return r, nil
	}
	if err := r.gossip.check(); err != nil {
		return nil, err
	}
	if err := r.enter(ctx); err != nil {
		return nil, err
	}
	if want := o.Self.Assigned; want != nil && *want != r.self.Shard {
		r.log.Warn("this node is not in its assigned shard, because it already had a slot in an active shard or no suitable slot is free", "shard", r.self.Shard, "assigned_shard", *want)
	}
	if r.listener, err = o.Listen(ctx); err != nil {
		return nil, err
	}
	r.server = &http.Server{Handler: r.handler(), ReadHeaderTimeout: 10 * time.Second, ErrorLog: slog.NewLogLogger(r.log.Handler(), slog.LevelDebug)}
	return r, nil
}

// keeps reports whether this node is a replica.
func (r *Ring) keeps() bool { return r.self.Shard != storage.NoShard }

// clustered reports whether this node belongs to a cluster, as a replica or without the ingest role.
func (r *Ring) clustered() bool { return r.self.Size > 1 || r.keeps() }

// Alone reports whether this node's unflushed samples are unreplicated.
func (r *Ring) Alone() bool { return !r.keeps() }

// Connect completes the options of this node's store.
func (r *Ring) Connect(o *storage.Options) {
	if r.Shared() {
		o.Neighbours = r.Member
	}
	if r.clustered() {
		o.Others, o.Holds, o.KeepsSeries = r.otherShards, r.holds, r.KeepsSeries
	}
	if o.Shard = r.self.Shard; r.keeps() {
		o.Peers = r
	}
}

// Serve makes this node's store available to other nodes. The store must have replayed its WAL. Serve returns the sink
// for writes, which routes each series to its shard. It is called once, before Run.
func (r *Ring) Serve(s *storage.Store) series.Sink {
	if !r.keeps() {
		r.calls.Store(&calls{ask: s.ServeShardRequest})
		r.appliedDeletes = s.AppliedDeletes
		r.recovery = r.newRecovery(s, s)
		r.recovery.FlushFrozen = s.FlushFrozen
		return s
	}
	r.open(s)
	r.router = newRouter(r, s)
	r.recovery = r.newRecovery(s, r.router)
	r.router.moveSeries = func(ctx context.Context, before, now *manifest.Layout) { r.moveActiveSeries(ctx, s, before, now) }
	r.calls.Store(&calls{ask: s.ServeShardRequest, append: r.router.take})
	return r.router
}

// localStore is this node's own copy of what is not in files yet: a storage.Store.
type localStore interface {
	Generation() (uint64, error)
	Follow(generation uint64) error
	Seal(generation uint64) ([]series.Position, error)
	Flushed() uint64
	FlushFrozen(ctx context.Context) error
	Positions() ([]series.Position, error)
	Missing(list []series.Position) []series.Position
	Arrived() <-chan struct{}
	Refresh(ctx context.Context) error
	RefreshForRead(ctx context.Context) error
	Place(ctx context.Context, generation uint64, frames [][]byte) (series.Placed, error)
	Restore(generation uint64, frame []byte) error
	Frames(generation uint64, behind []series.Position, fn func(frame []byte) error) error
}

func (r *Ring) open(s localStore) { r.store.Store(&s) }

// localStore returns an error before Serve has set the store, and after this node has left: replication would otherwise
// keep ending generations, which the node can no longer flush.
func (r *Ring) localStore() (localStore, error) {
	if r.released.Load() {
		return nil, errNotReplica
	}
	if s := r.store.Load(); s != nil {
		return *s, nil
	}
	return nil, series.Errorf(series.ErrNotReady, "the node is starting")
}

// Run renews this node's name, serves other nodes and maintains connections to them until ctx ends. If any of these
// tasks fails, all of them stop.
func (r *Ring) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	run := func(loop func(context.Context) error) { g.Go(func() error { return loop(ctx) }) }
	if r.recovery != nil {
		run(r.recovery.Run)
	}
	if r.Shared() {
		run(r.HoldNames)
	}
	switch {
	case r.keeps():
		run(r.answerOthers)
		run(r.gossip.run)
		run(r.router.run)
		run(r.addStableShards)
		run(r.updateWatermark)
	case r.Shared(): // Replicas receive flush requests directly instead.
		run(func(ctx context.Context) error { return r.AnswerNeighbours(ctx, r.log, r.calls.Load().ask) })
		if slices.Contains(r.opts.About.Roles, "ingest") {
			run(func(ctx context.Context) error { return r.ReportAppliedDeletes(ctx, r.log, r.appliedDeletes) })
		}
	}
	return g.Wait()
}

// finishMost is how long a stop waits for what other nodes have asked.
const finishMost = 2 * time.Second

// answerOthers serves other nodes until ctx ends. It keeps the replication links open until the requests in flight have
// finished, because those may need them.
func (r *Ring) answerOthers(ctx context.Context) error {
	ctx, end := context.WithCancel(ctx)
	defer end()
	linking, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() {
		r.finishCalls()
		stop()
		_ = r.server.Close()
	})()
	linked := make(chan error, 1)
	go func() {
		err := r.keepLinks(linking)
		end()
		linked <- err
	}()
	if err := r.server.Serve(r.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve cluster.listen: %w", err)
	}
	return <-linked
}

// finishCalls answers what other nodes have asked, and refuses what they ask from now on: they
// ask another one then. A batch without an answer would be an error for who sent it to them.
func (r *Ring) finishCalls() {
	refuse := func(context.Context, []byte, func([]byte) error) error {
		return series.Errorf(series.ErrNotReady, "the node is stopping")
	}
	r.calls.Store(&calls{ask: refuse, append: refuse})
	ctx, cancel := context.WithTimeout(context.Background(), finishMost)
	defer cancel()
	_ = r.server.Shutdown(ctx) // What takes longer is cut off.
}

// releaseNames is for a node that accepts no more writes, but whose names Run has not released: it has failed to start, or
// another node serves the store. Others then wait for it only if it has unflushed samples.
func (r *Ring) releaseNames() {
	if r.Shared() {
		_ = r.ReleaseNames(context.Background()) // Otherwise they expire.
	}
}

// Close releases the node's names, duties, connections and address, even if Run was never called.
func (r *Ring) Close() error {
	defer r.peers.Close()
	r.ReleaseDuties()
	r.releaseNames()
	if r.listener == nil {
		return nil
	}
	if err := r.listener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("close cluster.listen: %w", err)
	}
	return nil
}

type metrics struct {
	sent     prometheus.Counter
	waits    prometheus.Histogram
	rewrites prometheus.Counter
	repairs  prometheus.Counter
}

// newMetrics registers the same metrics on a standalone node as on a replica, so that one alerting rule works for all nodes.
func newMetrics(reg prometheus.Registerer, wanted int, reached func() int) *metrics {
	f := instrument.New(reg, "herringbone_replicas_")
	f.GaugeFunc("wanted", "Configured number of replicas that hold each sample until it is flushed.", func() float64 { return float64(wanted) })
	f.GaugeFunc("reached", "Number of replicas that this node is connected to, including itself.", func() float64 { return float64(reached()) })
	return &metrics{
		sent:     f.Counter("sent_bytes_total", "Total WAL bytes sent to other replicas."),
		waits:    f.Histogram("wait_seconds", "Time that writes waited for a quorum after syncing to the local disk.", []float64{.001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 5}),
		rewrites: f.Counter("rewrites_total", "Total batches that were written again because they overwrite existing samples."),
		repairs:  f.Counter("repairs_total", "Total attempts by reads to fetch WAL records that replication had not delivered."),
	}
}
