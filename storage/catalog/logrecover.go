package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// This file reconciles a database with the log. It follows the state table in LOG.md.

const (
	// A node that waits for another one checks several times per LogOptions.Interval, for three intervals.
	pollsPerInterval = 8
	challengePolls   = 3 * pollsPerInterval
	// replayBatch is how many entries are downloaded at once, and applied in one transaction.
	replayBatch = 16
)

// reconcilingKey marks the context of reconcile, which must not be entered twice.
type reconcilingKey struct{}

// errAgain means that the state has changed, and must be read again.
var errAgain = errors.New("the catalog has changed")

// reconcile returns nil when the database is current, or the store has no log yet. The error wraps ErrWrongHistory if the
// process must stop, and otherwise ErrUnavailable.
func (l *bucketLog) reconcile(ctx context.Context) error {
	select {
	case l.reconciling <- struct{}{}:
		defer func() { <-l.reconciling }()
	case <-ctx.Done():
		return logUnavailable(fmt.Errorf("wait for the database to catch up with the catalog log: %w", ctx.Err()))
	}
	ctx = context.WithValue(ctx, reconcilingKey{}, true)
	for r := (reconciler{bucketLog: l}); ; {
		if err := l.c.rejected.Load(); err != nil {
			return *err
		}
		err := r.step(ctx)
		if err == nil {
			return nil
		}
		if errors.Is(err, errAgain) || errors.Is(err, errSuperseded) || errors.Is(err, errBehind) {
			continue
		}
		if errors.Is(err, ErrWrongHistory) { // Another node may have recovered the database in the meantime.
			refusal := err
			if err = r.unchanged(ctx); errors.Is(err, errAgain) {
				continue
			} else if err == nil {
				return l.c.reject(ctx, refusal)
			}
		}
		if !r.read {
			return err
		}
		return logUnavailable(fmt.Errorf("catch up with the catalog log in %s: %w", l.Place, err))
	}
}

type reconciler struct {
	*bucketLog
	db        logState
	read      bool // The database has responded.
	view      logView
	answers   int           // To its challenges.
	permitted int64         // The end of the log when permission was granted.
	invited   bool          // By migrate-storage.
	reloaded  bool          // It has undone a tentative move.
	claimed   []LogPosition // The parents of the epoch that ClaimLog starts.
}

func (r *reconciler) unchanged(ctx context.Context) error {
	now, err := r.state(ctx)
	if err == nil && !now.same(r.db) {
		return errAgain
	}
	return err
}

// thenAgain is the result of a step that has changed the state.
func thenAgain(err error) error {
	if err == nil {
		return errAgain
	}
	return err
}

// step reads the database before and after the bucket, because other nodes keep committing.
func (r *reconciler) step(ctx context.Context) error {
	floor := r.c.db.floor.Load()
	before, err := r.state(ctx)
	if err != nil {
		return err
	}
	r.db, r.read = before, true
	if r.view, err = r.objects.viewFor(ctx, r.c.db, before.Position); err != nil {
		return err
	}
	if r.db, err = r.state(ctx); err != nil {
		return err
	}
	s, v := r.db, r.view
	advanced := before.Log.before(s.Log) && v.intact() && s.Log.Instance == v.head.Instance && s.Log.Seq > v.last
	usable := s.owned() || r.ReadOnly && s.Log.Fingerprint != ""
	switch e := s.staged; {
	case e != nil && v.intact() && e.ID == v.head.ID:
		if err := r.applyStaged(ctx, e); err != nil || !s.owned() || e.Instance != r.instance() || !v.covers(e.LogPosition) {
			return thenAgain(err)
		}
		return nil
	case e != nil && e.Seq > v.last && e.Seq >= v.trimmed && e.Fingerprint == s.fingerprint && (e.startsEpoch() && e.Bucket == r.Address || e.Instance != s.Log.Instance && v.endsAt(s.Log)):
		return thenAgain(r.finish(ctx, e))
	case usable && (advanced || v.endsAt(s.Log) && v.intact() && !s.lacks(floor) && !r.checkpointAhead()):
		return r.join(ctx)
	case !s.same(before):
		return errAgain
	case v.last == 0:
		return r.startLog(ctx, floor)
	}
	return r.recover(ctx, floor)
}

// checkpointAhead reports whether a checkpoint of the database's epoch is later than the database.
func (r *reconciler) checkpointAhead() bool {
	return slices.ContainsFunc(r.view.checkpoints, func(c checkpoint) bool { return c.epoch == r.db.Log.Epoch && c.seq > r.db.Log.Seq })
}

