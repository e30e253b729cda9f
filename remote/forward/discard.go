package forward

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"time"

	"herringbone/internal/fsys"
	"herringbone/internal/human"
	"herringbone/storage/series"
)

// Discard removes the queued samples of a deleted tenant, so that they are not sent under a name that may get a new owner.
func (f *Forwarder) Discard(t series.Tenant) error {
	var errs []error
	for _, q := range f.queues {
		errs = append(errs, q.discard(t, nil))
	}
	return errors.Join(errs...)
}

// discard spares the segments that were opened after the tenant's entry in deletions. A node that has missed the deletion may have some.
// Its earlier segments can also have writes of the name's next owner, which are then stored but not forwarded.
func (q *queue) discard(t series.Tenant, deletions series.Deletions) error {
	q.mu.Lock()
	l := q.lanes[filepath.Join(q.dir, tenantLanesDir, string(t))]
	q.mu.Unlock()
	if l == nil {
		return nil
	}
	size, err := l.discard(func(at time.Time) bool { return deletions.Before(t, at) })
	if size > 0 {
		q.log.Info("discarded the forwarding queue of a deleted tenant", "tenant", t, "size", human.Bytes(size))
	}
	return err
}

// discard removes segments unsent, up to the first that was opened after the deletion, and returns their size.
func (l *lane) discard(afterDeletion func(time.Time) bool) (bytes int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_ = l.closeSegment() // The writers see the error.
	for len(l.closed) > 0 && !afterDeletion(l.closed[0].opened) {
		if l.cancel != nil {
			l.cancel()
		}
		mixed := afterDeletion(l.closed[0].written)
		size, removeErr := l.removeOldest()
		if bytes, err = bytes+size, errors.Join(err, removeErr); mixed {
			l.queue.lose(size, "they share a segment with samples of a deleted tenant that had the same name", removeErr)
		}
	}
	return bytes, err
}

// DiscardDeleted discards the samples of tenants that were deleted since the last call, also across restarts. Calls must
// not overlap.
func (f *Forwarder) DiscardDeleted(deletions series.Deletions) error {
	var errs []error
	for _, q := range f.queues {
		errs = append(errs, q.discardDeleted(deletions))
	}
	return errors.Join(errs...)
}

func (q *queue) discardDeleted(deletions series.Deletions) error {
	name := filepath.Join(q.dir, queueDeletionsFile)
	text, err := os.ReadFile(name)
	if series.Exhausted(err) {
		return err
	}
	var seen map[series.Tenant]string
	if json.Unmarshal(text, &seen) != nil {
		seen = nil // Without a record, any deletion may be newer than the queued samples.
	}
	for t, id := range deletions {
		// A node that sees a deletion in progress rejects writes, so what was queued after that belongs to the name's next owner.
		if id == series.Deleting || id != seen[t] && seen[t] != series.Deleting {
			if err := q.discard(t, deletions); err != nil {
				return err
			}
		}
	}
	if maps.Equal(seen, deletions) {
		return nil
	}
	if text, err = json.Marshal(deletions); err != nil {
		return err
	}
	return fsys.Replace(name, text)
}
