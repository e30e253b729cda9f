package remote

import (
	"errors"
	"path/filepath"

	"herringbone/storage/human"
	"herringbone/storage/series"
)

// Discard removes the queued samples of a deleted tenant, so that they are not sent under a name that may get a new owner.
func (f *Forwarder) Discard(t series.Tenant) error {
	var errs []error
	for _, q := range f.queues {
		q.mu.Lock()
		l := q.lanes[filepath.Join(q.dir, tenantLanesDir, string(t))]
		q.mu.Unlock()
		if l == nil {
			continue
		}
		size, err := l.discard()
		if errs = append(errs, err); size > 0 {
			q.log.Info("discarded the forwarding queue of a deleted tenant", "tenant", t, "size", human.Bytes(size))
		}
	}
	return errors.Join(errs...)
}

// discard removes all segments unsent, and returns their size.
func (l *lane) discard() (bytes int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_ = l.closeSegment() // The writers see the error.
	if l.cancel != nil {
		l.cancel()
	}
	for len(l.closed) > 0 {
		size, removeErr := l.removeOldest()
		bytes, err = bytes+size, errors.Join(err, removeErr)
	}
	return bytes, err
}
