package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/compactor"
	"herringbone/internal/envelope"
	"herringbone/internal/human"
	"herringbone/promql"
	"herringbone/sql"
	"herringbone/sql/httpapi"
	"herringbone/sql/worker"
	"herringbone/storage"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// mostLevel0Files is how many unmerged files a partition may have before flushes wait for
// compaction.
const mostLevel0Files = 48

// storageOptions returns the options of the store. Its memory is a share of the process's.
func (n *node) storageOptions(c config.Config) (storage.Options, error) {
	limit, err := Memory()
	if err != nil {
		return storage.Options{}, err
	}
	settings := n.tenantSettings()
	o := c.WithTenants(settings).StorageOptions(n.options.DataDir, limit)
	o.Iceberg = config.IcebergTenants(settings)
	if o.MaxLogBytes == 0 {
		o.MaxLogBytes, err = defaultWALLimit(n.options.DataDir)
		_, disk, diskErr := n.diskSpace()
		o.MaxLogBytes, err = c.Storage.CapWAL(o.MaxLogBytes, disk), errors.Join(err, diskErr)
	}
	return o, err
}

// open opens and replays the store, and then opens the services.
func (n *node) open(ctx context.Context) error {
	if err := n.awaitStore(ctx); err != nil {
		return err
	}
	dir, err := datadir.Open(ctx, n.cfg, n.options.DataDir, datadir.Serve, n.descriptors, n.registry, n.log)
	if err != nil {
		return err
	}
	n.dir = dir
	if !dir.Objects.Remote {
		registerNoStore(n.registry)
	}
	known := readiness(dir.Catalog)
	n.life.catalog.Store(&known)
	n.life.dir.Store(dir)
	if err := n.checkOwner(ctx); err != nil {
		return err
	}
	if err := n.openAccess(ctx); err != nil {
		return err
	}
	s, err := n.openStorage(ctx)
	if err != nil {
		return err
	}
	countsUsage := func() bool { return false } // Counting all tenants' series would compete with a pool's queries.
	if n.cfg.Cluster.QueryPool == "" {
		countsUsage = n.ring.Duty("usage").Held
	}
	n.store, n.usage = s, s.Usage(&n.meter, countsUsage)
	n.usage.Registered, n.usage.ConfirmDeletions, n.meter.Exists = n.auth.Registered, n.auth.ConfirmDeletionsInDatabase, n.usage.Exists
	progress := s.Progress
	n.life.progress.Store(&progress)
	n.life.enter(phaseReplaying)
	if err := n.replay(ctx); err != nil {
		return err
	}
	isEmpty := n.storeIsEmpty() // Before other replicas can send samples.
	n.restoreActiveSeries(ctx)
	n.registry.MustRegister(n.limits.TeamMetrics(s.KnownTenants))
	if err := n.openPipeline(ctx, n.ring.Serve(s)); err != nil {
		return err
	}
	n.checkRecoveredSamples()
	if n.cfg.SelfMonitoring.Enabled && n.cfg.Roles.Has(config.Ingest) {
		n.self = n.newSelfMonitor()
	}
	if err := n.openServices(); err != nil {
		return err
	}
	if isEmpty {
		n.acceptFirstRetention(ctx)
	}
	_ = n.dir.Reserve.Restore() // Last, because it may take all free space. It logs a failure, and each write tries again.
	return nil
}

// SeriesCapacity estimates the capacity of a node in this process, after TuneRuntime.
func SeriesCapacity(c config.Config) (config.Capacity, error) {
	limit, err := Memory()
	if err != nil {
		return config.Capacity{}, err
	}
	return c.Capacity(limit)
}

