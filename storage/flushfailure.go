package storage

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// failure is why flushes fail, and since when. It is zero if the last one succeeded.
type failure struct {
	err   error
	since time.Time
	// outage means that the catalog or the bucket is unreachable, or rejects writes. See unload.go.
	outage bool
}

// failedLocked records how a flush ended.
func (s *Store) failedLocked(err error) {
	if err == nil {
		s.failure = failure{}
		return
	}
	if s.failure.err == nil {
		s.failure.since = s.now()
	}
	s.failure.err = err
	// Both dependencies report their failures as ErrOverload. Replicas and corrupt data do not.
	unavailable := errors.Is(err, series.ErrOverload) || errors.Is(err, catalog.ErrUnavailable)
	s.failure.outage = unavailable && !s.lacksResources(err)
	s.announceLocked() // Waiting writers may be able to continue: see beginAnother.
}

// lacksResources reports whether this machine is out of disk space, memory or descriptors, which more WAL would only make worse.
// PostgreSQL reports its own shortages with the same error numbers, either directly or through the catalog log.
func (s *Store) lacksResources(err error) bool {
	var postgres interface{ SQLState() string }
	fromServer := errors.As(err, &postgres) || s.sharesCatalog() && errors.Is(err, catalog.ErrUnavailable)
	return series.Exhausted(err) && !fromServer
}

// probeBucket returns an error if an object store still rejects writes after an outage has failed a flush. Without it, every
// attempt would read a generation back and encode it, only to fail at the first upload.
func (s *Store) probeBucket(ctx context.Context) error {
	s.mu.RLock()
	outage := s.failure.outage
	mustUpload := len(s.frozen) > 0 && s.frozen[0].seq > s.Flushed() // Otherwise another replica has flushed it.
	s.mu.RUnlock()
	if !outage || !mustUpload || s.bucket.Remote() == nil {
		return nil
	}
	// A node always uses the same name, so its next probe removes an object that this one leaves behind.
	name := fmt.Sprintf("%sprobe-%08x", owner.Directory, crc32.ChecksumIEEE([]byte(s.opts.Node)))
	w, err := s.bucket.Create(ctx, name)
	if err == nil {
		_, _ = io.WriteString(w, "probe\n") // Commit returns the error.
		err = w.Commit()
	}
	if err != nil && !errors.Is(err, bucket.ErrExists) {
		return fmt.Errorf("write to the bucket: %w", err)
	}
	_ = s.bucket.Delete(ctx, name) // A flush does not depend on deletes.
	return nil
}
