package storage

import (
	"context"
	"errors"

	"github.com/oklog/ulid/v2"
	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// HasUnflushed reports whether the series of a partition may have samples in a time range that are not in files. If it returns false,
// all such samples that any node had acknowledged before the call are in files of the catalog.
func (s *Store) HasUnflushed(ctx context.Context, t series.Tenant, partition string, minT, maxT int64) (bool, error) {
	q := series.Query{Matchers: []*promlabels.Matcher{manifest.AllSeries}, MinT: minT, MaxT: maxT, Newest: true, Unsorted: true}
	if err := s.catalog.Current(ctx); err != nil {
		return false, err
	}
	// A separate compactor cannot read the memory of a single node, so that node flushes if it has such samples, as for a delete.
	flush := shardrpc.FlushForDelete(t, series.TimeRange{MinT: minT, MaxT: maxT}, shardrpc.Delete{ID: ulid.Make().String(), Matchers: q.Matchers})
	if err := s.flushNeighbours(ctx, flush); err != nil {
		return false, err
	}
	set, err := s.Unflushed(ctx, t, q)
	if err != nil {
		return false, err
	}
	var samples series.Samples
	for err == nil && samples.Len() == 0 && set.Next() {
		if one := set.At(); series.KeyMayHold(partition, one.Labels()) {
			err = one.Read(&samples) // The set also has series whose samples only surround the range.
		}
	}
	return samples.Len() > 0, errors.Join(err, set.Err(), set.Close())
}
