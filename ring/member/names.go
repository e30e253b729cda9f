package member

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/backup"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// Each node has a lease on its name and renews it. A second node of that name is refused until the
// lease has expired or was released. Nodes that compact have a second lease, and partitions are shared
// out among them. What they believe of each other may be old: then two do the same work, and the
// catalog's transactions let one of them win.

const (
	// nameTerm is how long a node that crashed keeps its name and its share.
	nameTerm  = 30 * time.Second
	heartbeat = nameTerm / 3

	// NamePrefix is followed by the name of a node, and names its lease.
	NamePrefix = catalog.NodeLeasePrefix
	// SlotPrefix begins the names of the replica slots of a cluster, which package ring assigns.
	SlotPrefix = catalog.SlotPrefix

	compactorPrefix = catalog.CompactorLeasePrefix
)

// Catalog is the part of the catalog that a member uses. It cannot change files.
type Catalog interface {
	Leases
	backup.Records

	Await(ctx context.Context) error
	Current(ctx context.Context) error
	Changed() <-chan struct{}
	Holders() []catalog.Holder
	AnswersAddressChecks() bool

	Revoke(ctx context.Context, name string) error
	Describe(ctx context.Context, l catalog.Lease, about string) error
	DescribeNode(ctx context.Context, l catalog.Lease, about catalog.NodeDescription) error
	Descriptions(ctx context.Context, prefix string, ago time.Duration) ([]catalog.Description, error)

	ReportAppliedDeletes(ctx context.Context, node string, version int64) error
	ForgetAppliedDeletes(ctx context.Context, node string) (found bool, err error)
}

// Member represents this node among the nodes that share its catalog. It implements storage.Neighbours. All exported
// methods are safe for concurrent use.
type Member struct {
	catalog   Catalog
	name      string
	id        string                        // See Join.
	compactor string                        // The name of its lease as a compactor; "" if it is none.
	leases    []catalog.Lease               // The leases that this node holds. Written only by TakeNames and HoldNames.
	work      atomic.Pointer[catalog.Lease] // That as a compactor; nil if it is none.
	others    atomic.Pointer[[]string]      // The lease names of all compactors; nil before this node has joined.

	queryPool  string                     // See About.QueryPool.
	queryNodes atomic.Pointer[queryNodes] // nil before it has joined.

	running atomic.Pointer[[]catalog.Description] // All nodes at the last heartbeat; nil before it has joined.

	duties sync.Map // *Duty by name.

	inCluster bool // This node queries the replicas of its cluster for their unflushed samples.
	isReplica bool // This node is one of those replicas.
	auxiliary bool // See Options.Auxiliary.

	asking  sync.Mutex // Held throughout Ask, because a node has at most one pending request.
	telling sync.Mutex // Guards the fields below, and is held while about is written.
	about   *About     // nil until TellAbout is called.
	retired bool       // The name has been released, or taken by another process.
}

// Alone returns the Member of a standalone node, whose catalog is not shared. It owns all partitions and is always the leader.
func Alone() *Member {
	m := &Member{compactor: compactorPrefix}
	m.others.Store(&[]string{})
	return m
}

// Shared reports whether other nodes can share the catalog.
func (m *Member) Shared() bool { return m.catalog != nil }

// Options describe a node that joins a catalog.
type Options struct {
	Name      string
	ID        string // Of its data directory.
	Compacts  bool
	InCluster bool // It queries the replicas of a cluster for their unflushed samples.
	Replica   bool // It is one of those replicas.
	Auxiliary bool // It neither accepts writes nor runs queries.

	QueryPool string // See About.QueryPool.
}

// Join acquires the lease on the node's name. The ID identifies the node's data directory: after a process is killed, a
// new one on the same directory gets the name immediately, and one on a different directory after 30 seconds. The error
// wraps catalog.ErrHeld if a node with that name is running elsewhere. Join also fails if this node would serve the store
// beside another one: see serving.go.
//
// If the database is unavailable, Join succeeds and HoldNames acquires the name once it is back. Until then the node
// owns no partitions and is not the leader.
func Join(ctx context.Context, c Catalog, o Options) (*Member, error) {
	m := &Member{catalog: c, name: o.Name, id: o.ID, inCluster: o.InCluster, isReplica: o.Replica, auxiliary: o.Auxiliary, queryPool: o.QueryPool}
	if o.Compacts {
		m.compactor = compactorPrefix + o.Name
	}
	// If the database is unavailable or too busy to respond in time, HoldNames acquires the leases later.
	if err := m.TakeNames(ctx); err != nil && !errors.Is(err, catalog.ErrUnavailable) && !errors.Is(err, series.ErrOverload) {
		return nil, err
	}
	return m, nil
}

