package access

import (
	"context"
	"errors"
	"fmt"
	"time"

	"herringbone/storage/catalog"
)

// This file confirms tokens and tenants from the catalog log while the database is unavailable.
//
// A proof shows that the snapshot had every logged change when the proof began, so it counts like a read that began then. It does not
// extend MaxStaleness: a change may have missed the log, and the deletion of a tenant relies on that limit.

// Prover is the part of the catalog that works without its database. See catalog.Catalog.AllowProofs.
type Prover interface {
	// ProveCurrent returns nil if Authenticator.Version has every change that was logged before the call.
	ProveCurrent(ctx context.Context) error
	AccessChanged() <-chan struct{}
}

// UseProofs lets the Authenticator of a cluster node fall back to the log. Call it before Follow.
func (g *Authenticator) UseProofs(p Prover) { g.prover.Store(&p) }

// accessChanged returns a channel that receives a value when the catalog should be read at once.
func (g *Authenticator) accessChanged() <-chan struct{} {
	if p := g.prover.Load(); p != nil {
		return (*p).AccessChanged()
	}
	return nil
}

// provenWithin reports whether a successful proof began less than maxAge ago.
func (g *Authenticator) provenWithin(maxAge time.Duration) bool {
	at := g.provenAt.Load()
	return at != nil && age(*at) < maxAge
}

// prove returns nil if the log shows that the snapshot is current. Its error is for clients, so it has the reason
// that the proof failed, but no details of the bucket.
func (g *Authenticator) prove(ctx context.Context) error {
	began, p := time.Now(), g.prover.Load()
	if p == nil {
		return errDeletionsUnknown
	}
	err := (*p).ProveCurrent(ctx)
	if reason, ok := errors.AsType[catalog.NoProofError](err); ok {
		return fmt.Errorf("%w; the catalog log cannot be used instead: %w", errDeletionsUnknown, reason)
	}
	if err != nil {
		return errDeletionsUnknown
	}
	g.provenAt.Store(&began)
	return nil
}

// unloggedWarning is part of the response to a change that reduces a token's access, and did not reach the log.
const unloggedWarning = "the change could not be written to the catalog log in the bucket; until it is, a node that cannot reach the catalog database may allow the token's previous access for up to one hour"

// changedToken applies a change to a token on this node, and returns the response to it.
func (a *API) changedToken(ctx context.Context, t Token) (TokenView, error) {
	ctx = context.WithoutCancel(ctx) // A change to the caller's own token cancels the request.
	t.Secret = ""
	view := TokenView{Token: t}
	if err := a.Gate.Read(ctx); err != nil {
		return view, err
	}
	if a.awaitLogged(ctx) != nil {
		view.Warning = unloggedWarning
	}
	return view, nil
}

func (a *API) awaitLogged(ctx context.Context) error {
	if a.AwaitLogged == nil {
		return nil
	}
	return a.AwaitLogged(ctx)
}
