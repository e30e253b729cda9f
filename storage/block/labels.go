package block

import (
	"context"
	"errors"
	"slices"
	"sort"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// coversFile reports whether the query's range includes all samples of the file.
func (l *lookup) coversFile() bool {
	return !slices.ContainsFunc(l.root.blocks, func(b rootBlock) bool { return b.minT < l.q.MinT || b.maxT > l.q.MaxT })
}

// anyMatches reports whether one of some candidates matches. exact means that all candidates do.
func (l *lookup) anyMatches(some spans, exact bool) (bool, error) {
	if exact || len(some) == 0 {
		return len(some) > 0, nil
	}
	for n := range l.blocks(some) {
		matched, known := l.matched[n]
		if !known { // Each block is read at most once, however many values are checked.
			within := l.root.blocks[n].series
			err := l.each(appendIntersection(nil, spans{within}, l.candidates), func(_ int, matches []int32) error {
				for _, i := range matches {
					matched = matched.add(span{within.first + i, within.first + i + 1})
				}
				return nil
			})
			if err != nil {
				return false, err
			}
			l.matched[n] = matched
		}
		if len(appendIntersection(nil, matched, some)) > 0 {
			return true, nil
		}
	}
	return false, nil
}

func (l *lookup) exact() bool { return len(l.unchecked) == 0 && l.coversFile() }

// everySeries reports whether every series of the file is a candidate.
func (l *lookup) everySeries() bool {
	return len(l.candidates) == 1 && l.candidates[0] == span{0, int32(l.root.series)}
}

// LabelNames returns the sorted label names of the matching series.
func (f *File) LabelNames(ctx context.Context, q *series.Query) (names []string, err error) {
	err = f.lookUp(ctx, q, func(l *lookup) error {
		used := make([]bool, len(l.root.labels))
		all := l.everySeries() && l.exact()
		some := all
		if !all {
			err := l.each(l.candidates, func(_ int, matches []int32) error {
				some = true
				l.current.eachName(matches, func(name string) {
					if i, ok := sort.Find(len(used), func(i int) int { return strings.Compare(name, l.root.labels[i].name) }); ok {
						used[i] = true
					}
				})
				if !slices.Contains(used, false) {
					return errStop
				}
				return nil
			})
			if err != nil && !errors.Is(err, errStop) {
				return err
			}
		}
		for i := range used {
			if all || used[i] {
				names = append(names, strings.Clone(l.root.labels[i].name))
			}
		}
		if some {
			names = sortedUnique(append(names, labels.MetricName))
		}
		return nil
	})
	return names, err
}

// EachLabelValue calls add with the values of a label in the matching series, some at a time. Values can repeat, and share
// their memory with the index, so add must copy those that it keeps.
func (f *File) EachLabelValue(ctx context.Context, name string, q *series.Query, add func(values []string) error) error {
	return f.lookUp(ctx, q, func(l *lookup) error {
		switch label := l.root.label(name); {
		case name == labels.MetricName:
			return l.metricNames(add)
		case label == nil:
			return nil
		case l.root.whole == nil && l.costsMoreThan(label.postingsBytes()):
			return l.valuesByPostings(label, add)
		}
		var values []string
		return l.each(l.candidates, func(_ int, matches []int32) error {
			values = l.current.appendLabelValues(values[:0], name, matches)
			return add(values)
		})
	})
}

func (l *rootLabel) postingsBytes() (n int64) {
	for i := range l.blocks {
		n += int64(l.blocks[i].raw)
	}
	return n
}

func (l *lookup) metricNames(add func([]string) error) error {
	var names []string
	var some spans
	exact := l.exact()
	for i := range l.root.metrics {
		m := &l.root.metrics[i]
		some = appendIntersection(some[:0], spans{m.series}, l.candidates)
		if found, err := l.anyMatches(some, exact); err != nil {
			return err
		} else if found {
			names = append(names, m.name)
		}
	}
	return add(names)
}

func (l *lookup) valuesByPostings(label *rootLabel, add func([]string) error) error {
	var some spans
	var values []string
	exact := l.exact()
	for _, b := range label.blocks {
		p, err := l.file.postings(l.ctx, l.root, b.location)
		if err != nil {
			return err
		}
		values = values[:0]
		for i, v := range p.values {
			some = appendIntersection(some[:0], p.seriesOf(i), l.candidates)
			if found, err := l.anyMatches(some, exact); err != nil {
				return err
			} else if found {
				values = append(values, v)
			}
		}
		if err := add(values); err != nil {
			return err
		}
	}
	return nil
}
