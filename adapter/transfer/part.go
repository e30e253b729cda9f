package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"
)

// opener opens a querier for a range of milliseconds, both ends included.
type opener func(minT, maxT int64) (storage.Querier, error)

// part is a block, the head of a Prometheus server, or its whole data directory.
type part struct {
	name       string
	minT, maxT int64 // Both included.
	external   labels.Labels
	open       opener
	samples    uint64 // The number in the block's meta.json; 0 if it does not apply.
}

func blockPart(b *Block, block *tsdb.Block) part {
	p := part{name: "block " + b.Name, minT: b.Meta.MinTime, maxT: b.Meta.MaxTime - 1, external: b.Labels}
	p.open = func(minT, maxT int64) (storage.Querier, error) { return tsdb.NewBlockQuerier(block, minT, maxT) }
	if b.Meta.Stats.NumTombstones == 0 {
		p.samples = b.Meta.Stats.NumSamples
	}
	return p
}

// Selection says which samples to import, and with which labels.
type Selection struct {
	MinT, MaxT int64               // Milliseconds, both included.
	Selectors  [][]*labels.Matcher // Series that match any of them, including the block's external labels. nil: all.
	// Labels are added to series that lack them, as Prometheus adds its external labels. They replace the external
	// labels of a block. An empty value removes the label.
	Labels map[string]string
}

// eachDay calls f for each UTC day of the selected range of p, because a node stores each day in separate files.
func (s *Selection) eachDay(p part, f func(q storage.Querier, minT, maxT int64) error) error {
	for minT, end := max(p.minT, s.MinT), min(p.maxT, s.MaxT); minT <= end; {
		maxT := min(end, (stepOf(minT, day)+1)*day-1)
		q, err := p.open(minT, maxT)
		if err == nil {
			err = errors.Join(f(q, minT, maxT), q.Close())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		minT = maxT + 1
	}
	return nil
}

// excludes reports whether a selector rules out all series with the given external labels.
func excludes(matchers []*labels.Matcher, external labels.Labels) bool {
	return slices.ContainsFunc(matchers, func(m *labels.Matcher) bool { return external.Has(m.Name) && !m.Matches(external.Get(m.Name)) })
}

// selects reports whether a part with the given external labels can have selected series.
func (s *Selection) selects(external labels.Labels) bool {
	return s.Selectors == nil || slices.ContainsFunc(s.Selectors, func(matchers []*labels.Matcher) bool { return !excludes(matchers, external) })
}

// series selects from a part with the given external labels.
func (s *Selection) series(ctx context.Context, q storage.Querier, external labels.Labels) storage.SeriesSet {
	selectors := s.Selectors
	if selectors == nil {
		selectors = [][]*labels.Matcher{nil}
	}
	var sets []storage.SeriesSet
	for _, matchers := range selectors {
		if excludes(matchers, external) {
			continue
		}
		matchers = slices.DeleteFunc(slices.Clone(matchers), func(m *labels.Matcher) bool { return external.Has(m.Name) })
		if len(matchers) == 0 {
			matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, "", "")) // The TSDB's matcher for all series.
		}
		sets = append(sets, q.Select(ctx, true, nil, matchers...))
	}
	return storage.NewMergeSeriesSet(sets, 0, storage.ChainedSeriesMerge)
}

// rename returns a function that gives a series of a part the labels it is imported with.
func (s *Selection) rename(external labels.Labels) func(labels.Labels) labels.Labels {
	return func(ls labels.Labels) labels.Labels {
		if external.IsEmpty() && len(s.Labels) == 0 {
			return ls
		}
		b := labels.NewBuilder(ls)
		external.Range(func(l labels.Label) { b.Set(l.Name, l.Value) })
		for name, value := range s.Labels {
			if value == "" || external.Has(name) || !ls.Has(name) {
				b.Set(name, value)
			}
		}
		return b.Labels()
	}
}