// openStorage opens the store, after the ring and the limits that its options refer to. It does not replay the WAL.
func (n *node) openStorage(ctx context.Context) (*storage.Store, error) {
	o, err := n.storageOptions(n.cfg)
	if err != nil {
		return nil, err
	}
	if n.queryMemory, err = queryMemory(n.cfg, n.registry); err != nil {
		return nil, err
	}
	o.Node, o.Reserve, o.QueryMemory = n.dir.Node, n.dir.Reserve, n.queryMemory
	capacity, err := SeriesCapacity(n.cfg)
	if err != nil {
		return nil, err
	}
	n.log.Info("memory budgets", "storage", human.Bytes(o.MemoryBytes), "index_cache", human.Bytes(o.IndexCacheBytes), "page_cache", human.Bytes(o.PageCacheBytes),
		"series_capacity", capacity.Series, "limited_by", capacity.LimitedBy, "max_wal_size", human.Bytes(o.MaxLogBytes))
	if o.MaxOpenFiles = n.descriptors.Reads; n.dir.Objects.Remote {
		o.MaxOpenFiles = 0
	}
	if n.cfg.Compaction.Enabled {
		o.MaxLevel0Files = max(mostLevel0Files, 4*n.cfg.Compaction.Level0Files)
		o.Behind = func() {
			if n.compactor != nil { // Not while the log is replayed.
				n.compactor.Poke()
			}
		}
	}
	if err := n.openRing(ctx, o.Limits); err != nil {
		return nil, err
	}
	if !n.dir.Catalog.Shared() {
		if _, err := n.raiseFormat(ctx, n.cfg.Storage.Format(), 0); err != nil { // A full disk must not keep the node from starting.
			n.log.Warn("could not raise the format version of the store", "err", err)
		}
	}
	_ = n.dir.RecordPosition(ctx) // Before the first write. GuardCatalog retries, and reports errors.
	n.ring.Connect(&o)
	n.openLimits(&o)
	s, err := storage.Open(ctx, n.dir.FS, n.dir.Objects.Bucket, n.raisingCatalog(), o, n.registry, n.log)
	if err != nil {
		return nil, fmt.Errorf("open store: %w", err)
	}
	return s, nil
}

// openLimits makes what keeps tenants within their limits. The node's own metrics do not pass it.
func (n *node) openLimits(o *storage.Options) {
	n.tenantLimits.Store(n.limitsOf(n.cfg))
	n.limits = limits.New(limits.Options{
		Of:     func(t series.Tenant) *limits.Limits { return n.tenantLimits.Load().of(t) },
		Shards: n.ring.Shards, Stored: func(t series.Tenant) int64 { return n.store.StoredBytes(t) },
		Series: func(t series.Tenant) int { return n.store.KnownSeriesIn(t) },
		Teams: func(t series.Tenant, label string) iter.Seq2[string, int] {
			return n.store.ActiveSeriesByTeam(t, label)
		},
		Meter: &n.meter, MeasureCPU: n.auth.Mode() != access.Off,
		Registerer: n.registry, Logger: n.log,
	})
	n.dir.Catalog.LimitMetadata(func(t series.Tenant) int64 { return n.tenantLimits.Load().of(t).StoredBytes })
	o.MayAdd = func(t series.Tenant, ls labels.Labels, from series.Origin, has head.Counts) error {
		return n.limits.CheckNewSeries(t, ls, from, has)
	}
}

// replay waits for the catalog where nothing can be done without: a node without a log
// takes no writes, or does not know where its log begins.
func (n *node) replay(ctx context.Context) error {
	err := n.replayWAL(ctx)
	settled := n.dir.Catalog.Known() && !n.dir.Catalog.Provisional()
	if !errors.Is(err, catalog.ErrUnavailable) || settled {
		return err
	}
	n.log.Warn("waiting for the catalog", "err", err)
	if err := n.dir.Catalog.AwaitLog(ctx); err != nil || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	return n.replayWAL(ctx)
}