// TakeNames acquires the leases of this node, and publishes its description. It fails if an incompatible node is running.
func (m *Member) TakeNames(ctx context.Context) error {
	if err := m.checkPeers(ctx); err != nil {
		return err
	}
	names := []string{NamePrefix + m.name, trafficPrefix + m.name}
	if m.compactor != "" {
		names = append(names, m.compactor)
	}
	if m.servesAlone() {
		names = append(names, servingLease)
	}
	var leases []catalog.Lease
	for _, lease := range names {
		l, err := m.acquire(ctx, lease)
		if err != nil {
			return err
		}
		leases = append(leases, l)
		m.show(l)
	}
	// Before tell, which lets deletes proceed without the previous holder of the name.
	if err := backup.TakeName(ctx, m.catalog, m.name, strings.TrimPrefix(m.id, m.name+"-")); err != nil {
		return err
	}
	if err := m.findOthers(ctx); err != nil {
		return err
	}
	if err := m.tell(ctx); err != nil {
		return err
	}
	m.leases = leases
	return nil
}

// acquire waits for a lease whose holder was killed.
func (m *Member) acquire(ctx context.Context, name string) (catalog.Lease, error) {
	for last := nameTerm; ; {
		l, err := m.takeOver(ctx, name)
		if !errors.Is(err, catalog.ErrHeld) {
			return l, err
		}
		left, lookErr := m.leftOf(ctx, name)
		if left > last || lookErr != nil && ctx.Err() == nil {
			return l, errors.Join(fmt.Errorf("%s: %w", m.conflictOver(name), err), lookErr)
		}
		last = left
		if work.Sleep(ctx, min(left, time.Second)) != nil {
			return l, fmt.Errorf("wait for another node to stop: %w", err)
		}
	}
}

// conflictOver explains why another running node has one of this node's leases.
func (m *Member) conflictOver(lease string) string {
	if lease == servingLease {
		return "another node already serves this store: " + oneServingNode
	}
	return fmt.Sprintf("a node named %q is already running with a different data directory (catalog.node must be unique)", m.name)
}

// leftOf is the time until a lease expires. It grows when the holder renews it.
func (m *Member) leftOf(ctx context.Context, name string) (time.Duration, error) {
	list, err := m.catalog.Descriptions(ctx, name, 0)
	for _, d := range list {
		if d.Name == name {
			return d.Left, err
		}
	}
	return 0, err
}

// show lets Leased have a lease if it is the one as a compactor.
func (m *Member) show(l catalog.Lease) {
	if l.Name == m.compactor {
		m.work.Store(&l)
	}
}

// Leased returns a context for this node's work as a compactor: what is committed with it
// is refused once others may have taken the work over.
func (m *Member) Leased(ctx context.Context) context.Context {
	l := m.work.Load()
	if l == nil {
		return ctx
	}
	return catalog.UnderLease(ctx, *l)
}

// findOthers finds the nodes that compact, and those of this node's query pool that accept parts of queries.
func (m *Member) findOthers(ctx context.Context) error {
	list, err := m.catalog.Leases(ctx, compactorPrefix)
	if err != nil {
		return err
	}
	names := make([]string, 0, len(list))
	for _, l := range list {
		names = append(names, l.Name)
	}
	m.others.Store(&names)
	nodes, err := m.catalog.Descriptions(ctx, NamePrefix, 0)
	if err != nil {
		return err
	}
	m.running.Store(&nodes)
	m.repairAbout(ctx, nodes)
	var peers queryNodes
	for _, d := range nodes {
		var told About
		_ = json.Unmarshal([]byte(d.About), &told) // Another version may tell other things.
		if d.Name != NamePrefix+m.name && told.QueryParts != nil && told.QueryPool == m.queryPool {
			peers.names, peers.endpoints = append(peers.names, strings.TrimPrefix(d.Name, NamePrefix)), append(peers.endpoints, *told.QueryParts)
		}
	}
	m.queryNodes.Store(&peers)
	return nil
}