// join makes this process a member of the instance whose database is current.
func (r *reconciler) join(ctx context.Context) error {
	s := r.db
	r.observe(s.Position)
	r.c.db.SetSchema(s.schema)
	r.joined.Store(&LogPosition{Instance: s.Log.Instance, Fingerprint: s.fingerprint})
	if !r.view.covers(s.Log) && !r.ReadOnly {
		return r.writeCheckpoint(ctx, nil)
	}
	return nil
}

func (r *reconciler) owner() *owner.Owner {
	return owner.New(owner.Options{Catalog: r.c, Bucket: r.Bucket, Place: r.Place, Self: r.Self, Alone: r.Alone, Log: r.Logger})
}

func (r *reconciler) stale() error {
	return series.Errorf(ErrWrongHistory, "the catalog is stale, and %s has no log entries to catch up from. %s", r.Place, owner.Remedies)
}

// startLog handles a bucket without a log.
func (r *reconciler) startLog(ctx context.Context, floor *Position) error {
	s := r.db
	if s.Store == "" && r.instance() == "" { // A new store, unless the bucket's owner objects.
		floor = nil
		r.c.db.floor.Store(nil)
	}
	if r.inOtherBucket() {
		if err := r.checkMove(ctx); err != nil {
			return err
		}
	}
	switch {
	case s.lacks(floor) || r.checkpointAhead() || s.Log.Seq > 0 && s.Log.Fingerprint == "":
		return r.stale()
	case s.schema < schemaOf(logFormat) || r.ReadOnly && s.Log.Seq == 0:
		return nil
	case r.ReadOnly:
		return errNeedsWriter
	}
	own := r.owner()
	err := own.Check(ctx)
	if err == nil && s.Log.Seq == 0 {
		err = r.checkNotEmpty(ctx)
	}
	if err == nil && !r.view.covers(s.Log) && !r.interrupted() {
		err = own.CheckNewest(ctx)
	}
	if errors.Is(err, owner.ErrNewerCopy) { // It may be the checkpoint of a node that is starting the log.
		if now, err := r.objects.index(ctx); err != nil || now.highest > r.view.highest {
			return thenAgain(err)
		}
	}
	if owner.IsOwnershipError(err) || errors.Is(err, owner.ErrNewerCopy) {
		return series.Errorf(ErrWrongHistory, "%w", err)
	}
	if err == nil {
		err = r.c.verified(ctx, r.c.db.Read, func(*transaction, Position) error { return nil })
	}
	if err != nil {
		return err
	}
	return thenAgain(r.takeOver(ctx, true))
}

// interrupted reports whether the last checkpoint is from this database's attempt to start an epoch.
func (r *reconciler) interrupted() bool {
	e, all := r.db.staged, r.view.checkpoints
	return e != nil && e.startsEpoch() && len(all) > 0 && all[len(all)-1].epoch <= e.Epoch && all[len(all)-1].seq <= e.Seq
}

// recover handles a database that is not current.
func (r *reconciler) recover(ctx context.Context, floor *Position) error {
	s, v := r.db, r.view
	if err := r.c.db.CheckRestore(ctx); err != nil {
		return err
	}
	if err := r.checkStore(ctx); err != nil {
		return err
	}
	if r.inOtherBucket() {
		return r.moveBack(ctx, floor)
	}
	if r.Confirmed && s.Store == "" && floor != nil && v.head != nil && !floor.Log.sameLog(v.head.LogPosition) {
		if last := floor.Log.settled().Bucket; floor.Store == v.head.Store && last != r.Address && floor.Log.includes(v.head.LogPosition) && !v.head.includes(floor.Log) {
			return series.Errorf(ErrWrongBucket, "the store has moved from %s to %s: check --config.file and bucket.url. "+
				"If that bucket is lost, run \"herringbone catalog rebuild --salvage\"", r.Place, last)
		}
		r.c.db.floor.Store(nil) // The administrator has chosen this log.
	}
	otherLog := s.Log.Seq > 0 && v.head != nil && !s.Log.sameLog(v.head.LogPosition)
	ahead := s.Log.Seq > v.last && !otherLog && (v.head == nil || s.Log.Epoch == v.head.Epoch)
	behind := !ahead && !v.endsAt(s.Log) || r.checkpointAhead()
	if behind && v.head != nil {
		r.observe(Position{Store: v.head.Store, Epoch: s.Epoch, Log: v.head.LogPosition})
	}
	if !behind && s.lacks(floor) {
		return r.stale()
	}
	if behind || !s.owned() || r.ReadOnly {
		if err := r.getPermission(ctx, behind); err != nil {
			return err
		}
	}
	if behind && otherLog && s.Log.Tentative && !r.reloaded {
		err := r.loadCheckpoint(ctx, LogPosition{}, errors.New("the database was last used with another bucket"))
		r.reloaded = err == nil
		return thenAgain(err)
	}
	if behind {
		return thenAgain(r.replay(ctx))
	}
	migrated := s.Log.Fingerprint != "" && r.instance() == ""
	epoch := ahead || !v.intact() || !v.covers(s.Log) || migrated
	if !epoch && s.staged != nil && !s.staged.startsEpoch() { // Its upload may be under way.
		return thenAgain(r.finish(ctx, s.staged))
	}
	return thenAgain(r.takeOver(ctx, epoch))
}