// compact runs the compactor, once it is known which files there are, and how long tenants keep theirs.
func (n *node) compact(ctx context.Context, r *reloader) error {
	if err := n.dir.Catalog.AwaitLog(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	if n.accessVersion < 0 {
		if err := n.auth.Await(ctx); err != nil || ctx.Err() != nil {
			return err
		}
		r.tenantsChanged()
	}
	n.publishRetention(ctx)
	if n.compactor == nil {
		return nil
	}
	return n.compactor.Run(ctx)
}

// openCompactor makes the compactor; nil if it is off.
func (n *node) openCompactor() (*compactor.Compactor, error) {
	if !n.cfg.Roles.Has(config.Compact) {
		return nil, nil
	}
	if !n.cfg.Compaction.Enabled {
		n.log.Warn("compaction, retention and garbage collection are disabled because compaction.enabled is false; waiting retention changes and size cutoffs stay as they are until a node runs retention")
		return nil, nil
	}
	o, err := n.compactorOptions(n.cfg)
	if err != nil {
		return nil, err
	}
	o.Catalog, o.Bucket, o.Stored, o.Registerer, o.Log, o.Node = n.raisingCatalog(), n.dir.Objects.Background, n.dir.Objects.Stored, n.registry, n.log, n.dir.Node
	o.MayDelete, o.CleanNow = n.dir.Catalog.ConfirmLog, n.limits.AtStorageLimit
	o.LastErasure, o.BeforeExpire = n.auth.LastDeletion, n.beforeExpire
	o.Owns, o.Leads, o.Leased = n.ring.Owns, n.ring.Leads, n.ring.Leased
	o.WALBytes, o.Previous, o.Flush = n.walBytes, n.previousRetention(), n.store.FlushAll
	o.HasUnflushed = n.store.HasUnflushed
	if n.admission != nil {
		o.AfterAccepting = n.admission.Refresh
	}
	if !n.dir.Objects.Remote {
		o.DiskSpace = n.diskSpace
	}
	k, err := compactor.New(o)
	if err != nil {
		return nil, fmt.Errorf("open compactor: %w", err)
	}
	return k, nil
}

// openSQL returns the handler of SQL and the function that runs its child processes. The
// latter is nil if SQL is off or this kernel cannot confine them.
func (n *node) openSQL() (http.Handler, func(context.Context) error, error) {
	switch {
	case !n.cfg.Roles.Has(config.Query):
		return refuse(errNoQueries), nil, nil
	case !n.cfg.SQL.Enabled:
		return refuse(errSQLOff), nil, nil
	}
	if err := worker.Supported(); err != nil && !n.options.SQLWithoutLandlock {
		n.log.Warn("SQL is disabled: this kernel cannot sandbox SQL worker processes; set --sql.allow-without-landlock to run them without a sandbox", "err", err)
		return refuse(fmt.Errorf("SQL is disabled: this kernel cannot sandbox SQL worker processes (see --sql.allow-without-landlock): %w", err)), nil, nil
	} else if err != nil {
		n.log.Warn("SQL worker processes are running without a sandbox because --sql.allow-without-landlock is set", "err", err)
	}
	memory, err := processLimit(n.cfg)
	if err != nil {
		return nil, nil, fmt.Errorf("open SQL: %w", err)
	}
	pool, err := worker.NewPool(sqlWorkers(n.cfg, memory, n.dir.Objects.SQLDir, n.options.SQLWithoutLandlock), n.registry, n.log)
	if err != nil {
		return nil, nil, fmt.Errorf("open SQL: %w", err)
	}
	o := n.cfg.SQL.Options()
	o.Store, o.Pool, o.Registerer, o.Memory = n.store, pool, prometheus.Registerer(n.registry), n.queryMemory
	o.Tracker, o.Names, o.Gate, o.Usage = n.tracker, n.askedFor, n.limits, n.usageOf
	o.Delete, o.PromQL, o.Series, o.Filter = n.store.Delete, n.eachPoint, n.eachSeries, access.Filter
	o.CheckDelete, o.Views = n.store.CheckDelete, n.viewsOf
	o.MayDelete = func(ctx context.Context, zone string) error {
		if !n.routes.adminEnabled(ctx) {
			return errors.New("DELETE is disabled: start the node with --web.enable-admin-api")
		}
		if err := access.CheckPermission(ctx, access.Delete); err != nil {
			return err
		}
		var statement string
		if running := queries.Of(ctx); running != nil {
			statement = running.Text
		}
		n.auth.LogChange(ctx, "SQL DELETE", statement, "time_zone", cmp.Or(zone, "UTC"))
		return nil
	}
	o.WALDir, _ = n.store.Log()
	o.Path, o.Drop = n.dir.Objects.Path, n.dir.Objects.Drop
	if n.dir.Objects.Remote {
		o.Cache = n.dir.Objects.Cache
	}
	e, err := sql.NewEngine(o)
	if err != nil {
		return nil, nil, fmt.Errorf("open SQL: %w", err)
	}
	n.sql = e
	h, err := httpapi.New(httpapi.Options{Engine: e, Tenant: access.TenantID, NarrowFilter: promql.NarrowFilter, Logger: n.log})
	if err != nil {
		return nil, nil, fmt.Errorf("open SQL: %w", err)
	}
	return h, pool.Run, nil
}

// lacks is the error of calls that need a role that this node does not have.
func lacks(what string, role config.Role) error {
	return fmt.Errorf("this node does not %s because it does not have the %s role (set by --roles or the roles key)", what, role)
}

// refuseWrites answers every write with 503, which senders repeat: what they send is not
// lost while they are pointed to another node.
func refuseWrites(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, errNoWrites.Error(), http.StatusServiceUnavailable)
}

