package iceberg

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v7"

	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

const (
	// loadTimeout is shorter than the HTTP timeouts of clients. DuckDB's is 30 seconds.
	loadTimeout    = 20 * time.Second
	flushedTimeout = 5 * time.Second
	longestPoll    = 250 * time.Millisecond
)

// Snapshot is the table metadata of one snapshot.
type Snapshot struct {
	Location string // The URL of the metadata object.
	Metadata json.RawMessage
}

// Load returns a snapshot that includes every flush and delete that was committed before the call. If there is none
// within loadTimeout, or files must be converted first, the error wraps series.ErrNotReady.
func (s *Service) Load(ctx context.Context, t Table) (Snapshot, error) {
	complete := s.completeBefore(ctx, t) // First, so that the snapshot has everything that was flushed by then.
	snapshot, err := s.load(ctx, t)
	if err == nil && complete != "" {
		snapshot.Metadata, err = withProperty(snapshot.Metadata, "herringbone.complete-before", complete)
	}
	return snapshot, err
}

// completeBefore returns "" if the time is unknown. The files are still readable then, for example while a shard is down.
func (s *Service) completeBefore(ctx context.Context, t Table) string {
	if s.opts.FlushedBefore == nil || t.kind != manifest.Samples {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, flushedTimeout)
	defer cancel()
	at, err := s.opts.FlushedBefore(ctx, t.Tenant)
	if err != nil {
		s.opts.Log.Warn("could not determine up to what time an Iceberg table is complete", "tenant", t.Tenant, "err", err)
		return ""
	}
	return at.UTC().Format(time.RFC3339)
}

func withProperty(metadata json.RawMessage, name, value string) (_ json.RawMessage, err error) {
	var fields map[string]json.RawMessage
	var properties map[string]string
	if json.Unmarshal(metadata, &fields) != nil || json.Unmarshal(fields["properties"], &properties) != nil || properties == nil {
		return nil, series.Errorf(series.ErrCorrupt, "the table metadata has no properties")
	}
	properties[name] = value
	if fields["properties"], err = json.Marshal(properties); err != nil {
		return nil, err
	}
	return json.Marshal(fields)
}

func (s *Service) load(ctx context.Context, t Table) (Snapshot, error) {
	position, err := s.opts.Catalog.Position(ctx)
	if err != nil {
		return Snapshot{}, err
	}
	var now *contents
	var first string  // The snapshot at the start. Its version proves nothing if the database has lost commits.
	var version int64 // Of the catalog at the start.
	deadline := time.Now().Add(loadTimeout)
	pauses := backoff.ExponentialBackOff{InitialInterval: 5 * time.Millisecond, MaxInterval: longestPoll, Multiplier: 2}
	for {
		row, err := s.opts.Catalog.IcebergTable(ctx, t.id())
		if err == nil {
			err = s.opts.Catalog.Current(ctx)
		}
		if err != nil {
			return Snapshot{}, err
		}
		at := s.opts.Catalog.Snapshot()
		if now == nil {
			first, version = row.Metadata, at.Version()
		}
		if now == nil || now.catalog != at || now.location != s.locationOf(position, row) {
			now = s.newContents(t, position, row)
		}
		if err := s.checkIntact(ctx, now); err != nil {
			return Snapshot{}, err
		}
		if row.Fingerprint == now.fingerprint || row.Metadata != "" && row.Metadata != first && row.Version >= version {
			snapshot, err := s.read(ctx, now, row.Metadata)
			if !errors.Is(err, bucket.ErrNotFound) {
				return snapshot, err
			}
			// The data files were moved to another bucket, or someone has deleted the directory.
			if err := s.opts.Catalog.DropIcebergTable(ctx, t.id()); err != nil {
				return Snapshot{}, err
			}
		}
		if err := now.checkConverted(); err != nil {
			return Snapshot{}, err
		}
		if time.Now().After(deadline) {
			return Snapshot{}, series.Errorf(series.ErrNotReady, "table %s has no up-to-date snapshot yet (%s); try again later",
				t.Name, cmp.Or(row.Status, "check that a node with the compact role is running"))
		}
		if !row.Requested {
			if err := s.opts.Catalog.RequestIcebergSnapshot(ctx, t.id()); err != nil {
				return Snapshot{}, err
			}
			s.poke()
		}
		if work.Sleep(ctx, pauses.NextBackOff()) != nil {
			return Snapshot{}, context.Cause(ctx)
		}
	}
}

// checkIntact fails if a file of the table is quarantined. Engines need not verify checksums, and would return wrong values.
func (s *Service) checkIntact(ctx context.Context, c *contents) error {
	quarantined, err := s.opts.Catalog.Quarantined(ctx)
	for _, q := range quarantined {
		if slices.ContainsFunc(c.files, func(f *manifest.File) bool { return f.ID == q.ID }) {
			return series.Errorf(series.ErrCorrupt, "table %s is unavailable because file %s is corrupt; restore the file from a backup, or delete its data", c.Name, q.Name)
		}
	}
	return err
}

// dropIfLost drops a table whose metadata object is missing, so that its other objects are not reused.
func (s *Service) dropIfLost(ctx context.Context, row catalog.IcebergTable) error {
	if row.Metadata == "" {
		return nil
	}
	o, err := s.opts.Bucket.Open(ctx, row.Metadata)
	if errors.Is(err, bucket.ErrNotFound) {
		return s.opts.Catalog.DropIcebergTable(ctx, row.ID)
	}
	if err != nil {
		return err
	}
	return o.Close()
}

func (s *Service) read(ctx context.Context, c *contents, name string) (Snapshot, error) {
	o, err := s.opts.Bucket.Open(ctx, name)
	if err != nil {
		return Snapshot{}, err
	}
	defer o.Close()
	text, err := io.ReadAll(io.NewSectionReader(o, 0, o.Size()))
	if err != nil {
		return Snapshot{}, fmt.Errorf("read %s: %w", name, err)
	}
	if !json.Valid(text) {
		return Snapshot{}, series.Errorf(series.ErrCorrupt, "%s is corrupt: delete it to have the table published again", name)
	}
	return Snapshot{c.url(name), text}, nil
}