// repairAbout describes this node again if its description has changed, or the database has lost it. The next heartbeat
// retries after an error.
func (m *Member) repairAbout(ctx context.Context, nodes []catalog.Description) {
	m.telling.Lock()
	defer m.telling.Unlock()
	if m.about == nil {
		return
	}
	m.about.AddressChecks = m.catalog.AnswersAddressChecks()
	about, err := json.Marshal(m.about)
	if err == nil && slices.ContainsFunc(nodes, func(d catalog.Description) bool { return d.Name == NamePrefix+m.name && d.About != string(about) }) {
		_ = m.tellLocked(ctx)
	}
}

// HoldNames renews the leases until ctx ends and then releases them. It returns an error if
// another node has taken one of them. The caller then stops accepting writes, and calls ReleaseNames.
// While the database is away nobody can take them.
func (m *Member) HoldNames(ctx context.Context) error {
	if err := m.awaitNames(ctx); err != nil {
		return err
	}
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return m.ReleaseNames(context.WithoutCancel(ctx))
		case <-tick.C:
		}
		for i, l := range m.leases {
			l, err := m.catalog.Renew(ctx, l, nameTerm)
			if errors.Is(err, catalog.ErrLost) {
				return m.lose(l, err)
			}
			m.leases[i] = l
			m.show(l)
		}
		_ = m.findOthers(ctx) // Who was there is good enough until it works again.
	}
}

// lose returns the error for a lease that another node has taken.
func (m *Member) lose(l catalog.Lease, err error) error {
	if l.Name == servingLease {
		return fmt.Errorf("another node has taken over this store: %w", err)
	}
	m.telling.Lock()
	defer m.telling.Unlock()
	m.retired = true // The description now belongs to the other process.
	return fmt.Errorf("another node has taken over this node's name: %w", err)
}

// awaitNames acquires this node's leases if Join could not.
func (m *Member) awaitNames(ctx context.Context) error {
	for len(m.leases) == 0 {
		if err := m.catalog.Await(ctx); err != nil {
			return err
		}
		err := m.TakeNames(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
		case !errors.Is(err, series.ErrOverload):
			return err
		default:
			if work.Sleep(ctx, time.Second) != nil {
				return nil
			}
		}
	}
	return nil
}

// ReleaseNames releases the leases. Without an answer they expire. Later calls do nothing.
func (m *Member) ReleaseNames(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	m.telling.Lock()
	defer m.telling.Unlock()
	if m.retired {
		return nil
	}
	m.retired = true
	if m.about != nil && m.about.Writable {
		m.about.Writable = false
		_ = m.tellLocked(ctx) // If this fails, deletes wait until the node is started or forgotten.
	}
	for _, l := range m.leases {
		_ = m.catalog.Release(ctx, l)
	}
	return nil
}

// Forget releases the name, compaction share and duties of the node with an ID, which will not come back.
func Forget(ctx context.Context, c Leases, id string) error {
	held, err := c.Leases(ctx, "")
	for _, l := range held {
		kind := l.Name[:strings.IndexByte(l.Name, '/')+1]
		if err == nil && l.Holder == id && slices.Contains([]string{NamePrefix, trafficPrefix, compactorPrefix, dutyPrefix}, kind) {
			err = c.Release(ctx, l)
		}
	}
	return err
}

// Owns reports whether compaction of a partition is this node's. Of all that compact one has
// the highest hash with the partition; if one comes or leaves, only its share moves.
func (m *Member) Owns(t series.Tenant, partition string) bool {
	others := m.others.Load()
	if others == nil { // It has not joined yet.
		return false
	}
	best, most := m.compactor, weight(m.compactor, t, partition)
	for _, name := range *others {
		if w := weight(name, t, partition); w > most || w == most && name < best {
			best, most = name, w
		}
	}
	return best == m.compactor
}

func weight(name string, t series.Tenant, partition string) uint64 {
	h := fnv.New64a()
	fmt.Fprintf(h, "%s\x00%s\x00%s", name, t, partition)
	w := h.Sum64() // The last bytes hardly reach the highest bits, which decide.
	w ^= w >> 33
	w *= 0xff51afd7ed558ccd
	return w ^ w>>33
}

