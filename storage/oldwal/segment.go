package oldwal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/fsys"
	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// batchSamples is how many samples are written at once.
const batchSamples = 5000

// segment is a file of an old WAL.
type segment struct {
	path     string
	number   uint64
	approved bool // See approvedSuffix.

	position manifest.DeletePosition // The deletes after it apply. It is zero if it is unknown, and then all do.
	located  bool                    // The position is known.
	flushed  map[uint64]uint64       // The last frame that is in files, by origin.
}

func (s segment) remove(files fsys.FS) error {
	if err := files.Remove(s.path); err != nil {
		return fmt.Errorf("remove a segment of an old WAL: %w", err)
	}
	_ = files.Remove(s.tenantsPath()) // Most segments have none, and it has no effect without its segment.
	return files.SyncDir(filepath.Dir(s.path))
}

// pass is one attempt to recover an old WAL, from its newest segment to its oldest.
type pass struct {
	*Recovery
	// held has the series with rejected samples. They are skipped in older segments, which might otherwise fill the same
	// timestamps with older values.
	held      map[tenantSeries]bool
	rejection error // The first one.
}

type tenantSeries struct {
	tenant series.Tenant
	key    string
}

func newPass(r *Recovery) *pass { return &pass{Recovery: r, held: map[tenantSeries]bool{}} }

// segmentRecovery is the recovery of one segment, and its outcome so far.
type segmentRecovery struct {
	*pass
	segment

	written int
	retry   bool // Some of its series are held.
	left    unrestored
	tenants map[series.Tenant]bool // Those that left counts.
}

// finish recovers a segment. It then removes the file, unless that must be retried or may have the only copy of something.
func (p *pass) finish(ctx context.Context, from segment) error {
	s := segmentRecovery{pass: p, segment: from, tenants: map[series.Tenant]bool{}}
	dir := filepath.Dir(s.path)
	if err := s.fillGaps(ctx); err != nil {
		return fmt.Errorf("%s, segment %d: %w", dir, s.number, err)
	}
	if s.written > 0 || !s.retry {
		p.Log.Info("recovered samples from an old WAL", "dir", dir, "segment", s.number, "samples", s.written)
	}
	switch {
	case s.retry:
		return nil
	case s.left == unrestored{}:
		return s.remove(p.Files)
	}
	tenants := slices.Sorted(maps.Keys(s.tenants))
	if err := saveTenants(s.tenantsPath(), tenants); err != nil {
		return err
	}
	kept, err := s.keep(p.Files)
	if err == nil {
		s.left.warn(p.Log, kept, tenants)
	}
	return err
}

// fillGaps writes the samples of the segment that the store is missing.
func (s *segmentRecovery) fillGaps(ctx context.Context) error {
	g := head.NewGeneration(head.NewRegistry(s.Limits))
	defer func() { g.Retire(time.Now()) }()
	if err := s.read(ctx, g); err != nil {
		return err
	}
	only, err := s.withheldTenants()
	if err != nil {
		return err
	}
	// Without the lease, a delete could commit between a comparison and the write that follows it.
	if err := s.Lease.Acquire(ctx); err != nil {
		return err
	}
	defer s.Lease.Release()
	for _, tenant := range g.Tenants() {
		if only != nil && !slices.Contains(only, tenant.ID) {
			continue
		}
		byMetric := map[string][]*head.Chunks{}
		for _, chunks := range tenant.All() {
			if s.held[tenantSeries{tenant.ID, seriesKey(chunks.Labels())}] {
				s.retry = true
				continue
			}
			name := chunks.Labels().Get(labels.MetricName)
			byMetric[name] = append(byMetric[name], chunks)
		}
		for name, list := range byMetric {
			if err := s.recoverMetric(ctx, metric{tenant.ID, name, list}); err != nil {
				return err
			}
		}
	}
	return nil
}

// read loads the frames that are not in files yet into g.
func (s *segmentRecovery) read(ctx context.Context, g *head.Generation) error {
	reader := head.NewRecordReader(g, time.Now().Unix())
	var stamps head.EarliestStamp
	report, err := wal.ReplayFile(s.Files, s.path, s.number, func(frame []byte) error {
		stamps.Add(frame)
		return reader.Definitions(frame)
	})
	if err != nil {
		return err
	}
	for _, d := range report.Damaged {
		s.Log.Error("skipped a corrupt record in an old WAL", "segment", d.Segment, "offset", d.Offset, "kept_in", d.Aside)
	}
	earliest, stamped := stamps.Position()
	if stamped && s.approved && !s.located {
		reader.Deletes, err = s.orderByStamps(ctx, earliest)
		if err != nil {
			return err
		}
	}
	_, err = wal.ReplayFile(s.Files, s.path, s.number, func(frame []byte) error {
		h, _ := head.ParseFrame(frame)
		if h.Origin != 0 && h.Number <= s.flushed[h.Origin] {
			return nil
		}
		return reader.Samples(frame)
	})
	return err
}

// orderByStamps is for an approved segment of an unreplicated node, which has no position but has stamps. It returns the
// deletes so far, which the reader applies only to the frames that precede them, and sets the position for later ones.
func (s *segmentRecovery) orderByStamps(ctx context.Context, earliest manifest.DeletePosition) (*head.Deletes, error) {
	if err := s.Catalog.Current(ctx); err != nil {
		return nil, err
	}
	// The version is read before the list, so that no delete falls between the two.
	s.position = manifest.DeletePosition{Version: s.Catalog.Snapshot().Version(), Time: math.MaxInt64}
	s.located = true
	missed, err := s.Catalog.DeletesAfter(ctx, "", earliest)
	return head.NewDeletes(missed.Requests, nil), err
}

// recoverMetric writes the missing samples of one metric.
func (s *segmentRecovery) recoverMetric(ctx context.Context, m metric) error {
	d, err := s.compare(ctx, m)
	if err != nil {
		return err
	}
	s.leave(m.tenant, d.left)
	var rejection error
	for batch := range d.missing.Parts(batchSamples) {
		if !s.Lease.Kept() {
			return fmt.Errorf("%s: %w", catalog.RecoveryLeasePrefix+s.Node, catalog.ErrLost)
		}
		written, err := s.Sink.Append(ctx, m.tenant, batch)
		switch {
		case errors.Is(err, series.ErrLimit) || errors.Is(err, series.ErrInvalid):
			rejection = err
		case err != nil:
			return err
		}
		for _, r := range written.Rejected {
			if r.Reason == series.ReasonDownsampled { // Unlike a limit, this does not pass.
				s.leave(m.tenant, unrestored{downsampled: r.Count})
			} else {
				rejection = errors.New(r.Example)
			}
		}
		s.written += written.Samples + written.Histograms
	}
	if rejection != nil {
		return s.holdRejected(ctx, m, rejection)
	}
	return nil
}

// leave records what is not restored for a tenant.
func (s *segmentRecovery) leave(t series.Tenant, u unrestored) {
	if u != (unrestored{}) {
		s.left.add(u)
		s.tenants[t] = true
	}
}

// holdRejected holds the series of a metric that still lack samples. A write does not report which ones it has rejected.
func (s *segmentRecovery) holdRejected(ctx context.Context, m metric, rejection error) error {
	s.retry = true
	if s.rejection == nil {
		s.rejection = fmt.Errorf("%s: samples of tenant %s were rejected: %w", filepath.Dir(s.path), m.tenant, rejection)
	}
	d, err := s.compare(ctx, m)
	if err != nil {
		return err
	}
	for _, entry := range d.missing.Entries {
		s.held[tenantSeries{m.tenant, string(entry.Key)}] = true
	}
	return nil
}
