package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/db"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file detects that a shared database without a log has lost commits. Versions cannot show that reliably, because
// any node's next commit raises them again. Each node therefore looks up the tokens of its own flushes and
// deletes. If one is missing, it marks the catalog as stale, which stops all nodes until an administrator starts a new epoch.

// OwnCommit identifies a commit that this node made.
type OwnCommit struct {
	Token string `json:"token"`
	At    int64  `json:"at"` // Milliseconds.
	Store string `json:"store"`
	Epoch int64  `json:"epoch"`
}

// OwnCommits are a node's latest flush and delete. They stand for the earlier ones, because every commit first
// checks them. The delete is separate because another replica can repeat a flush with the same token.
type OwnCommits struct {
	Flush  OwnCommit `json:"flush,omitzero"`
	Delete OwnCommit `json:"delete,omitzero"`
}

// ownHistory holds the OwnCommits of this node. It is safe for concurrent use.
type ownHistory struct {
	mu      sync.Mutex
	commits OwnCommits
}

func (h *ownHistory) add(e *Edit, commit OwnCommit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if e.WAL != nil {
		h.commits.Flush = commit
	} else if slices.ContainsFunc(e.Tombstones, func(t Tombstone) bool { return t.Cause == manifest.Deleted }) {
		h.commits.Delete = commit
	}
}

// OwnCommits returns the value for Options.Commits at the node's next start.
func (c *Catalog) OwnCommits() OwnCommits {
	c.own.mu.Lock()
	defer c.own.mu.Unlock()
	return c.own.commits
}

// Lacks reports whether the catalog has lost one of a node's commits, or is marked as stale.
func (c *Catalog) Lacks(ctx context.Context, own OwnCommits) (lacks bool, err error) {
	err = c.db.Read(ctx, func(t *transaction) error {
		p, err := readHistoryPosition(ctx, t)
		if err != nil {
			return err
		}
		lost, err := c.firstLost(ctx, t, p, own.Delete, own.Flush)
		lacks = lost != OwnCommit{} || p.stale != ""
		return err
	})
	return lacks, err
}

// firstLost returns the first of the commits that a catalog at p should have but does not, or the zero value.
func (c *Catalog) firstLost(ctx context.Context, t *transaction, p Position, commits ...OwnCommit) (OwnCommit, error) {
	for i, own := range commits {
		if own.Token == "" || own.Store != p.Store || own.Epoch != p.Epoch || slices.Contains(commits[:i], own) {
			continue
		}
		// A much later commit may have removed the token because of its age. The database's clock must confirm that age.
		var found bool
		expiry := own.At + c.opts.TokenAge.Milliseconds()/2
		err := t.QueryRow(ctx, `SELECT EXISTS (SELECT 1 FROM commits WHERE token = ?) OR (coalesce((SELECT max(committed_at) FROM commits), 0) > ? AND `+t.Now()+` > ?)`,
			own.Token, expiry, expiry).Scan(&found)
		if err != nil {
			return OwnCommit{}, fmt.Errorf("look up commit token: %w", err)
		}
		if !found {
			return own, nil
		}
	}
	return OwnCommit{}, nil
}

// PurgedVersion returns the latest version whose removed files the catalog may have forgotten.
func (c *Catalog) PurgedVersion(ctx context.Context) (version int64, err error) {
	err = c.db.Read(ctx, func(t *transaction) error {
		st, err := readState(ctx, t)
		version = st.Purged
		return err
	})
	return version, err
}

// staleError means that the database lacks a commit.
type staleError struct {
	mark string // The value of staleProperty.
}

func (e staleError) Error() string {
	return "the catalog is stale: " + e.mark + ". The database was restored from a dump or failed over to a lagging standby, " +
		"so samples would be missing or deleted samples would reappear. " + owner.Remedies
}

func (staleError) Unwrap() error { return ErrWrongHistory }

// verify returns the position of the catalog, and an error unless this node may use that state. own and seen, a version,
// were read before the transaction started.
func (c *Catalog) verify(ctx context.Context, t *transaction, own OwnCommits, seen int64) (p Position, err error) {
	if err := c.rejected.Load(); err != nil {
		return p, *err
	}
	if !c.db.Shared() && c.log == nil {
		return p, nil
	}
	if p, err = c.admitted(ctx, t); err != nil || !c.db.Shared() {
		return p, err
	}
	lost, err := c.firstLost(ctx, t, p, own.Delete, own.Flush)
	if err != nil {
		return p, err
	}
	if lost.Token != "" {
		return p, staleError{fmt.Sprintf("it has lost commit %s of %s", lost.Token, time.UnixMilli(lost.At).UTC().Format(time.RFC3339))}
	}
	if p.Version < seen {
		return p, series.Errorf(ErrWrongHistory, "the catalog is stale: it went back from version %d to %d. %s", seen, p.Version, owner.Remedies)
	}
	if c.opts.Verify == nil {
		return p, nil
	}
	if p.stale != "" {
		return p, staleError{p.stale}
	}
	return p, c.opts.Verify(p)
}

// markTimeout limits the time for writing the stale mark.
const markTimeout = 10 * time.Second

// reject passes on the error of a verified transaction. If it wraps ErrWrongHistory, reject ends this process's use
// of the catalog, and if it is a staleError, that of all nodes. A low version alone does not mark the catalog: a node
// of version 0.4.0 may be about to repeat the missing commits.
func (c *Catalog) reject(ctx context.Context, err error) error {
	if !errors.Is(err, ErrWrongHistory) {
		return err
	}
	if earlier := c.rejected.Load(); earlier != nil {
		return *earlier
	}
	class, text := ErrWrongHistory, err.Error()
	for _, narrower := range []error{ErrWrongBucket, ErrLogBehind} {
		if errors.Is(err, narrower) {
			class = narrower
		}
	}
	if stale := (staleError{}); errors.As(err, &stale) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), markTimeout)
		defer cancel()
		err := c.db.Write(ctx, db.Direct, func(t *transaction) error {
			_, err := t.Exec(ctx, `INSERT INTO bucket (name, value) VALUES (?, ?) ON CONFLICT (name) DO NOTHING`, staleProperty, stale.mark)
			return err
		})
		if err != nil {
			text += fmt.Sprintf(" (marking the catalog for other nodes failed: %v)", err)
		}
	}
	// It must not wrap ErrUnchanged: it is also returned after a commit whose outcome is unknown.
	err = series.Errorf(class, "%s", text)
	c.rejected.Store(&err)
	return err
}

// verified calls do in a transaction of run, on a state that verify accepts.
func (c *Catalog) verified(ctx context.Context, run func(context.Context, func(*transaction) error) error, do func(*transaction, Position) error) error {
	return c.caughtUp(ctx, func() error {
		own, seen := c.OwnCommits(), c.Snapshot().Version()
		return c.reject(ctx, run(ctx, func(t *transaction) error {
			p, err := c.verify(ctx, t, own, seen)
			if err != nil {
				return err
			}
			return do(t, p)
		}))
	})
}

// checkBase rejects an edit that was planned before a node of version 0.4.0 recommitted lost edits, which its outputs would hide.
func (w *edition) checkBase(ctx context.Context, t *transaction) error {
	if w.edit.Base <= 0 {
		return nil
	}
	note, err := readBucketProperty(ctx, t, recoveredProperty)
	if recovered, _ := strconv.ParseInt(note, 10, 64); w.edit.Base < recovered {
		return series.Errorf(manifest.ErrConflict, "the edit was planned on version %d, and the database has since lost commits", w.edit.Base)
	}
	return err
}
