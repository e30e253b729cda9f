package block

import (
	"context"
	"errors"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// This file finds label names and values. It reads a series block only to decide on a string that the root and the postings leave
// open, and that no other file has contributed yet. Most files of a long range have no new names, and need only their root.

// certain returns the candidates that match whatever their series block says.
func (l *lookup) certain() spans {
	if l.certainKnown || len(l.unchecked) > 0 {
		return l.certainSeries
	}
	l.certainSeries, l.certainKnown = l.candidates, true
	if l.root.minT < l.q.MinT || l.root.maxT > l.q.MaxT {
		var inside spans
		for i := range l.root.blocks {
			if b := &l.root.blocks[i]; b.minT >= l.q.MinT && b.maxT <= l.q.MaxT {
				inside = inside.add(b.series)
			}
		}
		l.certainSeries = appendIntersection(nil, inside, l.candidates)
	}
	for _, hidden := range l.partial.series {
		l.certainSeries = l.certainSeries.without(hidden)
	}
	return l.certainSeries
}

// anyMatches reports whether one of some candidates matches.
func (l *lookup) anyMatches(some spans) (bool, error) {
	if some.intersects(l.certain()) {
		return true, nil
	}
	if len(some) == 0 {
		return false, nil
	}
	found, err := l.verify([]openValue{{first: some[0], all: some}}, nil)
	return len(found) > 0, err
}

// openValue is a string that belongs to the result if one of its series matches. The first candidates nearly always decide that,
// so the others are worked out only if they are needed.
type openValue struct {
	text       string
	all        spans // Its series, candidates or not, in ranges of any order.
	first      span  // The first range of candidates among them.
	candidates spans // All of those, or nil if they have not been needed.
}

// verify appends the values that have a matching series to found. It works in rounds, so that the blocks for all values are
// fetched together. Mostly a value's first block decides. A lookup reads each block at most once.
func (l *lookup) verify(open []openValue, found []string) ([]string, error) {
	if l.matched == nil && len(open) > 0 {
		l.matched = map[int]spans{}
	}
	var blocks []int
	for blocksPerValue := 1; len(open) > 0; blocksPerValue *= windowGrowth {
		blocks = blocks[:0]
		undecided := open[:0]
		for _, v := range open {
			matches, more := l.probeValue(&v, blocksPerValue, blocks)
			if matches {
				found = append(found, v.text)
			} else if len(more) > len(blocks) {
				undecided, blocks = append(undecided, v), more
			}
		}
		open = undecided
		if err := l.matchBlocks(blocks); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// probeValue is probe for the candidates of a value.
func (l *lookup) probeValue(v *openValue, limit int, unread []int) (matches bool, _ []int) {
	if v.candidates == nil {
		matches, more := l.probe(spans{v.first}, limit, unread)
		if hasEnoughToRead := len(more)-len(unread) == limit; matches || hasEnoughToRead {
			return matches, more
		}
		for i := range v.all {
			v.candidates = appendIntersection(v.candidates, v.all[i:i+1], l.candidates)
		}
		v.candidates = v.candidates.sorted()
	}
	return l.probe(v.candidates, limit, unread)
}

// probe reports whether one of some series is known to match. Otherwise it appends up to limit blocks that could tell to unread.
func (l *lookup) probe(some spans, limit int, unread []int) (matches bool, _ []int) {
	limit += len(unread)
	for n := range l.blocks(some) {
		matched, read := l.matched[n]
		if matched.intersects(some) {
			return true, nil
		}
		if !read {
			unread = append(unread, n)
		}
		if len(unread) == limit {
			break
		}
	}
	return false, unread
}

// matchBlocks adds some blocks to l.matched.
func (l *lookup) matchBlocks(blocks []int) error {
	slices.Sort(blocks)
	var within spans
	for _, n := range slices.Compact(blocks) {
		within, l.matched[n] = within.add(l.root.blocks[n].series), nil
	}
	l.window = maxWindow
	return l.each(appendIntersection(nil, within, l.candidates), func(n int, matches []int32) error {
		l.matched[n] = spans(nil).addEach(l.current.firstSeries, matches)
		return nil
	})
}

// addMatching adds to result those of n values that have a matching series, and returns how many of them it has afterwards, as
// far as they have candidates.
func (l *lookup) addMatching(result *StringSet, n int, value func(i int) (string, spans)) (int, error) {
	found := slices.Grow(l.found[:0], n)
	var open []openValue
	certain, added, known := l.certain(), result.cursor(), 0
	for i := range n {
		text, list := value(i)
		first, hasCandidates := list.firstCommon(l.candidates)
		switch {
		case !hasCandidates:
		case list.intersects(certain):
			found = append(found, text)
		case added.advanceTo(text):
			known++
		default:
			open = append(open, openValue{text: text, all: list, first: first})
		}
	}
	found, err := l.verify(open, found)
	if err != nil {
		return 0, err
	}
	l.found = found
	return known + len(found), result.Add(l.ctx, found)
}

// HasNewNames reports whether the file has a metric name that known lacks, or a label name if metrics is false. It reads only the root.
func (f *File) HasNewNames(ctx context.Context, metrics bool, known *StringSet) (bool, error) {
	index, release, err := f.root(ctx)
	if err != nil {
		return false, err
	}
	defer release()
	if metrics {
		return !known.hasAll(len(index.metrics), func(i int) string { return index.metrics[i].name }), nil
	}
	return !known.has(labels.MetricName) || !known.hasAll(len(index.labels), func(i int) string { return index.labels[i].name }), nil
}

// LabelValues adds the values of a label in the matching series to result. If q has a limit, it may leave out all values but
// that many of the lowest.
func (f *File) LabelValues(ctx context.Context, name string, q *series.Query, result *StringSet) error {
	index, release, err := f.root(ctx)
	if err != nil {
		return err
	}
	defer release()
	metrics, label := index.metrics, index.label(name)
	isName := name == labels.MetricName
	if !isName && label == nil {
		return nil
	}
	l := f.newLookup(ctx, index, q)
	if err := l.plan(); err != nil {
		return err
	}
	switch {
	case isName:
		lists := make(spans, len(metrics))
		return unlessStopped(l.addValues(result, len(metrics), func(i int) (string, spans) {
			lists[i] = metrics[i].series
			return metrics[i].name, lists[i : i+1]
		}))
	case index.whole == nil && l.costsMoreThan(label.postingsBytes()):
		return l.valuesByPostings(label, result)
	}
	var values []string
	return l.each(l.candidates, func(_ int, matches []int32) error {
		values = l.current.appendLabelValues(values[:0], name, matches)
		return result.Add(ctx, values)
	})
}

func (l *rootLabel) postingsBytes() (n int64) {
	for i := range l.blocks {
		n += int64(l.blocks[i].raw)
	}
	return n
}

func (l *lookup) valuesByPostings(label *rootLabel, result *StringSet) error {
	window := maxWindow
	if l.q.Limit > 0 {
		window = firstWindow
	}
	return l.file.eachPostings(l.ctx, l.root, label.blocks, window, func(_ int, p *postings) error {
		return l.addValues(result, len(p.values), func(i int) (string, spans) { return p.values[i], p.seriesOf(i) })
	})
}

// addValues is addMatching for the next n values of a label. It returns errStop when the file has contributed as many as the
// query's limit. It takes growing batches, so that it needs few rounds of reads if few values match.
func (l *lookup) addValues(result *StringSet, n int, value func(i int) (string, spans)) error {
	size := n
	if l.q.Limit > 0 {
		size = min(n, l.q.Limit)
	}
	for from := 0; from < n; from, size = from+size, size*windowGrowth {
		added, err := l.addMatching(result, min(size, n-from), func(i int) (string, spans) { return value(from + i) })
		if err != nil {
			return err
		}
		l.values += added
		if l.q.Limit > 0 && l.values >= l.q.Limit {
			return errStop
		}
	}
	return nil
}

// LabelNames adds the label names of the matching series to result. If q has a limit, it may leave out all but that many.
func (f *File) LabelNames(ctx context.Context, q *series.Query, result *StringSet) error {
	index, release, err := f.root(ctx)
	if err != nil {
		return err
	}
	defer release()
	l := f.newLookup(ctx, index, q)
	if err := l.plan(); err != nil {
		return err
	}
	var names []string
	var open []*rootLabel
	var postingsBytes int64
	uncertain := index.series - l.certain().count()
	for i := range index.labels {
		label := &index.labels[i]
		if label.series > uncertain || label.series == index.series { // Then one of the certain series has it, or any match.
			names = append(names, label.name)
		} else if !result.has(label.name) {
			open, postingsBytes = append(open, label), postingsBytes+label.postingsBytes()
		}
	}
	some, err := l.anyMatches(l.candidates)
	if err != nil || !some {
		return err
	}
	names = append(names, labels.MetricName)
	switch {
	case len(open) == 0, q.Limit > 0 && len(names) >= q.Limit:
	case index.whole == nil && l.costsMoreThan(postingsBytes):
		names, err = l.namesByPostings(open, names)
	default:
		names, err = l.namesBySeries(open, names)
	}
	if err != nil {
		return err
	}
	return result.Add(ctx, names)
}

// namesByPostings appends those of the open labels that a matching series has.
func (l *lookup) namesByPostings(open []*rootLabel, names []string) ([]string, error) {
	// In each round, a label that is still open checks more of its postings blocks.
	for from, to := 0, 1; len(open) > 0; from, to = to, to*windowGrowth {
		var blocks []rootPostings
		var owners []string
		for _, label := range open {
			for _, b := range label.blocks[from:min(to, len(label.blocks))] {
				blocks, owners = append(blocks, b), append(owners, label.name)
			}
		}
		var undecided []openValue
		err := l.file.eachPostings(l.ctx, l.root, blocks, maxWindow, func(block int, p *postings) error {
			v, hasCandidates := openValue{text: owners[block], all: p.series}, false
			for i := range p.values {
				if p.seriesOf(i).intersects(l.certain()) {
					names = append(names, owners[block])
					return nil
				}
				if first, found := p.seriesOf(i).firstCommon(l.candidates); found && (!hasCandidates || first.first < v.first.first) {
					v.first, hasCandidates = first, true
				}
			}
			if hasCandidates {
				undecided = append(undecided, v)
			}
			return nil
		})
		if err == nil {
			names, err = l.verify(undecided, names)
		}
		if err != nil {
			return nil, err
		}
		names = sortedUnique(names)
		open = slices.DeleteFunc(open, func(label *rootLabel) bool {
			_, found := slices.BinarySearch(names, label.name)
			return found || to >= len(label.blocks)
		})
	}
	return names, nil
}

// namesBySeries is namesByPostings for candidates whose series blocks are smaller than those postings.
func (l *lookup) namesBySeries(open []*rootLabel, names []string) ([]string, error) {
	missing := make(map[string]bool, len(open))
	for _, label := range open {
		missing[label.name] = true
	}
	l.window = firstWindow
	err := l.each(l.candidates, func(_ int, matches []int32) error {
		l.current.eachName(matches, func(name string) {
			if missing[name] {
				names = append(names, name)
				delete(missing, name)
			}
		})
		if len(missing) == 0 {
			return errStop
		}
		return nil
	})
	return names, unlessStopped(err)
}

// unlessStopped returns nil for errStop.
func unlessStopped(err error) error {
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}
