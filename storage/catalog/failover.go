package catalog

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"herringbone/storage/series"
)

// A server that takes over from another one may lack its last commits. Compaction makes
// again what it had made, because its inputs are live again. Nobody makes flushes and
// deletes again: logs are shorter since, and who deleted was answered. So each node
// remembers its own for a while, and commits them again.
//
// A recommitted edit keeps its sequence number, so it is inserted into the past. That is only
// correct if no commit of the new history depends on its absence or is numbered before it.
// commitLog.check accepts the few cases in which that is certain. All others make the catalog stale.

const (
	// flushPrefix starts the token of a flush, as the store names it.
	flushPrefix = "flush/"
	// recoveryPrefix starts the token that marks a version as written by recoverLostCommits.
	recoveryPrefix = "went-back/"
	// maxAncestors is how many preceding commits are remembered with an edit.
	maxAncestors = 100
)

// recentEdit is an edit of this process that only it can commit again.
type recentEdit struct {
	edit   Edit
	commit OwnCommit
	at     time.Time
	// version is the version of the original commit.
	version int64
	// ancestors are the commits that preceded it. They show where another history diverges.
	ancestors commitLog
	// repeatable is false unless the edit is known to be what was committed, and its files to be kept.
	repeatable bool
}

// failoverReport describes a database that lost commits. Follow logs it.
type failoverReport struct {
	version int64 // From which it went back.
	lost    int   // Commits of this node.
}

// RecommitWindow is how long after a commit a database may turn out to lack it.
const RecommitWindow = 15 * time.Minute

// tracks reports whether the loss of an edit must be detected.
func (c *Catalog) tracks(e *Edit) bool {
	return c.db.Shared() && (e.WAL != nil || slices.ContainsFunc(e.Tombstones, func(t Tombstone) bool { return t.Cause == Deleted }))
}

// remember keeps a committed edit with the numbers that it got: what was written before a
// delete stays before it. s is the snapshot that Commit returns.
func (c *Catalog) remember(e *Edit, done *commitOutcome, at Position, ancestors commitLog, s *Snapshot) {
	ch := &done.Change
	again := Edit{Token: e.Token, Add: slices.Clone(e.Add), Tables: e.Tables, Tombstones: slices.Clone(e.Tombstones), Usage: e.Usage, WAL: e.WAL, layout: e.layout}
	for i := range again.Add {
		if again.Add[i].Seq == 0 {
			again.Add[i].Seq = ch.Version
		}
	}
	for i := range again.Tombstones {
		again.Tombstones[i].Seq = ch.Version
	}
	c.own.add(recentEdit{
		edit: again, commit: OwnCommit{Token: e.Token, At: done.At, Store: at.Store, Epoch: at.Epoch}, at: time.Now(),
		version: ch.Version, ancestors: ancestors,
		// The caller deletes files that s does not list.
		repeatable: !done.Repeated && !slices.ContainsFunc(e.Add, func(f File) bool { return !s.Has(&f) }),
	})
}

// markDiverged records that the database and the snapshot have different histories at a version. It takes
// no lock: recoverLostCommits also refreshes, and the database may have lost commits again.
func (c *Catalog) markDiverged(version int64) {
	for old := c.behind.Load(); old < version && !c.behind.CompareAndSwap(old, version); old = c.behind.Load() {
	}
}

// recoverLostCommits recommits the edits of this process that the database has lost, either all or none. It
// costs nothing if none were lost. After an error the next call retries.
func (c *Catalog) recoverLostCommits(ctx context.Context) error {
	if c.behind.Load() == 0 {
		return nil
	}
	c.restoring.Lock()
	defer c.restoring.Unlock()
	behind := c.behind.Load()
	if behind == 0 { // Somebody else has done it meanwhile.
		return nil
	}
	var lost int
	err := c.db.Change(ctx, func(t *transaction) (err error) {
		lost, err = c.recommit(ctx, t, behind)
		return err
	})
	if err != nil {
		return c.reject(ctx, err)
	}
	c.metrics.wentBack.Inc()
	c.metrics.restored.Add(float64(lost))
	select {
	case c.restored <- failoverReport{version: behind, lost: lost}:
	default:
	}
	c.behind.CompareAndSwap(behind, 0)
	return c.refresh(ctx)
}

// recommit writes the recent edits that the database lacks and returns their number. The error is a
// staleError unless all of them are safe to write.
func (c *Catalog) recommit(ctx context.Context, t *transaction, behind int64) (int, error) {
	if _, err := lockState(ctx, t); err != nil {
		return 0, err
	}
	lost, err := lostEdits(ctx, t, c.own.edits())
	if err != nil {
		return 0, err
	}
	settings := c.settings()
	settings.Holds = func(context.Context, *transaction) error { return nil } // The caller's lease is for other work.
	if settings.Now, err = c.clock(ctx, t); err != nil {
		return 0, err
	}
	// Whatever is committed from now on is later than what was lost.
	for i := range lost {
		behind = max(behind, lost[i].version)
	}
	done, err := writeEdit(ctx, t, &Edit{Token: recoveryPrefix + rand.Text(), Least: behind + 1}, settings)
	if err != nil {
		return 0, err
	}
	if err := writeBucketProperty(ctx, t, recoveredProperty, strconv.FormatInt(done.Change.Version, 10)); err != nil {
		return 0, err
	}
	for i := range lost {
		switch err := writeAgain(ctx, t, lost[i].edit, settings); {
		case errors.Is(err, series.ErrInvalid):
			return 0, lost[i].commit.stale(err.Error())
		case err != nil:
			return 0, fmt.Errorf("reapply lost commit %s: %w", lost[i].edit.Token, err)
		}
	}
	return len(lost), nil
}

