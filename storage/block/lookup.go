package block

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"sort"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// This file finds series and labels in an index. A series matches a query if it satisfies all matchers, and the time from
// its first to its last sample overlaps the query's range. The file's mask must not hide it throughout that range.

// lookup is one query on one file.
type lookup struct {
	ctx  context.Context
	file *File
	root *root
	q    *series.Query

	candidates spans             // They include all matching series.
	unchecked  []*labels.Matcher // The matchers that candidates may not satisfy.
	partial    Tombstones        // Those that hide some candidates for a part of the query's range.

	window  int    // The number of blocks that each fetches at first.
	current *Index // The block that was read last.
	tests   []*test

	// For label lookups.
	certainSeries spans
	certainKnown  bool
	matched       map[int]spans // The matching series of the blocks that have been read.
	found         []string      // Scratch of addMatching.
	values        int           // How many addValues has found.
}

func (f *File) newLookup(ctx context.Context, t *root, q *series.Query) *lookup {
	return &lookup{ctx: ctx, file: f, root: t, q: q, window: maxWindow}
}

// lookUp plans a query and calls run.
func (f *File) lookUp(ctx context.Context, q *series.Query, run func(*lookup) error) error {
	t, release, err := f.root(ctx)
	if err != nil {
		return err
	}
	defer release()
	l := f.newLookup(ctx, t, q)
	if err := l.plan(); err != nil {
		return err
	}
	return unlessStopped(run(l))
}

// plan finds the candidates.
func (l *lookup) plan() error {
	if err := l.narrowByMatchers(); err != nil {
		return err
	}
	return l.narrowByMask()
}

// narrowByMatchers narrows the candidates by metric name, and then by postings for as long as those are smaller than the series
// blocks that they could save.
func (l *lookup) narrowByMatchers() (err error) {
	var names []*labels.Matcher
	var searches []valueSearch
	for _, m := range l.q.Matchers {
		switch label := l.root.label(m.Name); {
		case m.Name == labels.MetricName:
			names = append(names, m)
		case label == nil && !m.Matches(""):
			return nil
		case label == nil, m.Type == labels.MatchRegexp && m.Value == ".*":
		case l.root.whole != nil:
			l.unchecked = append(l.unchecked, m)
		default:
			searches = append(searches, newValueSearch(m, label))
		}
	}
	l.candidates = l.root.seriesOfMetrics(names)
	// A few of many values are likely to be selective.
	slices.SortFunc(searches, func(a, b valueSearch) int {
		return cmp.Compare(a.bytes*int64(b.label.values), b.bytes*int64(a.label.values))
	})
	for i := range searches {
		if s := &searches[i]; !l.costsMoreThan(s.bytes) {
			l.unchecked = append(l.unchecked, s.matcher)
		} else if l.candidates, err = l.file.narrow(l.ctx, l.root, s, l.candidates); err != nil {
			return err
		}
	}
	return nil
}

func (t *root) seriesOfMetrics(matchers []*labels.Matcher) (found spans) {
	metrics := t.metrics
	if len(matchers) == 0 && len(metrics) > 0 {
		return spans{{0, int32(t.series)}}
	}
	if i := slices.IndexFunc(matchers, func(m *labels.Matcher) bool { return m.Type == labels.MatchEqual }); i >= 0 {
		at, _ := sort.Find(len(metrics), func(k int) int { return strings.Compare(matchers[i].Value, metrics[k].name) })
		metrics = metrics[at:min(at+1, len(metrics))]
	}
	for i := range metrics {
		if matchesAll(matchers, metrics[i].name) {
			found = found.add(metrics[i].series)
		}
	}
	return found
}

// blocks yields the blocks that have one of the series and overlap the query's range, with the ranges from there on.
func (l *lookup) blocks(s spans) func(yield func(int, spans) bool) {
	return func(yield func(int, spans) bool) {
		for next := int32(0); len(s) > 0; s = s.from(next) {
			n := l.root.blockOf(max(next, s[0].first))
			b := &l.root.blocks[n]
			if b.minT <= l.q.MaxT && b.maxT >= l.q.MinT && !yield(n, s) {
				return
			}
			next = b.series.end
		}
	}
}

