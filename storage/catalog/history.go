package catalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/series"
)

// This file detects that a shared database has lost commits. Versions cannot show that reliably, because
// any node's next commit raises them again. Each node therefore looks up the tokens of its own flushes and
// deletes. If it still has a missing edit and that is safe, it commits the edit again. Otherwise it marks
// the catalog as stale, which stops all nodes until an administrator starts a new epoch.

// OwnCommit identifies a commit that this node made.
type OwnCommit struct {
	Token string `json:"token"`
	At    int64  `json:"at"` // Milliseconds.
	Store string `json:"store"`
	Epoch int64  `json:"epoch"`
}

// stale returns the error for a commit that the database lacks and that cannot be recommitted.
func (o OwnCommit) stale(reason string) staleError {
	return staleError{lost: o, mark: fmt.Sprintf("it has lost commit %s of %s, which cannot be recommitted (%s)", o.Token, time.UnixMilli(o.At).UTC().Format(time.RFC3339), reason)}
}

// OwnCommits are a node's latest flush and delete. They stand for the earlier ones, because every commit first
// checks them. The delete is separate because another replica can repeat a flush with the same token.
type OwnCommits struct {
	Flush  OwnCommit `json:"flush,omitzero"`
	Delete OwnCommit `json:"delete,omitzero"`
}

func (o *OwnCommits) add(r *recentEdit) {
	if r.edit.WAL != nil {
		o.Flush = r.commit
	} else {
		o.Delete = r.commit
	}
}

// ownHistory holds the flushes and deletes of this node. It is safe for concurrent use.
type ownHistory struct {
	mu      sync.Mutex
	settled OwnCommits   // The latest commits that can no longer be repeated.
	recent  []recentEdit // Oldest first.
}

// ownState is a view of ownHistory. It must be taken before the transaction that is compared with it starts.
type ownState struct{ settled, latest OwnCommits }

func (h *ownHistory) state() ownState {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.recent) > 0 && time.Since(h.recent[0].at) > RecommitWindow {
		h.settled.add(&h.recent[0])
		h.recent[0], h.recent = recentEdit{}, h.recent[1:]
	}
	s := ownState{settled: h.settled, latest: h.settled}
	for i := range h.recent {
		s.latest.add(&h.recent[i])
	}
	return s
}

func (h *ownHistory) add(r recentEdit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recent = append(slices.DeleteFunc(h.recent, func(old recentEdit) bool { return old.edit.Token == r.edit.Token }), r)
}

func (h *ownHistory) edits() []recentEdit {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.recent)
}

// OwnCommits returns the value for Options.Commits at the node's next start.
func (c *Catalog) OwnCommits() OwnCommits { return c.own.state().latest }