// checkBase rejects an edit that was planned before the latest recovery from lost commits. Its outputs would
// hide the recommitted edits, which have earlier sequence numbers than the plan.
func (w *edition) checkBase(ctx context.Context, t *transaction) error {
	if w.edit.Base <= 0 {
		return nil
	}
	note, err := readBucketProperty(ctx, t, recoveredProperty)
	if err != nil || note == "" {
		return err
	}
	recovered, err := strconv.ParseInt(note, 10, 64)
	if err != nil {
		return series.Errorf(series.ErrCorrupt, "catalog is corrupt: bucket property %s: %w", recoveredProperty, err)
	}
	if w.edit.Base < recovered || w.edit.Base > w.Before.Version {
		return series.Errorf(ErrConflict, "the edit was planned on version %d, and the database has since lost commits", w.edit.Base)
	}
	// Versions of the lost history can be higher than that of the recovery, if this node has not noticed the loss yet.
	if _, err = catchUp(ctx, t, w.Known, w.Before); errors.Is(err, series.ErrCorrupt) {
		return errRecommit
	}
	return err
}

// writeAgain writes a lost edit, and marks its new version so that other nodes can tell it from a new commit.
func writeAgain(ctx context.Context, t *transaction, e Edit, settings commitSettings) error {
	if e.WAL != nil {
		at, err := readPosition(ctx, t, e.WAL.Node)
		if err != nil {
			return err
		}
		if at >= e.WAL.Segment { // A later flush is there.
			e.WAL = nil
		}
	}
	done, err := writeEdit(ctx, t, &e, settings)
	if err != nil {
		return err
	}
	return writeToken(ctx, t, recoveryPrefix+rand.Text(), done.Change.Version, settings.Now)
}

// lostEdits returns the edits that the database lacks, or a staleError if one of them cannot be recommitted.
func lostEdits(ctx context.Context, t *transaction, edits []recentEdit) (lost []recentEdit, err error) {
	if len(edits) == 0 {
		return nil, nil
	}
	from := edits[0].version
	for i := range edits {
		from = min(from, edits[i].version, edits[i].ancestors.start())
	}
	log, err := readCommits(ctx, t, `WHERE version >= ?`, from)
	if err != nil {
		return nil, err
	}
	for _, r := range edits {
		found, present := log[r.edit.Token]
		switch {
		case !present:
			if err := log.check(&r); err != nil {
				return nil, err
			}
			lost = append(lost, r)
		case !found.recovery && found != commitRow{version: r.version, at: r.commit.At}:
			return nil, r.commit.stale("another node has committed the same samples in a different order")
		}
	}
	return lost, nil
}

// commitLog is a part of the commits table, by token.
type commitLog map[string]commitRow

type commitRow struct {
	version, at int64
	recovery    bool // recoverLostCommits wrote it.
}

func readCommits(ctx context.Context, t *transaction, where string, args ...any) (commitLog, error) {
	log, recovered := commitLog{}, map[int64]bool{}
	err := each(ctx, t, "commit tokens", func(row scanner) error {
		var token string
		var r commitRow
		if err := row.Scan(&token, &r.version, &r.at); err != nil {
			return fmt.Errorf("read commit tokens: %w", err)
		}
		log[token] = r
		if strings.HasPrefix(token, recoveryPrefix) {
			recovered[r.version] = true
		}
		return nil
	}, `SELECT token, version, committed_at FROM commits `+where, args...)
	for token, r := range log {
		r.recovery = recovered[r.version]
		log[token] = r
	}
	return log, err
}

// start returns the lowest version that a log of ancestors covers.
func (l commitLog) start() int64 {
	if len(l) < maxAncestors {
		return 0
	}
	lowest := int64(math.MaxInt64)
	for _, r := range l {
		lowest = min(lowest, r.version)
	}
	return lowest
}

// check returns a staleError unless a lost edit can be added to the history l. Since the last commit that
// the two histories share, l may contain only recommits, label registrations, and new flushes that are numbered after the edit.
func (l commitLog) check(r *recentEdit) error {
	if !r.repeatable {
		return r.commit.stale("this node does not have the committed files")
	}
	var shared int64
	for token, ancestor := range r.ancestors {
		if l[token] == ancestor {
			shared = max(shared, ancestor.version)
		}
	}
	if shared < r.ancestors.start() {
		return r.commit.stale("too many earlier commits were lost too")
	}
	for token, later := range l {
		if later.version <= shared || later.recovery || strings.HasPrefix(token, fieldsPrefix) {
			continue
		}
		// A replica can flush the samples of a lost ancestor again, which moves them after the edit.
		if _, moved := r.ancestors[token]; moved || later.version <= r.version || !strings.HasPrefix(token, flushPrefix) {
			return r.commit.stale(token + " was committed in the meantime")
		}
	}
	return nil
}
