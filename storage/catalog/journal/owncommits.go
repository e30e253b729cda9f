package journal

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/db"
)

// This file keeps a stale catalog at format version 1 from starting the log.
//
// It detects that a shared database without a log has lost commits. Versions cannot show that reliably, because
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

// RecordOwnFlush remembers a flush that this node has committed without a log.
func (j *Journal) RecordOwnFlush(commit OwnCommit) {
	j.own.mu.Lock()
	defer j.own.mu.Unlock()
	j.own.commits.Flush = commit
}

// RecordOwnDelete remembers a delete that this node has committed without a log.
func (j *Journal) RecordOwnDelete(commit OwnCommit) {
	j.own.mu.Lock()
	defer j.own.mu.Unlock()
	j.own.commits.Delete = commit
}

// OwnCommits returns the value for Options.Commits at the node's next start.
func (j *Journal) OwnCommits() OwnCommits {
	j.own.mu.Lock()
	defer j.own.mu.Unlock()
	return j.own.commits
}

// Lacks reports whether the catalog has lost one of a node's commits, or is marked as stale.
func (j *Journal) Lacks(ctx context.Context, own OwnCommits) (lacks bool, err error) {
	err = j.db.Read(ctx, func(t *Tx) error {
		p, err := readHistoryPosition(ctx, t)
		if err != nil {
			return err
		}
		lost, err := j.firstLost(ctx, t, p, own.Delete, own.Flush)
		lacks = lost != OwnCommit{} || p.stale != ""
		return err
	})
	return lacks, err
}

// checkOwnCommits returns a staleError if a catalog at p has lost one of the commits. A node that has only committed through the
// log has none, so this reads nothing.
func (j *Journal) checkOwnCommits(ctx context.Context, t *Tx, p Position, own OwnCommits) error {
	lost, err := j.firstLost(ctx, t, p, own.Delete, own.Flush)
	if err != nil {
		return err
	}
	if lost.Token != "" {
		return staleError{fmt.Sprintf("it has lost commit %s of %s", lost.Token, time.UnixMilli(lost.At).UTC().Format(time.RFC3339))}
	}
	return nil
}

// firstLost returns the first of the commits that a catalog at p should have but does not, or the zero value.
func (j *Journal) firstLost(ctx context.Context, t *Tx, p Position, commits ...OwnCommit) (OwnCommit, error) {
	for i, own := range commits {
		if own.Token == "" || own.Store != p.Store || own.Epoch != p.Epoch || slices.Contains(commits[:i], own) {
			continue
		}
		// A much later commit may have removed the token because of its age. The database's clock must confirm that age.
		var found bool
		expiry := own.At + j.opts.TokenAge.Milliseconds()/2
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

// staleError means that the database lacks a commit.
type staleError struct {
	mark string // The value of StaleProperty.
}

func (e staleError) Error() string {
	return "the catalog is stale: " + e.mark + ". The database was restored from a dump or failed over to a lagging standby, " +
		"so samples would be missing or deleted samples would reappear. " + owner.Remedies
}

func (staleError) Unwrap() error { return ErrWrongHistory }

// CheckNotStale returns an error if a node has marked the catalog as stale.
func (p Position) CheckNotStale() error {
	if p.stale != "" {
		return staleError{p.stale}
	}
	return nil
}

// markTimeout limits the time for writing the stale mark.
const markTimeout = 10 * time.Second

// markStale makes other nodes stop too. It bypasses the log, because a stale catalog must not append to one.
func (j *Journal) markStale(ctx context.Context, stale staleError) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), markTimeout)
	defer cancel()
	return j.db.Write(ctx, db.Direct, func(t *Tx) error {
		_, err := t.Exec(ctx, `INSERT INTO bucket (name, value) VALUES (?, ?) ON CONFLICT (name) DO NOTHING`, StaleProperty, stale.mark)
		return err
	})
}
