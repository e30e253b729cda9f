package catalog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// Refresh brings the snapshot up to date with what others have committed. It waits for no
// commit. After an error the snapshot is what it was.
func (c *Catalog) Refresh(ctx context.Context) error {
	err := c.journal.Ready()
	if err == nil {
		err = c.refresh(ctx)
	}
	if err != nil {
		return fmt.Errorf("refresh catalog: %w", err)
	}
	return nil
}

func (c *Catalog) refresh(ctx context.Context) error {
	refreshed := c.journal.BeginRefresh()
	known := c.current.Load()
	var next, instead *Snapshot
	var watched watched
	err := c.journal.Verified(ctx, func(t *transaction, _ Position) error {
		st, err := journal.ReadState(ctx, t)
		if err != nil {
			return err
		}
		instead = nil
		next, err = catchUp(ctx, t, known, st)
		if known != nil && errors.Is(err, series.ErrCorrupt) {
			// Either rows are damaged, or the database is not where it was.
			instead = known
			next, err = catchUp(ctx, t, nil, st)
		}
		if err != nil {
			return err
		}
		watched, err = countWatched(ctx, t)
		return err
	})
	if err != nil {
		return err
	}
	if instead != nil && c.journal.Shared() {
		return c.journal.Reject(ctx, series.Errorf(ErrWrongHistory, "the catalog is stale: it does not continue from version %d, which this node has read. %s", known.Version(), owner.Remedies))
	}
	c.publish(next, instead)
	c.metrics.watch(watched)
	refreshed()
	return nil
}

// catchUp returns the snapshot at st, from one that may be older. If there is
// none, or the rows of removals that s has not seen were purged, it starts from
// nothing.
func catchUp(ctx context.Context, t *transaction, s *Snapshot, st journal.State) (*Snapshot, error) {
	ch := Change{Version: st.Version}
	collect := func(r *fileRow, err error) error {
		switch f := &r.File; {
		case err != nil:
			return err
		case r.DeletedAt == 0:
			ch.Add = append(ch.Add, f)
		case s.Has(f):
			ch.Remove = append(ch.Remove, f)
		}
		return nil
	}
	var err error
	switch {
	case s == nil:
		s = &Snapshot{}
		err = eachFile(ctx, t, collect, `WHERE deleted_at = 0`)
	case s.Version() == st.Version:
	case s.Version() > st.Version:
		return nil, series.Errorf(series.ErrCorrupt, "the database reverted from version %d to %d and has lost commits", s.Version(), st.Version)
	case s.Version() < st.Purged:
		s = &Snapshot{}
		err = eachFile(ctx, t, collect, `WHERE deleted_at = 0`)
	default:
		err = eachFile(ctx, t, collect, `WHERE changed > ?`, s.Version())
	}
	if err != nil {
		return nil, err
	}
	tables, err := readTablesState(ctx, t)
	if err != nil {
		return nil, err
	}
	if s.Version() < st.Version {
		if ch.Facts, err = tableEdits(ctx, t, s.Version()); err != nil {
			return nil, err
		}
		retention, err := journal.ReadBucketProperty(ctx, t, retentionStateProperty)
		if err != nil {
			return nil, err
		}
		ch.RetentionState = &retention
	}
	ch.Complete = tables.Complete
	if ch.Logs, err = clusterPositions(ctx, t); err != nil {
		return nil, err
	}
	if ch.Layout, err = readLayout(ctx, t, s, ch.Logs); err != nil {
		return nil, err
	}
	next, err := readTombstones(ctx, t, s.Apply(ch), s.Version())
	if err != nil {
		return nil, err
	}
	next, err = readFields(ctx, t, next, s.Version())
	if err != nil {
		return nil, err
	}
	return next, errors.Join(proof(next, st), tablesProof(next, tables))
}

// tablesProof is proof for the tables. A row that is missing would be a column
// that is silently not there.
func tablesProof(s *Snapshot, st TablesState) error {
	if s.TablesState() != st {
		return series.Errorf(series.ErrCorrupt, "catalog is corrupt: table count is %d with digest %08x, expected %d with digest %08x",
			s.TablesState().Rows, s.TablesState().Digest, st.Rows, st.Digest)
	}
	return nil
}

