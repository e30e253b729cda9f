package storage

import (
	"context"
	"errors"

	"herringbone/storage/head"
	"herringbone/storage/series"
)

// errMetadataDeclined does not fail a write, because clients send their metadata again and again.
var errMetadataDeclined = errors.New("too much metadata is waiting for the catalog, or the tenant has sent more than can be stored")

// metadataRecordBytes is what a WAL record of metadata adds to the size of a generation. A generation that has only
// metadata is then not empty, so a flush ends its segment, and no replay brings back the metadata of a deleted tenant.
const metadataRecordBytes = 1

// putMetadata makes metadata durable in the WAL, on a quorum of replicas in a cluster. It does not
// wait for the catalog, so that samples are accepted during a catalog outage; Run stores it there soon.
func (s *Store) putMetadata(ctx context.Context, t series.Tenant, list []series.Metadata) error {
	for range maxWriteAttempts {
		if err := s.opts.Peers.Ready(); err != nil {
			return err
		}
		if stored, err := s.logMetadata(ctx, t, list); stored || err != nil {
			return err
		}
	}
	return series.Errorf(series.ErrOverload, "the replicas keep starting new WAL segments; retry the request")
}

// logMetadata makes one attempt. It returns false if the other replicas have moved to a later generation.
func (s *Store) logMetadata(ctx context.Context, t series.Tenant, list []series.Metadata) (stored bool, err error) {
	now := s.now()
	changed, ok := s.catalog.NewMetadata(t, list, now)
	if !ok {
		return false, errMetadataDeclined
	}
	if len(changed) == 0 {
		return true, nil
	}
	g, err := s.begin(ctx)
	if err != nil {
		return false, err
	}
	defer g.writers.Done() // The segment must not be flushed before the catalog has queued the metadata.
	w := head.NewRecordWriter()
	w.Begin(t)
	w.Metadata(now.UnixMilli(), changed)
	g.Grow(metadataRecordBytes)
	pos, number, err := g.log(w, 0)
	if err == nil {
		err = g.segment.Sync(pos)
	}
	if err != nil {
		return false, series.Classify(err)
	}
	placed, err := s.opts.Peers.Wait(ctx, g.seq, number)
	if err != nil {
		return false, err
	}
	if placed.Generation > g.seq {
		return false, s.Follow(placed.Generation)
	}
	s.catalog.RememberMetadata(t, changed, now.UnixMilli())
	s.wake()
	return true, nil
}

// Metadata implements series.MetadataSource.
func (s *Store) Metadata(ctx context.Context, t series.Tenant, metric string, limit int) ([]series.Metadata, error) {
	return s.catalog.Metadata(ctx, t, metric, limit)
}