// locations yields where the blocks of some series are, from block first on.
func (l *lookup) locations(first int, s spans) iter.Seq[location] {
	return func(yield func(location) bool) {
		for n := range l.blocks(s) {
			if n >= first && !yield(l.root.blocks[n].location) {
				return
			}
		}
	}
}

// costsMoreThan reports whether the series blocks of the candidates have more than the given uncompressed size.
func (l *lookup) costsMoreThan(bytes int64) bool {
	for n := range l.blocks(l.candidates) {
		if bytes -= int64(l.root.blocks[n].raw); bytes < 0 {
			return true
		}
	}
	return false
}

// block returns a series block.
func (f *File) block(ctx context.Context, t *root, n int) (*Index, error) {
	if t.whole != nil {
		return t.whole, nil
	}
	b := &t.blocks[n]
	return readPart(ctx, f, b.location, func(body []byte) (*Index, error) {
		return parseSeriesBlock(f.file.Form, body, b, t.micros)
	})
}

// errStop ends an iteration early.
var errStop = errors.New("stop")

// each calls fn for each block in which some of the given candidates match, with their positions in it.
func (l *lookup) each(candidates spans, fn func(block int, matches []int32) error) error {
	var matches []int32
	window := partWindow{size: l.window}
	for n, rest := range l.blocks(candidates) {
		within := l.root.blocks[n].series
		if l.file.file.fetcher != nil && l.root.whole == nil {
			if err := window.advance(l.ctx, l.file, l.locations(n, rest)); err != nil {
				return err
			}
		}
		if l.current == nil || l.current.firstSeries != within.first {
			x, err := l.file.block(l.ctx, l.root, n)
			if err != nil {
				return err
			}
			l.current, l.tests = x, l.tests[:0]
			for _, m := range l.unchecked {
				l.tests = append(l.tests, newTest(&x.table, m))
			}
		}
		matches = matches[:0]
		for ; len(rest) > 0 && rest[0].first < within.end; rest = rest[1:] {
			for i := max(rest[0].first, within.first) - within.first; i < min(rest[0].end, within.end)-within.first; i++ {
				if l.current.minT[i] <= l.q.MaxT && l.current.maxT[i] >= l.q.MinT && passes(l.tests, int(i)) {
					matches = append(matches, i)
				}
			}
		}
		if !l.partial.Empty() {
			matches = slices.DeleteFunc(matches, l.hidden)
		}
		if len(matches) > 0 {
			if err := fn(n, matches); err != nil {
				return err
			}
		}
	}
	return nil
}

// Match calls fn for each matching series in file order, until it returns false. It holds one block at a time. Callers
// that keep the series use Find instead.
func (f *File) Match(ctx context.Context, q *series.Query, fn func(Entry) bool) error {
	return f.MatchFrom(ctx, q, 0, fn)
}

// MatchFrom is Match for the series whose Entry.Number is at least first. It does not read the blocks before that.
func (f *File) MatchFrom(ctx context.Context, q *series.Query, first int32, fn func(Entry) bool) error {
	return f.lookUp(ctx, q, func(l *lookup) error {
		l.window = firstWindow
		if first > 0 {
			l.candidates = l.candidates.without(spans{{0, first}})
		}
		return l.each(l.candidates, func(_ int, matches []int32) error {
			for _, i := range matches {
				if !fn(Entry{l.current, i}) {
					return errStop
				}
			}
			return nil
		})
	})
}

