package journal

import (
	"context"
	"time"

	"herringbone/storage/catalog/logstore"
)

// This file is for the tests of package catalog, which exercise the log with real commits.

// TestHooks reach into a journal. All but Database and DetachLog need a log.
type TestHooks struct{ j *Journal }

// ForTests returns the journal's hooks.
func (j *Journal) ForTests() TestHooks { return TestHooks{j} }

// Database returns the database, whose transactions bypass the log.
func (h TestHooks) Database() *Database { return h.j.db }

// DetachLog makes the database forget its log position.
func (h TestHooks) DetachLog(ctx context.Context) error { return h.j.detachLog(ctx) }

// Poll does one round of RunLog. Without lookAhead, it is the cheap round of an idle node.
func (h TestHooks) Poll(ctx context.Context, lookAhead bool) error {
	return h.j.log.pollOnce(ctx, lookAhead)
}

// Interval returns the time between polls.
func (h TestHooks) Interval() time.Duration { return h.j.log.Interval }

// Index lists the checkpoints and trim marks.
func (h TestHooks) Index(ctx context.Context) (logstore.Index, error) {
	return h.j.log.objects.Index(ctx)
}

// Position returns the position of a database that may be behind or empty.
func (h TestHooks) Position(ctx context.Context) (Position, error) {
	s, err := h.j.log.state(ctx)
	return s.Position, err
}

// AppendEntry appends an entry even if nothing has changed.
func (h TestHooks) AppendEntry(ctx context.Context) error {
	return h.j.log.submit(ctx, &logRequest{force: true})
}

// ForgetFailure makes the journal assume that the bucket is available.
func (h TestHooks) ForgetFailure() { h.j.log.failing.Store(false) }

// StartEpochAfterStaleListing starts an epoch as if the listing of the log had lacked its last entry.
func (h TestHooks) StartEpochAfterStaleListing(ctx context.Context) error {
	r := &reconciler{bucketLog: h.j.log}
	if err := r.look(ctx); err != nil {
		return err
	}
	r.view.Last--
	return r.takeOver(ctx, true)
}
