package access

import (
	"context"
	"time"

	"herringbone/storage/series"
)

// This file tells a node about deleted tenants, including those whose deletion it has missed entirely.

// Deletions returns the deletions as last read. The caller must not modify them.
func (g *Authenticator) Deletions() series.Deletions {
	if k := g.snapshot.Load(); k != nil {
		return k.deletions
	}
	return nil
}

// LastDeletion returns the ID of the delete request with which a previous owner of the name was deleted, or "".
func (g *Authenticator) LastDeletion(name series.Tenant) string {
	if k := g.snapshot.Load(); k != nil {
		return k.deleted[name]
	}
	return ""
}

// confirmTimeout limits how long a request waits for its 503 during a catalog outage.
const confirmTimeout = 2 * time.Second

var errDeletionsUnknown = series.Errorf(series.ErrNotReady, "cannot confirm access to the tenant because the catalog is unavailable")

// ConfirmDeletions returns nil if Deletions has every deletion that has begun to erase data, and Forget has been called for it.
// Either the database or the catalog log can show that.
func (g *Authenticator) ConfirmDeletions(ctx context.Context) error {
	if g.knowsDeletions() || g.provenWithin(RevocationDelay) {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var proofErr error
	confirmed := make(chan bool, 2)
	go func() { confirmed <- g.ConfirmDeletionsInDatabase(ctx) == nil }()
	go func() {
		proofErr = g.prove(ctx)
		confirmed <- proofErr == nil
	}()
	for range cap(confirmed) {
		if <-confirmed {
			return nil
		}
	}
	return proofErr
}

// ConfirmDeletionsInDatabase is ConfirmDeletions without the log. Only a node with the database notices that a deletion starts, and stops the tenant's writes.
func (g *Authenticator) ConfirmDeletionsInDatabase(ctx context.Context) error {
	if g.knowsDeletions() {
		return nil
	}
	read := make(chan error, 1)
	go func() { read <- g.refresh(ctx, time.Now()) }() // It is shared with other callers, so it ignores cancellation.
	select {
	case <-ctx.Done():
	case <-time.After(confirmTimeout):
	case err := <-read: // Follow logs the cause of an error.
		if err == nil {
			return nil
		}
	}
	return errDeletionsUnknown
}

// knowsDeletions is ConfirmDeletionsInDatabase without a read. A deletion waits for RevocationDelay before it erases anything.
func (g *Authenticator) knowsDeletions() bool {
	k := g.snapshot.Load()
	return !g.Shared || k != nil && age(k.readAt) < RevocationDelay
}

// age is time.Since, including time during which the machine was suspended and the monotonic clock stood still.
func age(t time.Time) time.Duration { return max(time.Since(t), time.Since(t.Round(0))) }

// confirmOwner isolates a deleted tenant from a new tenant with the same name, even if the node has missed the deletion.
// Writes continue during a catalog outage, and do not wait for the catalog then.
func (g *Authenticator) confirmOwner(ctx context.Context, i *identity, need Requirement) error {
	if i.operator || g.knowsDeletions() {
		return nil
	}
	if need.Right != Write {
		return g.ConfirmDeletions(ctx)
	}
	failed := g.failedRead.Load()
	i.unconfirmed = failed != nil && age(*failed) < modeValidity || g.ConfirmDeletionsInDatabase(ctx) != nil
	return nil
}

// Unconfirmed reports whether the node may have missed a deletion of the tenant that a request writes to.
func Unconfirmed(ctx context.Context) bool {
	i, err := identityFrom(ctx)
	return err != nil || i.unconfirmed
}

// forgetDeleted calls Forget for the deletions that have started or finished since the previous read of the catalog. Without
// one, those are the deletions since the node started.
func (g *Authenticator) forgetDeleted(before, now *snapshot) {
	if g.Forget == nil || before != nil && before.version == now.version {
		return
	}
	for name, id := range now.deletions {
		if before == nil && !now.deletions.Before(name, g.started) ||
			before != nil && (before.deletions[name] != id || before.deleted[name] != now.deleted[name]) {
			g.Forget(name)
		}
	}
}