// moveBack handles a bucket with an earlier log of the store.
func (r *reconciler) moveBack(ctx context.Context, floor *Position) error {
	if err := r.checkMove(ctx); err != nil {
		return err
	}
	if r.db.lacks(floor) || r.db.Log.Fingerprint == "" {
		return r.stale()
	}
	if err := r.getPermission(ctx, false); err != nil {
		return err
	}
	return thenAgain(r.takeOver(ctx, true))
}

// checkStore rejects a log that must not replace the contents of the database.
func (r *reconciler) checkStore(ctx context.Context) error {
	s, head := r.db, r.view.head
	empty := s.Store == "" && s.Version == 0
	switch {
	case r.view.last == 0:
		return nil
	case head == nil && !r.view.covers(s.Log) && (!empty || !r.Confirmed && !r.Alone):
		return fmt.Errorf("%s is corrupt. %s", entryName(r.view.last), salvageAdvice)
	case head == nil:
		return nil
	case !empty && s.Store != head.Store:
		return r.foreign()
	case empty && !r.Confirmed && !r.Alone && r.Seen.Store != head.Store && r.instance() == "":
		return r.awaitRecovery(ctx)
	case !empty && s.Restored != head.Restored, empty && !r.Confirmed && r.Seen.Store == head.Store && r.Seen.Restored != head.Restored:
		return series.Errorf(ErrWrongHistory, "the store was restored from a backup, and this node's database or data directory does not belong to the same restore as %s: "+
			"check bucket.url and catalog.url, or start this node with an empty data directory", r.Place)
	case s.Log.Epoch > head.Epoch && s.Log.sameLog(head.LogPosition) && r.atRecordedAddress() && r.view.intact() && !r.view.covers(s.Log):
		return series.Errorf(ErrWrongHistory, "the log in %s is older than this catalog, so the bucket was reverted or replaced. "+
			"To use it anyway, stop all nodes and run \"herringbone catalog claim --abandon-commits\"", r.Place)
	}
	return nil
}

func (r *reconciler) foreign() error {
	return series.Errorf(ErrWrongHistory, "%s belongs to another catalog (last written by %s). Two catalogs would delete each other's files, so use a separate bucket or prefix for this node. "+
		"If the other catalog was lost and this node replaces it, run \"herringbone catalog rebuild\"", r.Place, r.view.head.Writer)
}

// awaitRecovery handles an empty database and a data directory that does not belong to the store. A new node waits for one that
// does, unless the log shows that the store uses another database.
func (r *reconciler) awaitRecovery(ctx context.Context) error {
	head := r.view.head
	r.waitingAt = cmp.Or(r.waitingAt, r.view.last)
	if !r.c.opts.Later || !r.c.Shared() || !head.Shared || r.Seen.Store != "" || r.c.Known() || r.view.last > r.waitingAt+1 {
		return r.foreign()
	}
	r.observe(Position{Store: head.Store, Log: head.LogPosition})
	if !r.ReadOnly {
		if err := r.objects.touch(ctx, challengeName(r.view.last+1)); err != nil {
			return err
		}
	}
	return fmt.Errorf("the database is empty and this node's data directory is new, so it is waiting for another node of the store (last written by %s) to recover the database. "+
		"If all data directories were lost, stop this node and run \"herringbone catalog rebuild\". A new store needs its own bucket or prefix", head.Writer)
}

const salvageAdvice = `Restore that object, or stop all nodes and run "herringbone catalog rebuild --salvage", which loses the deletes and the changes to tenants, tokens and rules since the last checkpoint`

