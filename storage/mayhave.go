package storage

import (
	"context"
	"fmt"
	"slices"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// MayHave returns the indexes of those wanted series that may have raw samples in a time range, or downsampled data that has
// replaced some. It leaves out only series that a read would not find.
//
// It looks at this node's memory and the catalog's snapshot, and opens no file. It does not contact other shards either, so it
// rules out no series of a tenant that has any.
func (s *Store) MayHave(ctx context.Context, t series.Tenant, times series.TimeRange, wanted []series.Identified) ([]int, error) {
	var hasOtherShards bool
	view, snapshot, err := s.readView(ctx, t, head.NeedSamples(times.MinT, times.MaxT), func() error {
		hasOtherShards = len(s.shards.Shards(t)) > 0
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("look up series: %w", err)
	}
	defer view.Close()
	var memory []*head.Tenant
	for _, g := range view.Generations {
		if m := g.Tenant(t); m != nil && m.Meets(times.MinT, times.MaxT) {
			memory = append(memory, m)
		}
	}
	files := originalsIn(snapshot, t, times)
	var found []int
	for i, w := range wanted {
		inMemory := func(m *head.Tenant) bool { return m.MayHave(w.Identity, times.MinT, times.MaxT) }
		if hasOtherShards || files.mayHave(w.Metric) || slices.ContainsFunc(memory, inMemory) {
			found = append(found, i)
		}
	}
	return found, nil
}

// originalFiles are files of raw samples, and of downsampled data that has replaced some.
type originalFiles struct {
	files    []*manifest.File
	byMetric map[string]bool // The results of mayHave.
}

func originalsIn(snapshot *manifest.Snapshot, t series.Tenant, times series.TimeRange) *originalFiles {
	o := &originalFiles{byMetric: map[string]bool{}}
	for _, kind := range snapshot.Kinds(t) {
		for _, f := range snapshot.Files(t, kind, times.MinT, times.MaxT) {
			if kind == manifest.Samples || f.SamplesDropped {
				o.files = append(o.files, f)
			}
		}
	}
	return o
}

// mayHave reports whether a metric is within the names of one of the files.
func (o *originalFiles) mayHave(metric []byte) bool {
	if len(o.files) == 0 {
		return false
	}
	may, known := o.byMetric[string(metric)]
	if !known {
		name := []*promlabels.Matcher{promlabels.MustNewMatcher(promlabels.MatchEqual, promlabels.MetricName, string(metric))}
		may = slices.ContainsFunc(o.files, func(f *manifest.File) bool { return f.NamesMayMatch(name) })
		o.byMetric[string(metric)] = may
	}
	return may
}
