package sql

import (
	"context"
	"crypto/x509"
	"errors"
	"os"
	"time"

	"herringbone/sql/duck"
	"herringbone/sql/syntax"
	"herringbone/storage/series"
)

// This file has what the protocols (sql/httpapi, sql/pgwire and sql/flightsql) need in addition to Engine.Run.

// Client is what the client of a database protocol says about itself.
type Client struct {
	Tenant         string // Empty if the client specified none.
	User, Password string // In token mode, the password is the token.
	Address, Agent string
	Chains         [][]*x509.Certificate // The chains with which the TLS handshake verified the client's certificate.
}

// Context ends when the statement times out, is cancelled or is closed.
func (a *Answer) Context() context.Context { return a.query.ctx }

// Deadline returns the time at which the statement times out.
func (a *Answer) Deadline() time.Time {
	t, _ := a.query.ctx.Deadline()
	return t
}

// Interrupted returns an error if the statement has timed out or was cancelled. Next notices that only between batches.
func (a *Answer) Interrupted() error {
	if err := a.query.ctx.Err(); err != nil && a.err == nil {
		a.err = a.query.shown(err)
	}
	return a.err
}

// Busy reports whether a statement is waiting for a worker.
func (e *Engine) Busy() bool { return e.opts.Pool.Busy() }

// TempFile returns a file in the data directory that disappears when it is closed.
func (e *Engine) TempFile() (*os.File, error) {
	f, err := os.CreateTemp(e.opts.Pool.Dir(), "result-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// UsedParams returns the values of the numbered parameters that occur in text. The engine rejects any others.
func UsedParams(text string, values []any) duck.Params {
	p := duck.Params{Named: map[string]any{}}
	for _, use := range syntax.Placeholders(text) {
		if use.Number <= len(values) {
			p.Named[use.Name()] = values[use.Number-1]
		}
	}
	return p
}

// closeGaps names the parameters from UsedParams if the statement does not use all numbers up to its highest.
func (r *Request) closeGaps() {
	if n := len(r.Params.Named); n == 0 || len(r.Params.Positional) > 0 || syntax.CountParams(r.SQL) <= n {
		return
	}
	named := map[string]any{}
	for number, value := range r.Params.Named {
		named[syntax.NamePrefix+number] = value
	}
	r.SQL, r.Params.Named = syntax.NameParams(r.SQL, 0, len(r.SQL)), named
}

// Grant is the permission to query a tenant.
type Grant struct {
	// Context is cancelled if the client loses access. context.Cause returns the reason.
	Context context.Context
	Tenant  series.Tenant
	Engine  *Engine
	// End must be called when the grant is no longer in use.
	End func()
}

// Authorize authenticates a client and checks that it may read its tenant. The errors have a status.Of.
type Authorize func(context.Context, Client) (*Grant, error)

// WriteTemp calls write, which adds bytes to a TempFile, unless that would use the space that is reserved for the WAL.
func (e *Engine) WriteTemp(bytes int64, write func() error) error {
	return e.disk.WriteTemp(bytes, write)
}