// Lacks reports whether the catalog has lost one of a node's commits, or is marked as stale.
func (c *Catalog) Lacks(ctx context.Context, own OwnCommits) (lacks bool, err error) {
	err = c.db.Look(ctx, func(t *transaction) error {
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

// Gap reports whether the catalog lacks a commit of its epoch. If it does, since is the time of its last commit
// before the missing one: whatever else the database lost with that commit is later than since.
func (c *Catalog) Gap(ctx context.Context, own OwnCommit) (since time.Time, lacks bool, err error) {
	err = c.db.Look(ctx, func(t *transaction) error {
		p, err := readHistoryPosition(ctx, t)
		if err != nil {
			return err
		}
		lost, err := c.firstLost(ctx, t, p, own)
		if err != nil {
			return err
		}
		log, err := readCommits(ctx, t, `WHERE version IN (SELECT version FROM commits WHERE token = ?)`, own.Token)
		if err != nil {
			return err
		}
		// A replica's flush has the same token, but another place in the order of writes.
		found, present := log[own.Token]
		lacks = lost.Token != "" || present && own.Epoch == p.Epoch && !found.recovery && found.at != own.At
		var at int64
		err = t.QueryRow(ctx, `SELECT coalesce(max(committed_at), 0) FROM commits WHERE committed_at < ?`, own.At).Scan(&at)
		since = time.UnixMilli(at)
		return err
	})
	if err != nil {
		return since, false, fmt.Errorf("look up commit %s: %w", own.Token, err)
	}
	return since, lacks, nil
}

// PurgedVersion returns the latest version whose removed files the catalog may have forgotten.
func (c *Catalog) PurgedVersion(ctx context.Context) (version int64, err error) {
	err = c.db.Look(ctx, func(t *transaction) error {
		st, err := readState(ctx, t)
		version = st.Purged
		return err
	})
	return version, err
}

// errRecommit means that the database lacks commits, which Refresh must deal with first.
var errRecommit = errors.New("the catalog database has lost recent commits")

// staleError means that the database lacks a commit that no node can repeat.
type staleError struct {
	mark string // The value of staleProperty.
	lost OwnCommit
}

func (e staleError) Error() string {
	return "the catalog is stale: " + e.mark + ". The database was restored from a dump or failed over to a lagging standby, " +
		"so samples would be missing or deleted samples would reappear. " + owner.Remedies
}

func (staleError) Unwrap() error { return ErrWrongHistory }

// verify returns the position of a shared catalog, and an error unless this node may use that state.
// The caller passes the error to reject after the transaction has ended.
func (c *Catalog) verify(ctx context.Context, t *transaction, own ownState) (p Position, err error) {
	if !c.db.Shared() {
		return p, nil
	}
	if err := c.rejected.Load(); err != nil {
		return p, *err
	}
	if p, err = readHistoryPosition(ctx, t); err != nil {
		return p, err
	}
	lost, err := c.firstLost(ctx, t, p, own.settled.Delete, own.settled.Flush, own.latest.Delete, own.latest.Flush)
	if err != nil {
		return p, err
	}
	if lost.Token != "" && (lost == own.settled.Delete || lost == own.settled.Flush) {
		return p, lost.stale("it is too old, or the node has restarted since")
	}
	if c.opts.Verify != nil {
		if p.stale != "" {
			return p, p.staleError()
		}
		if err := c.opts.Verify(p); err != nil {
			return p, err
		}
	}
	if lost.Token != "" {
		return p, errRecommit
	}
	return p, nil
}

// markTimeout limits the time for writing the stale mark.
const markTimeout = 10 * time.Second

// reject passes on the error of a verified transaction. If it wraps ErrWrongHistory, reject ends this process's use
// of the catalog, and if it is a staleError, that of all nodes. A low version alone does not mark the catalog: another
// node may be about to repeat the missing commits.
func (c *Catalog) reject(ctx context.Context, err error) error {
	if !errors.Is(err, ErrWrongHistory) {
		return err
	}
	if earlier := c.rejected.Load(); earlier != nil {
		return *earlier
	}
	text := err.Error()
	if stale := (staleError{}); errors.As(err, &stale) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), markTimeout)
		defer cancel()
		err := c.db.Change(ctx, func(t *transaction) error {
			lost, err := json.Marshal(stale.lost)
			if err != nil {
				return err
			}
			_, err = t.Exec(ctx, `INSERT INTO bucket (name, value) VALUES (?, ?), (?, ?) ON CONFLICT (name) DO NOTHING`, staleProperty, stale.mark, lostProperty, string(lost))
			return err
		})
		if err != nil {
			text += fmt.Sprintf(" (marking the catalog for other nodes failed: %v)", err)
		}
		if c.opts.Lost != nil && stale.lost.Token != "" {
			if err := c.opts.Lost(stale.lost); err != nil {
				text += fmt.Sprintf(" (%v)", err)
			}
		}
	}
	// It must not wrap ErrUnchanged: it is also returned after a commit whose outcome is unknown.
	err = series.Errorf(ErrWrongHistory, "%s", text)
	c.rejected.Store(&err)
	return err
}

// verified calls do in a transaction of run, which is Look or Change, on a state that verify accepts.
// If necessary, it first repeats this node's lost commits.
func (c *Catalog) verified(ctx context.Context, run func(context.Context, func(*transaction) error) error, do func(*transaction, Position) error) error {
	attempt := func() error {
		own, seen := c.own.state(), c.Snapshot().Version()
		return c.reject(ctx, run(ctx, func(t *transaction) error {
			p, err := c.verify(ctx, t, own)
			if err != nil {
				return err
			}
			if c.db.Shared() && p.Version < seen { // A commit would be numbered before the lost ones of other nodes.
				return errRecommit
			}
			return do(t, p)
		}))
	}
	if err := attempt(); !errors.Is(err, errRecommit) {
		return err
	}
	if err := c.Refresh(ctx); err != nil {
		return err
	}
	return attempt()
}