var (
	errNoQueries = lacks("serve queries", config.Query)
	errNoWrites  = lacks("accept writes", config.Ingest)
)

// onlyStatus refuses queries if the node lacks their role. What the page shows of the
// node and the calls of the admin API are answered.
func (n *node) onlyStatus(next http.Handler) http.Handler {
	if n.cfg.Roles.Has(config.Query) {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/api/v1/status/") || strings.HasPrefix(r.URL.Path, "/api/v1/admin/") {
			next.ServeHTTP(w, r)
			return
		}
		refuse(errNoQueries).ServeHTTP(w, r)
	})
}

// refuse answers every request with 503 and an error, in the format of Prometheus' API.
func refuse(why error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		envelope.Write(w, http.StatusServiceUnavailable, envelope.Failure("unavailable", why.Error()).Sorted())
	})
}

var errSQLOff = errors.New("SQL is disabled: sql.enabled is false in the configuration")

// serveNodes lists the nodes that share this one's catalog; none if it has its own.
func (n *node) serveNodes(w http.ResponseWriter, r *http.Request) {
	nodes, err := n.ring.Statuses(r.Context())
	if err != nil {
		refuse(err).ServeHTTP(w, r)
		return
	}
	envelope.Write(w, http.StatusOK, envelope.Success(nodes).Sorted())
}

// ownerCheckTimeout limits how long startup waits for the bucket ownership check. The node accepts writes even
// if the object store is unavailable.
const ownerCheckTimeout = 5 * time.Second

// checkOwner is an error if the bucket is another catalog's, or shows that a catalog without a log is stale. If that is not known yet,
// ownBucket will find out.
func (n *node) checkOwner(ctx context.Context) error {
	if !n.dir.Catalog.Known() {
		n.log.Warn("queries and flushes are waiting for the catalog", "err", n.dir.Catalog.Away())
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, ownerCheckTimeout)
	defer cancel()
	err := n.dir.Owner.Check(ctx)
	if c := n.dir.Catalog; err == nil && c.Known() && !c.Logged() {
		if err = n.dir.Owner.CheckNewest(ctx); errors.Is(err, owner.ErrNewerCopy) {
			if logged, _ := c.SyncLog(ctx); !logged { // Otherwise another node has just started the log.
				return err
			}
			return nil
		}
	}
	if owner.IsOwnershipError(err) {
		return err
	}
	if err != nil {
		n.log.Warn("could not verify yet that the bucket belongs to this catalog", "err", err)
	}
	return nil
}

// ownBucket keeps the bucket for the catalog, and its log there.
func (n *node) ownBucket(ctx context.Context) error {
	// A query-only node may have read-only access to the bucket.
	duty, writes := n.ring.Duty("catalog-copy"), n.life.writes || n.compactor != nil
	leads := func() bool { return writes && duty.Held() }
	if err := n.dir.Catalog.Await(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.dir.Catalog.RunLog(ctx, leads) })
	g.Go(func() error { return n.dir.Owner.AwaitCheck(ctx) })
	return g.Wait()
}