// proof is an error unless the snapshot is what the state says.
func proof(s *Snapshot, st journal.State) error {
	switch {
	case s.Version() != st.Version:
		return series.Errorf(series.ErrCorrupt, "catalog is corrupt: files have version %d, but the catalog state has version %d", s.Version(), st.Version)
	case int64(s.Len()) != st.Live:
		return series.Errorf(series.ErrCorrupt, "catalog is corrupt: live file count is %d, expected %d", int64(s.Len()), st.Live)
	case s.Digest() != st.Digest:
		return series.Errorf(series.ErrCorrupt, "catalog is corrupt: live files have digest %08x, expected %08x", s.Digest(), st.Digest)
	}
	return nil
}

// readTombstones returns s with the tombstones of the database. They are few, so
// they are read whole if they are not those of s. If they are not what their state
// says, the error wraps series.ErrCorrupt: one that is missing would be rows that
// come back. before is the version at which the tombstones in s were read.
func readTombstones(ctx context.Context, t *transaction, s *Snapshot, before int64) (*Snapshot, error) {
	anew := before <= 0
	st, err := readTombstonesState(ctx, t)
	if err != nil || st == s.TombstonesState() && !anew {
		return s, err
	}
	list := map[series.Tenant][]*Tombstone{}
	read := TombstonesState{Version: st.Version}
	collect := func(found *Tombstone, err error) error {
		list[found.Tenant] = append(list[found.Tenant], found)
		read.Live++
		read.Digest += found.Checksum()
		return err
	}
	if err := eachTombstone(ctx, t, collect, `WHERE done = 0 ORDER BY seq, id`); err != nil {
		return nil, err
	}
	if read != st {
		return nil, series.Errorf(series.ErrCorrupt, "catalog is corrupt: live tombstone count is %d with digest %08x, expected %d with digest %08x",
			read.Live, read.Digest, st.Live, st.Digest)
	}
	if anew {
		return s.WithTombstones(list, st), nil
	}
	missed, complete, err := missedTombstones(ctx, t, before, st)
	if err != nil {
		return nil, err
	}
	if !complete {
		return s.WithTombstones(list, st), nil
	}
	return s.UpdateTombstones(list, st, missed), nil
}

// Current returns when the snapshot has every commit, of any node, that had ended
// when it was called. Calls that come while others are being answered share one small
// question to the database. Where no other process can commit it costs nothing.
//
// Errors: if the database does not answer for a while, what the snapshot lacks is not
// known, and the error wraps series.ErrOverload.
func (c *Catalog) Current(ctx context.Context) error {
	if err := c.journal.Rejected(); err != nil {
		return err
	}
	if err := c.journal.Ready(); err != nil {
		return err
	}
	switch {
	case c.journal.Shared():
		return c.awaitCheck(ctx, c.askVersion)
	case c.journal.Outdated():
		return c.awaitCheck(ctx, c.refreshBriefly)
	}
	return nil
}

// awaitCheck waits for a check that starts after the call. If the check's deadline or the caller's ends the wait, the error
// names the catalog, but only the former is an outage.
func (c *Catalog) awaitCheck(ctx context.Context, check func() error) error {
	if err := ctx.Err(); err != nil { // The caller has spent its time on something else.
		return err
	}
	if err := c.journal.KnownOutage(ctx); err != nil {
		return err
	}
	err := c.rounds.Ask(ctx, check)
	if err != nil && ctx.Err() != nil {
		return status.WaitEnded(ctx, "the catalog database")
	}
	if errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, series.ErrOverload) {
		return series.Errorf(series.ErrOverload, "timed out waiting for the catalog database: %w", err)
	}
	return err
}

func (c *Catalog) refreshBriefly() error {
	ctx, cancel := context.WithTimeout(context.Background(), askTime)
	defer cancel()
	return c.Refresh(ctx)
}

// state is the catalog in a few numbers.
type state struct {
	version int64    // Of the last commit.
	digest  uint32   // Of the files that are live after it.
	holders []Holder // See Catalog.Holders.

	fingerprint string // See db.DB.Fingerprint.
	slotsDigest string // Identifies the replica slots among the holders. See slotSummary.

	logPosition   string // A LogPosition as JSON, or "". Only a proof decodes it.
	accessVersion int64  // See Access.Version.
}