// Leads reports whether this node does the compactor's cluster-wide work, such as garbage collection.
// Other work that is done once per cluster uses a Duty.
func (m *Member) Leads() bool {
	others := m.others.Load()
	if others == nil {
		return false
	}
	for _, name := range *others {
		if name < m.compactor {
			return false
		}
	}
	return m.compactor != ""
}

// About is what a node tells the others of itself.
type About struct {
	Roles   []string `json:"roles"`
	Version string   `json:"version"`
	URL     string   `json:"url,omitempty"` // Where its page is.
	// StoreFormat is the highest format version of the store that it supports. Releases up to 0.4.0 omit it.
	StoreFormat series.StoreFormat `json:"store_format,omitempty"`
	// AllowedFormat is the highest that its configuration allows, which is at most StoreFormat.
	AllowedFormat series.StoreFormat `json:"allowed_format,omitempty"`
	// Endpoint is set if the node listens on its cluster address without being a replica.
	Endpoint *QueryEndpoint `json:"endpoint,omitempty"`
	// QueryParts is set if the node accepts parts of split queries.
	QueryParts *QueryEndpoint `json:"query_parts,omitempty"`
	// QueryPool names the nodes with which it splits queries. It is empty for the default pool.
	QueryPool string `json:"query_pool,omitempty"`
	// AssignedShard is ring.Node.Assigned.
	AssignedShard *int `json:"assigned_shard,omitempty"`
	// AddressChecks is Catalog.AnswersAddressChecks, which Member keeps up to date. Releases up to 0.5.0 omit it.
	AddressChecks bool `json:"address_checks,omitempty"`
	// HasWAL is set if the node found segments of an unreplicated WAL when it started. Releases up to 0.8.0 omit it.
	HasWAL bool `json:"has_wal,omitempty"`
	// Stop is set by Member, and only for a replica.
	Stop StopState `json:"stop,omitempty"`
	catalog.WALState
	// Answered has the IDs of the requests from other nodes that this node has completed and that have not been
	// withdrawn yet. See Ask.
	Answered []string `json:"answered,omitempty"`
}

// Status describes a node in the response of /api/v1/status/nodes.
type Status struct {
	Name string `json:"name"`
	About
	Heartbeat time.Time `json:"heartbeat"` // The last one; they come every ten seconds.
	Up        bool      `json:"up"`        // Its name is still its own: it has not stopped, nor been silent for long.
	// Replica is set by who asks, of nodes that keep the same samples as that one: whether it
	// reaches them.
	Replica *bool `json:"replica,omitempty"`
	// Shard is set likewise, of nodes that keep samples of a cluster: see ring.Node.Shard.
	Shard *int `json:"shard,omitempty"`
	// New is set likewise, of nodes that do not count as replicas yet: see ring.Node.New.
	New bool `json:"new,omitempty"`
	// ClockAhead is set likewise: how far, in seconds, its clock is before that of who asks.
	ClockAhead *float64 `json:"clock_ahead_seconds,omitempty"`
}

// TellAbout publishes this node's description. If the node does not hold its name yet, HoldNames publishes it later.
// TellAbout must be called before HoldNames.
func (m *Member) TellAbout(ctx context.Context, a About) error {
	if m.isReplica {
		a.Stop = StopUnclean // Until RecordCleanStop.
	}
	m.telling.Lock()
	m.about = &a
	m.telling.Unlock()
	if len(m.leases) == 0 {
		return nil
	}
	return m.tell(ctx)
}

// UsedWithin returns the nodes that have used the catalog within the given duration, including this one, sorted by
// name. It leaves the cluster-specific fields of Status unset.
func (m *Member) UsedWithin(ctx context.Context, within time.Duration) ([]Status, error) {
	list, err := m.catalog.Descriptions(ctx, NamePrefix, within)
	if err != nil {
		return nil, err
	}
	now, all := time.Now(), make([]Status, len(list))
	for i, d := range list {
		all[i] = Status{Name: strings.TrimPrefix(d.Name, NamePrefix), Heartbeat: now.Add(d.Left - nameTerm).UTC(), Up: d.Left > 0}
		_ = json.Unmarshal([]byte(d.About), &all[i].About) // Another version may tell other things.
		all[i].Answered, all[i].Writable = nil, false      // Only deletes need these.
		all[i].HasWAL, all[i].Stop = false, StopUnknown
	}
	return all, nil
}
