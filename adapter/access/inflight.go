package access

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// inFlight tracks running requests, so that they end when their token is revoked, changed or expires, their tenant
// is deleted, or the store starts to require tokens.
type inFlight struct {
	mu       sync.Mutex
	requests map[*request]struct{}
}

type request struct {
	identity  *identity
	need      Requirement
	deletions series.Deletions // When it was admitted.
	ctx       context.Context
	cancel    context.CancelCauseFunc
	done      chan struct{}
}

// begin returns r with the identity and with a context that recheck can cancel. The caller must call end.
func (f *inFlight) begin(r *http.Request, i *identity, need Requirement, deletions series.Deletions) (*http.Request, *request) {
	q := &request{identity: i, need: need, deletions: deletions, done: make(chan struct{})}
	ctx := withIdentity(r.Context(), i)
	if need.Right != Write {
		user, token := i.callerNames(r)
		ctx = queries.WithCaller(ctx, user, token)
	}
	q.ctx, q.cancel = context.WithCancelCause(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.requests == nil {
		f.requests = map[*request]struct{}{}
	}
	f.requests[q] = struct{}{}
	r = r.WithContext(q.ctx)
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = cancellableBody{r.Body, q.ctx}
	}
	return r, q
}

func (f *inFlight) end(q *request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.requests, q)
	q.cancel(nil)
	close(q.done)
}

// recheck cancels the requests that k no longer allows.
func (f *inFlight) recheck(k *snapshot) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for q := range f.requests {
		if err := k.stillAllows(q.identity, q.need); err != nil {
			q.cancel(err)
		} else if slices.ContainsFunc(q.identity.accessed(q.need), func(t series.Tenant) bool { return k.deletions[t] != q.deletions[t] }) {
			q.cancel(errTenantReplaced)
		}
	}
}

// errTenantReplaced is a 503, because the request may come from the name's next owner.
var errTenantReplaced = &httpError{http.StatusServiceUnavailable, "the tenant was deleted while the request was running"}

// accessed returns the tenants whose data a request accesses, unless tenants are disabled. Some routes only manage tenants.
func (i *identity) accessed(need Requirement) series.TenantSet {
	if need.Operator || need.OfAll || i.anonymous {
		return nil
	}
	return i.requested
}

const (
	// cancelledWithin bounds the wait for cancelled requests other than queries. One that takes longer is waiting for a
	// request body, which it will discard.
	cancelledWithin  = 5 * time.Second
	queriesEndWithin = 30 * time.Second
)

// awaitCancelled waits until a tenant's cancelled requests have returned. It fails if a query has not, because the
// name's next owner would see it.
func (f *inFlight) awaitCancelled(ctx context.Context, tenant series.Tenant) error {
	var cancelled []*request
	f.mu.Lock()
	for q := range f.requests {
		if q.ctx.Err() != nil && slices.Contains(q.identity.requested, tenant) {
			cancelled = append(cancelled, q)
		}
	}
	f.mu.Unlock()
	began := time.Now()
	for _, q := range cancelled {
		within := cancelledWithin
		if q.need.Right == Read {
			within = queriesEndWithin
		}
		select {
		case <-q.done:
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(max(within-time.Since(began), time.Millisecond)):
			if q.need.Right == Read {
				return httpErrorf(http.StatusServiceUnavailable, "tenant %s was not deleted because one of its queries has not ended yet; run the delete again", tenant)
			}
		}
	}
	return nil
}

// cancellableBody discards data that arrives after the request was cancelled.
type cancellableBody struct {
	io.ReadCloser
	ctx context.Context
}

func (b cancellableBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if lost := accessLost(b.ctx); lost != nil {
		return 0, lost
	}
	return n, err
}

// accessLost returns the reason if recheck has cancelled ctx, and otherwise nil.
func accessLost(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	reason := context.Cause(ctx)
	if _, ok := errors.AsType[*httpError](reason); ok {
		return reason
	}
	return nil
}

// errTokenRequired is a 503, so that a client that was admitted without its token being checked sends the request again.
var errTokenRequired = &httpError{http.StatusServiceUnavailable, "the tenant mode changed to token while the request was running; send the request again with a token"}

// deleting reports whether any of the requested tenants is being deleted.
func (k *snapshot) deleting(requested series.TenantSet) bool {
	return k != nil && slices.ContainsFunc(requested, func(name series.Tenant) bool {
		t := k.tenants[name]
		return t != nil && t.Deleting
	})
}

// currentToken returns a request's token as it is now, or an error if the request must end. admitted may be nil.
func (k *snapshot) currentToken(admitted *Token, need Requirement) (*Token, error) {
	if admitted == nil {
		return nil, nil
	}
	if admitted.declaredIn != nil {
		return admitted, k.checkDeclared(admitted)
	}
	token := k.tokens[admitted.ID]
	switch {
	case token == nil:
		return nil, errRevoked
	case token.expired(time.Now()):
		return nil, token.expiredError(need)
	case !slices.Equal(token.Selectors, admitted.Selectors):
		return nil, errAccessChanged
	}
	return token, nil
}

// stillAllows returns an error if the identity needs a token or its token is no longer valid, or its tenant is being deleted.
func (k *snapshot) stillAllows(i *identity, need Requirement) error {
	if k == nil {
		return nil
	}
	if k.mode == ByToken && i.token == nil && i.user == nil {
		return errTokenRequired
	}
	if i.user != nil {
		if err := i.user.check(need); err != nil {
			return err
		}
	}
	token, err := k.currentToken(i.token, need)
	if err != nil {
		return err
	}
	for _, name := range i.accessed(need) {
		if t := k.tenants[name]; t != nil && t.Deleting {
			return httpErrorf(http.StatusForbidden, "tenant %s is being deleted", name)
		}
		if token != nil && !token.covers(name) {
			return httpErrorf(http.StatusForbidden, "token %q does not have access to tenant %s", token.Name, name)
		}
	}
	return nil
}
