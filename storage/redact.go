package storage

import (
	"context"
	"errors"
	"slices"
	"syscall"

	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/series"
)

// redactedError stands for an error whose text may contain the names of tenants or of their files. Its own text is safe
// to show to any client. errors.Is and errors.As still see the cause.
type redactedError struct{ cause error }

func (e redactedError) Unwrap() error { return e.cause }

func (e redactedError) Error() string {
	const hint = " (see the server log for details)"
	if errno, ok := errors.AsType[syscall.Errno](e.cause); ok {
		return errno.Error() + hint
	}
	for _, known := range []error{catalog.ErrUnavailable, context.DeadlineExceeded, context.Canceled} {
		if errors.Is(e.cause, known) {
			return known.Error() + hint
		}
	}
	return "storage error" + hint
}

// redactor returns a function that logs an error from flushing g and hides its text. One flush covers all tenants, and
// its error reaches every client whose write, delete or readiness probe depends on it, also through other nodes. If g
// has only the default tenant, there is nothing to hide.
func (s *Store) redactor(g *generation) func(error) error {
	shared := slices.ContainsFunc(g.Tenants(), func(m *head.Tenant) bool { return m.ID != series.DefaultTenant })
	return func(err error) error {
		if err == nil || !shared {
			return err
		}
		s.log.Warn("could not flush a WAL segment", "segment", g.seq, "err", err)
		return redactedError{err}
	}
}