// AllMatch reports whether every series of the file, whatever its metric and time range, satisfies at least one of the selectors.
// It ignores the mask, because deleted series are still in the file. It reads series blocks only if the postings do not decide.
func (f *File) AllMatch(ctx context.Context, selectors [][]*labels.Matcher) (bool, error) {
	t, release, err := f.root(ctx)
	if err != nil {
		return false, err
	}
	defer release()
	unmatched := t.seriesOfMetrics(nil)
	for _, matchers := range selectors {
		l := f.newLookup(ctx, t, &series.Query{Matchers: matchers, MinT: minTime, MaxT: maxTime})
		if err := l.narrowByMatchers(); err != nil {
			return false, err
		}
		matched, err := l.confirm(appendIntersection(nil, l.candidates, unmatched))
		if err != nil {
			return false, err
		}
		unmatched = unmatched.without(matched)
	}
	return len(unmatched) == 0, nil
}

// confirm returns those of some candidates that also satisfy the unchecked matchers.
func (l *lookup) confirm(candidates spans) (matched spans, err error) {
	if len(l.unchecked) == 0 {
		return candidates, nil
	}
	err = l.each(candidates, func(_ int, matches []int32) error {
		matched = matched.addEach(l.current.firstSeries, matches)
		return nil
	})
	return matched, err
}

// Find returns the matching series in file order. The memory that they hold is added to the reservation of the context's query.
//
// Samples can be read from the entries only within the query's range, because copies lack the other page groups.
//
// If most of a block is needed, the entries refer to the cached block, so that wide queries share its label sets. Those are built
// on demand, and a caller that needs many reserves Entry.LabelBytes for each. Other series are copied, so that a narrow query holds no
// block. Their label sets come from pool, which all files of a query should share.
//
// If the query needs only labels and has a limit, Find returns at most that many series.
func (f *File) Find(ctx context.Context, q *series.Query, pool *LabelPool) ([]Entry, error) {
	return f.find(ctx, q, pool, f.file.Form.readableRange(q))
}

func (f *File) find(ctx context.Context, q *series.Query, pool *LabelPool, readable series.TimeRange) (found []Entry, err error) {
	var copies *Index
	err = f.lookUp(ctx, q, func(l *lookup) error {
		limited := q.NoSamples && q.Limit > 0
		if limited {
			l.window = firstWindow
		}
		return l.each(l.candidates, func(n int, matches []int32) error {
			x := l.current
			dense := x.isMostlyNeeded(matches, readable) // Whatever the limit, because sharing the block is cheaper than copying.
			if limited {
				matches = matches[:min(len(matches), q.Limit-len(found))]
			}
			count := int64(len(matches))
			bytes := count*entryBytes + x.tableBytes + int64(x.series())*labelCacheBytes
			if !dense {
				bytes = count*(entryBytes+copiedSeriesBytes) + x.groupBytes(matches, readable)
			}
			if err := budget.Reserve(ctx, bytes); err != nil {
				return err
			}
			if dense && x.labels == nil {
				x = x.withLabelCache()
				if l.root.whole == nil {
					f.indexes.put(indexKey{file: f.file.Name, offset: l.root.blocks[n].offset}, x)
				}
			} else if !dense {
				if copies == nil {
					copies = &Index{table: table{form: x.form}, readable: &readable}
				}
				copies.grow(len(matches))
			}
			found = slices.Grow(found, len(matches))
			for _, i := range matches {
				e := Entry{x, i}
				if !dense {
					shared, err := pool.get(ctx, e)
					if err != nil {
						return err
					}
					e = copies.copySeries(e, shared)
				}
				found = append(found, e)
			}
			if limited && len(found) >= q.Limit {
				return errStop
			}
			return nil
		})
	})
	return found, err
}

// Select is Find for callers that need every series' Ref. They may read all of its samples.
func (f *File) Select(ctx context.Context, q *series.Query) ([]Ref, error) {
	found, err := f.find(ctx, q, new(LabelPool), series.TimeRange{MinT: minTime, MaxT: maxTime})
	if err == nil && len(found) > 0 {
		err = budget.Reserve(ctx, int64(len(found))*(refBytes+found[0].LabelBytes()))
	}
	if err != nil {
		return nil, err
	}
	refs := make([]Ref, len(found))
	for i, e := range found {
		refs[i] = e.Ref()
	}
	return refs, nil
}