// readVersion is one statement, and one round trip: what it says of nodes is as old as the version. Queries need the
// leases too, because they fail while a node has unflushed samples that they cannot read. The text is constant, so that the
// PostgreSQL driver prepares it once per connection. Replica slots are sent only if they have changed: see slots.go.
func (c *Catalog) readVersion(ctx context.Context) (s state, err error) {
	known := cmp.Or(c.proofs.confirmed.Load(), &state{})
	fingerprint, _ := c.journal.Expressions()
	query := `SELECT ` + fingerprint + `, version, digest, slots_digest, coalesce(name, ''), coalesce(holder, ''), coalesce(about, ''), coalesce(expires_at > now_ms, false),
				CASE WHEN name LIKE '` + NodeLeasePrefix + `%' THEN
					coalesce((SELECT value FROM bucket WHERE bucket.name = '` + WALInUseProperties + `' || holder), '') <> '' ELSE false END,
				coalesce((SELECT value FROM bucket WHERE bucket.name = '` + journal.PositionProperty + `'), ''),
				coalesce((SELECT access_state.version FROM access_state WHERE access_state.id = 1), 0)
			FROM catalog_state CROSS JOIN ` + c.slotSummary() + ` LEFT JOIN leases ON ` + journal.AwaitedNodes + `
				OR (` + journal.ReplicaLeases + ` AND slots_digest <> ? OR name LIKE '` + QuestionLeasePrefix + `%') AND expires_at > now_ms
			WHERE id = 1`
	err = c.journal.SelectUnchecked(ctx, query, func(found *sql.Rows) error {
		s = state{}
		for found.Next() {
			var h Holder
			if err := found.Scan(&s.fingerprint, &s.version, &s.digest, &s.slotsDigest, &h.Lease, &h.ID, &h.About, &h.Up, &h.WALInUse, &s.logPosition, &s.accessVersion); err != nil {
				return err
			}
			if h.Lease != "" {
				s.holders = append(s.holders, h)
			}
		}
		return nil
	}, known.slotsDigest)
	for _, h := range known.holders {
		if h.isSlot() && s.slotsDigest == known.slotsDigest {
			s.holders = append(s.holders, h)
		}
	}
	slices.SortFunc(s.holders, func(a, b Holder) int { return cmp.Compare(a.Lease, b.Lease) })
	return s, err
}

// askTime bounds how long a question to the database takes. A query waits for at most two: for
// that under way, and for its own.
const askTime = 2 * time.Second

// askVersion makes one version check, and records whether the database is available.
func (c *Catalog) askVersion() error {
	ctx, cancel := context.WithTimeout(context.Background(), askTime)
	defer cancel()
	c.metrics.versionChecks.Inc()
	err := c.checkVersion(ctx)
	if errors.Is(err, errSlowRefresh) { // The database has just returned its version. If the refresh fails, a later check reports that.
		c.journal.Answered(nil)
		return err
	}
	err = journal.AsOutage(err)
	c.journal.Answered(err)
	return err
}

func (c *Catalog) checkVersion(ctx context.Context) error {
	now, err := c.readVersion(ctx)
	if err == nil && c.Logged() && !c.journal.Readable(now.fingerprint) { // A failover may have lost commits that this node has not seen.
		err = c.journal.Reconcile(ctx)
		if err == nil || c.journal.Readable(now.fingerprint) {
			now, err = c.readVersion(ctx)
		}
	}
	if db.IsMissingTable(err) && c.Logged() {
		err = journal.LogUnavailable(journal.ErrBehind)
	}
	if err != nil {
		return fmt.Errorf("read catalog version: %w", err)
	}
	if err := c.awaitSnapshot(ctx, &now); err != nil {
		return err
	}
	c.refreshes.failure.Store(nil)
	c.setHolders(now.holders) // Last: who reads Holders before Snapshot misses no sample in both.
	c.proofs.confirm(now)
	return nil
}

// refreshTime bounds a refresh that a version check has started.
const refreshTime = 30 * time.Second

var errSlowRefresh = series.Errorf(series.ErrOverload, "timed out waiting for the latest commits from the catalog database: %w", context.DeadlineExceeded)

// backgroundRefresh lets one refresh at a time outlast the version check that started it. A refresh has many statements, so on
// a slow database it would otherwise be cancelled by every check. Later checks start their own refresh instead of waiting
// for that one, because its connection may be dead.
type backgroundRefresh struct {
	running atomic.Bool
	// failure is the error of a refresh that failed after its check had ended, until one succeeds. Reads are retried for
	// longer than a check lasts, so a refresh that always fails would otherwise look like a slow one.
	failure atomic.Pointer[error]
	ctx     context.Context // Ends when the catalog is closed.
	stop    context.CancelFunc
}

// adopt lets a refresh continue after its check has ended, or cancels it if another one already does.
func (b *backgroundRefresh) adopt(result <-chan error, cancel context.CancelFunc) {
	if !b.running.CompareAndSwap(false, true) {
		cancel()
		return
	}
	go func() {
		defer b.running.Store(false)
		if err := <-result; err != nil {
			b.failure.Store(&err)
		} else {
			b.failure.Store(nil)
		}
	}()
}

