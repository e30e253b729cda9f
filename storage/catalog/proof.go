package catalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/catalog/journal"
)

// This file lets the nodes of a cluster read while the database does not respond.
//
// A read uses a snapshot only if, after the read began, the database confirmed that snapshot or the log ended at its position.
// The second is as good as the first, because an entry is the commit point: without a later entry, there has been no later flush,
// delete, compaction or layout change, so garbage collection cannot have removed any of the snapshot's files either. No clock is involved.
//
// Only the database advances a snapshot or authorises a change. A replica that applied entries itself would stop reporting
// the samples that they flush, and so hide them from readers whose database does not have those entries yet.
//
// Tokens and tenants change in the database first. A proof covers those changes once they are logged: see AwaitLogged.

const (
	// proofDelay is how long a read waits for the database before it also asks the log, so that a healthy cluster never does.
	proofDelay   = 300 * time.Millisecond
	proofTimeout = 5 * time.Second
)

// Label values of the metric that counts proofs.
const proofCurrent, proofFailed = "current", "failed"

// proofs is what a catalog needs to prove that its snapshot is current.
type proofs struct {
	accessVersion atomic.Pointer[func() int64] // nil until AllowProofs.
	// confirmed is the database's last response to askVersion. The snapshot and Holders are at least as new.
	// Catalog.LogPosition cannot take its place, because that can be ahead of the snapshot.
	confirmed atomic.Pointer[state]
	// rounds never lets a caller join a proof in progress, which may have looked at the log before the caller's read began.
	rounds        work.SharedCall
	accessChanged chan struct{}
}

const (
	errNoProofs      NoProofError = "only a cluster with a catalog log can serve queries without the database"
	errUnconfirmed   NoProofError = "this node has not compared the database with the log"
	errAccessUnread  NoProofError = "this node has not read the latest change to tokens or tenants"
	errLogHasChanged NoProofError = "the catalog has changed since this node last read it, or the outage has interrupted a commit"
)

// AllowProofs lets CurrentForRead use the log. Only the nodes of a cluster may call it: other nodes need the database to learn who has
// unflushed samples. accessVersion returns the Access.Version by which this node authorises requests.
func (c *Catalog) AllowProofs(accessVersion func() int64) {
	c.proofs.accessVersion.Store(&accessVersion)
}

// AccessChanged receives a value when the database has a later Access.Version than the one given to AllowProofs. Proofs fail until that is loaded.
func (c *Catalog) AccessChanged() <-chan struct{} { return c.proofs.accessChanged }

// confirm records a state of the database that the snapshot has reached.
func (p *proofs) confirm(s state) {
	p.confirmed.Store(&s)
	if p.lacksAccess(&s) {
		select {
		case p.accessChanged <- struct{}{}:
		default:
		}
	}
}

func (p *proofs) lacksAccess(s *state) bool {
	loaded := p.accessVersion.Load()
	return loaded != nil && (*loaded)() < s.accessVersion
}

// UsesProofs reports whether CurrentForRead falls back to the log. It does no I/O.
func (c *Catalog) UsesProofs() bool {
	return c.proofs.accessVersion.Load() != nil && c.proofs.confirmed.Load() != nil && c.Logged()
}

// CurrentForRead is Current for callers that change nothing. If the database is slow or fails, a proof from the log suffices,
// unless the error shows a wrong or corrupt history. After a failed proof it still waits for the database, which may just have
// restarted and logged its takeover.
func (c *Catalog) CurrentForRead(ctx context.Context) error {
	if !c.UsesProofs() {
		return c.Current(ctx)
	}
	waiting, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	proof := make(chan error, 1)
	prove := func() {
		err := c.ProveCurrent(waiting)
		proof <- err
		if err == nil {
			stopWaiting()
		}
	}
	delay := proofDelay
	if c.Away() != nil {
		delay = 0
	}
	timer := time.AfterFunc(delay, prove)
	err := c.Current(waiting)
	proofStarted := !timer.Stop()
	if err == nil || ctx.Err() != nil || journal.ShowsBadHistory(err) {
		return err
	}
	if proven := waiting.Err() != nil; proven {
		return nil
	}
	if !proofStarted {
		prove()
	}
	if proofErr := <-proof; proofErr != nil {
		return fmt.Errorf("%w; the catalog log cannot be used instead: %s", err, proofErr.Error())
	}
	return nil
}

// ProveCurrent returns nil if the snapshot, and this node's tokens and tenants, have every change that was logged before the call.
// It does not use the database.
func (c *Catalog) ProveCurrent(ctx context.Context) error {
	if !c.UsesProofs() {
		return errNoProofs
	}
	return c.proofs.rounds.Ask(ctx, c.prove)
}

func (c *Catalog) prove() error {
	position, err := c.provablePosition()
	if err == nil {
		err = c.journal.ProveEnd(position, proofTimeout)
	}
	if errors.Is(err, journal.ErrBehind) {
		err = errLogHasChanged
	}
	result := proofCurrent
	if err != nil {
		result = proofFailed
	}
	c.metrics.proofs.WithLabelValues(result).Inc()
	return err
}

// provablePosition returns where the log must end, or why its end would prove nothing.
func (c *Catalog) provablePosition() (p LogPosition, err error) {
	if err := c.journal.Rejected(); err != nil {
		return p, err
	}
	s := c.proofs.confirmed.Load()
	if c.Provisional() || c.journal.Outdated() || s.logPosition == "" {
		return p, errUnconfirmed
	}
	if c.proofs.lacksAccess(s) {
		return p, errAccessUnread
	}
	if at := slices.IndexFunc(s.holders, writesOutsideCluster); at >= 0 {
		return p, NoProofError("node " + strings.TrimPrefix(s.holders[at].Lease, NodeLeasePrefix) + " accepts writes outside the cluster")
	}
	if err := json.Unmarshal([]byte(s.logPosition), &p); err != nil {
		return p, fmt.Errorf("decode the database's log position: %w", err)
	}
	return p, nil
}

// writesOutsideCluster reports whether a node can acknowledge samples of which neither a replica nor the log knows.
func writesOutsideCluster(h Holder) bool {
	if !strings.HasPrefix(h.Lease, NodeLeasePrefix) {
		return false
	}
	var wal WALState
	return json.Unmarshal([]byte(h.About), &wal) != nil || wal.Writable
}