// getPermission returns nil if this database may take over the log.
func (r *reconciler) getPermission(ctx context.Context, behind bool) error {
	head, running := r.view.head, r.instance() != ""
	switch {
	case r.ReadOnly:
		return errNeedsWriter
	case head == nil || r.permitted == r.view.last || r.c.Shared() && r.instance() == head.Instance:
		return nil
	case behind && head.Shared != r.c.Shared() && !r.Confirmed:
		return series.Errorf(ErrWrongHistory, "the catalog is stale: %s was last used with another kind of catalog database (by %s), so check catalog.url. "+
			"Only if that database is lost, stop all nodes and run \"herringbone catalog rebuild\"", r.Place, head.Writer)
	case r.Alone && !running:
		return nil
	case !running && r.db.refused && !r.Confirmed:
		return r.inUse()
	case !running:
		r.Logger.Info("the catalog database was restarted, copied or restored; checking that no other database is using the bucket")
		if err := r.objects.touch(ctx, challengeName(r.view.last+1)); err != nil {
			return err
		}
	}
	for i := 0; i < challengePolls && (!running || r.c.Shared()); i++ {
		if err := work.Sleep(ctx, r.Interval/pollsPerInterval); err != nil {
			return err
		}
		answered, err := r.objects.exists(ctx, entryName(r.view.last+1))
		if err = errors.Join(err, r.unchanged(ctx)); err != nil {
			return err
		}
		if answered && !running {
			if r.answers++; r.answers == 1 { // One entry can be the late upload of a node that has stopped.
				return errAgain
			}
			// Otherwise a copy that is restarted again and again would take over at the original's next restart.
			err := r.change(ctx, func(t *transaction, _ logState) error {
				return writeBucketProperty(ctx, t, refusedProperty, head.Writer)
			})
			return cmp.Or(err, r.inUse())
		}
	}
	if running {
		return series.Errorf(ErrWrongHistory, "another copy of this catalog has taken over %s (%s), so this node must stop. To take it back, stop that copy and run \"herringbone catalog rebuild\"", r.Place, head.Writer)
	}
	r.permitted = r.view.last
	return nil
}

func (r *reconciler) inUse() error {
	return series.Errorf(ErrWrongHistory, "another copy of this catalog is in use: %s was writing to %s when this copy started. A copy of a store needs its own bucket: "+
		"create it with \"herringbone restore\". To replace the other copy, stop its nodes and run \"herringbone catalog rebuild\"", r.view.head.Writer, r.Place)
}

// takeOver appends an entry with a new instance.
func (r *reconciler) takeOver(ctx context.Context, startEpoch bool) error {
	var e *logEntry
	err := r.change(ctx, func(t *transaction, s logState) error {
		if err := deleteProperties(ctx, t, refusedProperty); err != nil {
			return err
		}
		e = r.nextEntry(s)
		e.Instance, e.Fingerprint = newLogID(), s.fingerprint
		if !startEpoch {
			return e.stage(ctx, t)
		}
		e.Previous, e.Seq, e.Epoch = "", r.view.last+1, max(s.Log.Epoch+1, time.Now().UnixMilli())
		if r.view.last == 0 || s.Log.Seq > r.view.last || r.view.highest > e.Seq { // The log has lost its end.
			e.Seq = max(r.view.last, r.view.highest) + 1
		}
		if r.view.head != nil {
			e.Epoch = max(e.Epoch, r.view.head.Epoch+1)
		}
		if len(r.claimed) > 0 && r.claimed[0].Seq > 0 {
			e.branchFrom(false, r.claimed...)
		} else if r.inOtherBucket() {
			e.branchFrom(!r.invited, s.Log)
		}
		e.Erased = min(e.Erased, e.Seq-1)
		if s.Log.Seq == 0 { // From now on, changes wait for the log.
			if err := (LogPosition{Instance: e.Instance}).write(ctx, t); err != nil {
				return err
			}
		}
		return e.stage(ctx, t)
	})
	if err != nil {
		return err
	}
	return r.finish(ctx, e)
}

// change runs a transaction unless the database has changed since it was read.
func (r *reconciler) change(ctx context.Context, fn func(*transaction, logState) error) error {
	return r.c.db.Write(ctx, db.Direct, func(t *transaction) error {
		s, err := readLogState(ctx, t, lockPosition)
		if err != nil {
			return err
		}
		if !s.same(r.db) {
			return errAgain
		}
		return fn(t, s)
	})
}