// awaitSnapshot returns nil when the snapshot is at least as new as a state of the database.
func (c *Catalog) awaitSnapshot(ctx context.Context, target *state) error {
	if c.snapshotIs(target) {
		return nil
	}
	refreshing, cancel := context.WithTimeout(c.refreshes.ctx, refreshTime)
	result := make(chan error, 1)
	go func() {
		defer cancel()
		result <- c.Refresh(refreshing)
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		c.refreshes.adopt(result, cancel)
	}
	if c.snapshotIs(target) { // An earlier refresh has reached it.
		return nil
	}
	if err := c.refreshes.failure.Load(); err != nil {
		return *err
	}
	return errSlowRefresh
}

// snapshotIs reports whether the snapshot has exactly the files of a state of the database.
func (c *Catalog) snapshotIs(want *state) bool {
	s := c.current.Load()
	return s != nil && s.Version() == want.version && s.Digest() == want.digest && !c.journal.Outdated()
}

func (c *Catalog) setHolders(holders []Holder) {
	c.holdersMu.Lock()
	defer c.holdersMu.Unlock()
	if c.changed != nil && !slices.Equal(c.holders, holders) {
		close(c.changed)
		c.changed = nil
	}
	c.holders = holders
}

// Holders returns the leases that concern other nodes, as the last Current found them: of nodes that may
// have samples which are in no file (those that say so of themselves, and those with a place in a
// cluster), and of questions to such nodes. What such a node had and has no more is in a Snapshot
// taken after the call. There are none where no other process can commit.
func (c *Catalog) Holders() []Holder {
	c.holdersMu.Lock()
	defer c.holdersMu.Unlock()
	return c.holders
}

// Changed returns a channel that is closed when Holders changes.
func (c *Catalog) Changed() <-chan struct{} {
	c.holdersMu.Lock()
	defer c.holdersMu.Unlock()
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	return c.changed
}

const (
	// pollInterval is the safety net below announcements.
	pollInterval = 5 * time.Second
	listenPause  = time.Second
)

// Follow keeps the snapshot up to date with the commits of other nodes until ctx ends:
// at once while the database announces them, and every few seconds in any case. While
// the database is away the snapshot stays as it is; Current says so to who asks.
// It returns an error that wraps ErrWrongHistory if the node must stop.
func (c *Catalog) Follow(ctx context.Context, log *slog.Logger) error {
	if err := c.Await(ctx); err != nil {
		return err
	}
	news := make(chan int64, 1)
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	if c.journal.CanListen() {
		var listening sync.WaitGroup
		ctx, stop := context.WithCancel(ctx)
		listening.Go(func() { c.listen(ctx, news) })
		defer listening.Wait()
		defer stop()
	} else {
		tick.Stop()
	}
	outage := work.Retry{What: "using the catalog database", First: pollInterval, Most: pollInterval, Log: log}
	for {
		var err error
		select {
		case <-ctx.Done():
			return nil
		case rows := <-c.refusals:
			log.Error("the catalog database rejected some rows because of their content; the samples are stored, but the SQL tables or HELP metadata for these metrics may be missing",
				"rows", len(rows), "first", rows[0])
		case <-tick.C:
			if err = c.Current(ctx); err == nil { // Neither a stale mark nor every lost commit changes the version.
				err = c.journal.Verified(ctx, func(*transaction, Position) error { return nil })
			}
			if cause := c.journal.OutageCause(); cause == nil {
				outage.Succeeded()
			} else if ctx.Err() == nil { // Clients may see only a redacted error, and none at all while proofs succeed.
				outage.Failed(cause)
			}
		case <-news: // Versions are asked for, not taken from it: it may have dropped one.
			err = c.Current(ctx)
		}
		if errors.Is(err, ErrWrongHistory) {
			return err
		}
		if err != nil && ctx.Err() == nil {
			c.metrics.followErrors.Inc()
		}
	}
}

// listen puts at most one piece of news into the channel: that there is some.
func (c *Catalog) listen(ctx context.Context, news chan<- int64) {
	for ctx.Err() == nil {
		err := c.journal.Listen(ctx, func(version int64) {
			if version > 0 && version <= c.Snapshot().Version() {
				return // Our own, mostly.
			}
			select {
			case news <- version:
			default:
			}
		})
		if err != nil && ctx.Err() == nil {
			c.metrics.followErrors.Inc()
		}
		_ = work.Sleep(ctx, listenPause) // The loop checks the context.
	}
}
