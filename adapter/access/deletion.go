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

var errDeletionsUnknown = series.Errorf(series.ErrNotReady, "cannot check whether the tenant has been deleted because the catalog is unavailable")

// ConfirmDeletions returns nil if Deletions has every deletion that has begun to erase data, and Forget has been called for it.
// A deletion first waits for RevocationDelay, so the catalog is only read if the last read is older than that.
func (g *Authenticator) ConfirmDeletions(ctx context.Context) error {
	// The monotonic clock stands still while a machine is suspended, so the wall clock must agree.
	if k := g.snapshot.Load(); !g.Shared || k != nil && max(time.Since(k.readAt), time.Since(k.readAt.Round(0))) < RevocationDelay {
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

// forgetDeleted calls Forget for the deletions that have started or finished between two reads of the catalog.
func (g *Authenticator) forgetDeleted(before, now *snapshot) {
	if g.Forget == nil || before == nil || before.version == now.version {
		return
	}
	for name, id := range now.deletions {
		if before.deletions[name] != id || before.deleted[name] != now.deleted[name] {
			g.Forget(name)
		}
	}
}
