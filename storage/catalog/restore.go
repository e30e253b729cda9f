package catalog

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"
)

// A server that takes over from another one may lack its last commits. Compaction makes
// again what it had made, because its inputs are live again. Nobody makes flushes and
// deletes again: logs are shorter since, and who deleted was answered. So each node
// remembers its own for a while, and commits them again.

// recentEdit is an edit of this process that only it can commit again.
type recentEdit struct {
	edit   Edit
	commit OwnCommit
	at     time.Time
}

// restoration is what Follow tells of a database that went back.
type restoration struct {
	version int64 // From which it went back.
	lost    int   // Commits of this node.
}

// RecommitWindow is how long after a commit a database may turn out to lack it.
const RecommitWindow = 15 * time.Minute

// remember keeps an edit that was committed as ch, with the numbers that it got: what was
// written before a delete stays before it.
func (c *Catalog) remember(e *Edit, ch *Change, commit OwnCommit) {
	if !c.db.Shared() || e.WAL == nil && !slices.ContainsFunc(e.Tombstones, func(t Tombstone) bool { return t.Cause == Deleted }) {
		return
	}
	again := Edit{Token: e.Token, Add: slices.Clone(e.Add), Tables: e.Tables, Tombstones: slices.Clone(e.Tombstones), Usage: e.Usage, WAL: e.WAL}
	for i := range again.Add {
		if again.Add[i].Seq == 0 {
			again.Add[i].Seq = ch.Version
		}
	}
	for i := range again.Tombstones {
		again.Tombstones[i].Seq = ch.Version
	}
	c.own.add(recentEdit{edit: again, commit: commit, at: time.Now()})
}

// wentBack notes that the database has another history than the snapshot of a version.
// It takes no lock: restore refreshes, too, and the database may have gone back again.
func (c *Catalog) wentBack(version int64) {
	for old := c.behind.Load(); old < version && !c.behind.CompareAndSwap(old, version); old = c.behind.Load() {
	}
}

// restore commits again what a database that went back has lost of this process' own
// edits. It costs nothing if it did not. After an error the next call goes on.
func (c *Catalog) restore(ctx context.Context) error {
	if c.behind.Load() == 0 {
		return nil
	}
	c.restoring.Lock()
	defer c.restoring.Unlock()
	behind := c.behind.Load()
	if behind == 0 { // Somebody else has done it meanwhile.
		return nil
	}
	// Whatever is committed from now on is later than what was lost.
	if _, err := c.again(ctx, Edit{Token: "went-back/" + rand.Text(), Least: behind + 1}); err != nil {
		return err
	}
	lost := 0
	for _, r := range c.own.edits() {
		repeated, err := c.again(ctx, r.edit)
		switch {
		case errors.Is(err, ErrConflict): // Somebody else has done it, or its objects are not there any more.
			c.own.forget(r.edit.Token)
		case err != nil:
			return fmt.Errorf("reapply lost commit %s: %w", r.edit.Token, err)
		case !repeated:
			lost++
		}
	}
	c.metrics.wentBack.Inc()
	c.metrics.restored.Add(float64(lost))
	select {
	case c.restored <- restoration{version: behind, lost: lost}:
	default:
	}
	c.behind.CompareAndSwap(behind, 0)
	return c.refresh(ctx)
}

// again commits an edit if the database lacks it.
func (c *Catalog) again(ctx context.Context, e Edit) (repeated bool, err error) {
	settings := c.settings()
	err = c.db.Change(ctx, func(t *transaction) error {
		own := e
		if own.WAL != nil {
			at, err := readPosition(ctx, t, own.WAL.Node)
			if err != nil {
				return err
			}
			if at >= own.WAL.Segment { // A later flush is there.
				own.WAL = nil
			}
		}
		done, err := writeEdit(ctx, t, &own, settings)
		repeated = done.Repeated
		return err
	})
	return repeated, err
}