// replay brings the database closer to the end of the log.
func (r *reconciler) replay(ctx context.Context) error {
	if r.db.Log.Seq == 0 || r.db.Log.Fingerprint != "" {
		r.Logger.Warn("the catalog database is empty or has lost commits; recovering from the log in the bucket", "database_entry", r.db.Log.Seq, "last_entry", r.view.last)
		r.c.metrics.wentBack.Inc()
	}
	if r.db.Log.Seq == 0 || r.db.Log.Seq >= r.view.last {
		return r.loadCheckpoint(ctx, r.db.Log, errors.New("the database cannot continue from a log entry"))
	}
	if r.view.last-r.db.Log.Seq > 2*checkpointEntries && !r.db.marks && r.checkpointAhead() {
		if err := r.loadCheckpoint(ctx, r.db.Log, errBehind); !errors.Is(err, series.ErrCorrupt) {
			return err
		}
	}
	for r.db.Log.Seq < r.view.last {
		entries, err := r.download(ctx)
		if len(entries) == 0 && errors.Is(err, series.ErrCorrupt) {
			return r.loadCheckpoint(ctx, r.db.Log, err)
		} else if len(entries) == 0 {
			return err
		}
		last := entries[len(entries)-1]
		err = r.advance(ctx, last.Schema, last.LogPosition, func(t *transaction) (err error) {
			for i := 0; i < len(entries) && err == nil; i++ {
				err = entries[i].apply(ctx, t)
			}
			return err
		})
		if err != nil {
			return err
		}
		r.c.metrics.restored.Add(float64(len(entries)))
	}
	return nil
}

// download returns the next entries that continue the database's history, and why there are no more.
func (r *reconciler) download(ctx context.Context) ([]*logEntry, error) {
	at := r.db.Log
	entries := make([]*logEntry, min(r.view.last-at.Seq, replayBatch))
	errs := make([]error, len(entries))
	var downloads sync.WaitGroup
	for i := range entries {
		downloads.Go(func() { entries[i], errs[i] = r.objects.entry(ctx, at.Seq+1+int64(i)) })
	}
	downloads.Wait()
	x, err := r.objects.index(ctx)
	if err != nil {
		return nil, err
	}
	for i, e := range entries {
		if errs[i] != nil {
			return entries[:i], errs[i]
		}
		if e.Seq < x.trimmed || e.Previous != at.ID {
			return entries[:i], series.Errorf(series.ErrCorrupt, "%s does not continue the database's history", entryName(e.Seq))
		}
		at = e.LogPosition
	}
	return entries, nil
}

// advance runs a transaction that moves the database to a position that it did not stage.
func (r *reconciler) advance(ctx context.Context, schema int64, to LogPosition, fn func(*transaction) error) error {
	if schema > r.db.schema {
		if err := r.c.db.MigrateTo(ctx, schema); err != nil {
			return err
		}
	}
	to.Fingerprint = ""
	err := r.change(ctx, func(t *transaction, _ logState) error {
		if err := fn(t); err != nil {
			return err
		}
		if _, err := t.Exec(ctx, `DELETE FROM bucket WHERE name = ?`, stagedProperty); err != nil {
			return err
		}
		return to.write(ctx, t)
	})
	if err == nil {
		r.db.Log, r.db.staged = to, nil
	}
	return err
}

// CheckLog returns an error if the log in a bucket has entries that the database lacks. It changes nothing.
func (c *Catalog) CheckLog(ctx context.Context, b bucket.Bucket) error {
	p, err := c.Position(ctx)
	if err != nil {
		return err
	}
	v, err := logObjects{b}.viewFor(ctx, c.db, p)
	if err != nil || v.last == 0 || v.head != nil && p.Store != "" && p.Store != v.head.Store {
		return err
	}
	end := p.Log
	if v.head != nil {
		end = v.head.LogPosition
	}
	end.Seq = v.last
	for try := 0; err == nil && p.Log.behind(end) && try < 10; try++ { // A running node may be about to apply the entry.
		if err = work.Sleep(ctx, 100*time.Millisecond); err == nil {
			p, err = c.Position(ctx)
		}
	}
	if err == nil && p.Log.behind(end) {
		return series.Errorf(ErrWrongHistory, "the catalog is stale: its database is behind the log in the bucket. Start a node, or run \"herringbone catalog rebuild\", to catch up")
	}
	return err
}
