package block

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block/encoding"
)

// maxSeries is the highest number of series in a file.
const maxSeries = math.MaxInt32

// span is the series from first to end, excluding end.
type span struct{ first, end int32 }

// spans is a set of series, as sorted ranges that do not overlap.
type spans []span

// add appends a range that does not begin before the last one.
func (s spans) add(next span) spans {
	if n := len(s); n > 0 && s[n-1].end >= next.first {
		s[n-1].end = max(s[n-1].end, next.end)
		return s
	}
	return append(s, next)
}

// spanBytes is the memory of a span.
const spanBytes = 8

// addEach appends the series of a block that are at some positions. first is the number of the block's first series.
func (s spans) addEach(first int32, positions []int32) spans {
	for _, i := range positions {
		s = s.add(span{first + i, first + i + 1})
	}
	return s
}

// count returns the number of series.
func (s spans) count() (n int) {
	for _, one := range s {
		n += int(one.end - one.first)
	}
	return n
}

func (s spans) has(series int32) bool {
	s = s.from(series)
	return len(s) > 0 && s[0].first <= series
}

// intersects reports whether a series is in both sets.
func (s spans) intersects(other spans) bool {
	_, found := s.firstCommon(other)
	return found
}

// firstCommon returns the first range of the series that are in both sets.
func (s spans) firstCommon(other spans) (first span, found bool) {
	if len(s) > len(other) {
		s, other = other, s
	}
	for _, one := range s {
		other = other.from(one.first)
		if len(other) > 0 && other[0].first < one.end {
			return span{max(one.first, other[0].first), min(one.end, other[0].end)}, true
		}
	}
	return span{}, false
}

// from returns the ranges that end after a series.
func (s spans) from(series int32) spans {
	if len(s) == 0 || s[0].end > series {
		return s
	}
	low, high := 1, len(s)
	for low < high {
		if middle := int(uint(low+high) / 2); s[middle].end > series {
			high = middle
		} else {
			low = middle + 1
		}
	}
	return s[low:]
}

// appendIntersection appends the series that are in both sets to dst.
func appendIntersection(dst, a, b spans) spans {
	if len(a) > len(b) {
		a, b = b, a
	}
	for _, one := range a {
		b = b.from(one.first)
		for _, other := range b {
			if other.first >= one.end {
				break
			}
			dst = append(dst, span{max(one.first, other.first), min(one.end, other.end)})
		}
	}
	return dst
}

// without returns the series of s that are not in other.
func (s spans) without(other spans) (rest spans) {
	for _, one := range s {
		other = other.from(one.first)
		for _, o := range other {
			if o.first >= one.end {
				break
			}
			if o.first > one.first {
				rest = append(rest, span{one.first, o.first})
			}
			one.first = o.end
		}
		if one.first < one.end {
			rest = append(rest, one)
		}
	}
	return rest
}

// sorted turns ranges in any order into a set. It changes s.
func (s spans) sorted() spans {
	slices.SortFunc(s, func(a, b span) int { return cmp.Compare(a.first, b.first) })
	set := s[:0]
	for _, one := range s {
		set = set.add(one)
	}
	return set
}

// postings is a block of one label's values, with the series that have each of them.
type postings struct {
	values []string // Sorted.
	ends   []int32  // Where the series of each value end in series.
	series spans
	text   int // The total length of values.
}

func (p *postings) sizeBytes() int64 { return int64(p.text + 20*len(p.values) + 8*len(p.series)) }

func (p *postings) seriesOf(i int) spans {
	if i == 0 {
		return p.series[:p.ends[0]]
	}
	return p.series[p.ends[i-1]:p.ends[i]]
}

// add appends a value and its series.
func (p *postings) add(value string, series spans) {
	p.values, p.series = append(p.values, value), append(p.series, series...)
	p.ends = append(p.ends, int32(len(p.series)))
	p.text += len(value)
}

func (p *postings) appendTo(b []byte) []byte {
	b = (&table{symbols: p.values}).appendSymbols(b)
	for i := range p.values {
		b = binary.AppendUvarint(b, uint64(len(p.seriesOf(i))))
	}
	// Consecutive values often belong to neighbouring series, so each list starts relative to the previous one.
	var previous int32
	for i := range p.values {
		list := p.seriesOf(i)
		b = binary.AppendVarint(b, int64(list[0].first-previous))
		previous = list[0].first
		for k := 1; k < len(list); k++ {
			b = binary.AppendUvarint(b, uint64(list[k].first-list[k-1].end))
		}
	}
	for _, s := range p.series {
		b = binary.AppendUvarint(b, uint64(s.end-s.first))
	}
	return b
}

var errPostings = errors.New("malformed postings")

// parsePostings accepts any bytes. The file has the given number of series.
func parsePostings(body []byte, series int) (*postings, error) {
	c := &encoding.Cursor{Rest: body}
	var names table
	names.parseSymbols(c)
	p := &postings{values: names.symbols, ends: make([]int32, len(names.symbols))}
	total := 0
	for i, v := range p.values {
		n := c.Count(2)
		if total += n; n == 0 || total > len(c.Rest) || i > 0 && v <= p.values[i-1] {
			return nil, errPostings
		}
		p.ends[i], p.text = int32(total), p.text+len(v)
	}
	p.series = make(spans, total)
	var previous int64
	for i := range p.values {
		list := p.seriesOf(i)
		if previous += c.Varint(); previous < 0 || previous > int64(series) {
			return nil, errPostings
		}
		list[0].first = int32(previous)
		for k := 1; k < len(list); k++ {
			list[k].first = int32(c.Limited(uint64(series))) // Still relative to the end of the previous range.
		}
	}
	for i := range p.values {
		list, end := p.seriesOf(i), int64(0)
		for k := range list {
			first := end + int64(list[k].first)
			if end = first + int64(c.Limited(uint64(series))); end == first || end > int64(series) {
				return nil, errPostings
			}
			list[k] = span{int32(first), int32(end)}
		}
	}
	if c.Bad || len(c.Rest) != 0 {
		return nil, errPostings
	}
	return p, nil
}

func (f *File) postings(ctx context.Context, t *root, at location) (*postings, error) {
	return readPart(ctx, f, at, func(body []byte) (*postings, error) { return parsePostings(body, t.series) })
}

// eachPostings calls fn with some postings blocks and their positions in the list, until it returns an error or errStop. window is
// the number of blocks to fetch at first.
func (f *File) eachPostings(ctx context.Context, t *root, blocks []rootPostings, window int, fn func(i int, p *postings) error) error {
	ahead := partWindow{size: window}
	for i := range blocks {
		if f.file.fetcher != nil {
			if err := ahead.advance(ctx, f, postingsLocations(blocks[i:])); err != nil {
				return err
			}
		}
		p, err := f.postings(ctx, t, blocks[i].location)
		if err == nil {
			err = fn(i, p)
		}
		if err != nil {
			return unlessStopped(err)
		}
	}
	return nil
}

func postingsLocations(blocks []rootPostings) iter.Seq[location] {
	return func(yield func(location) bool) {
		for i := range blocks {
			if !yield(blocks[i].location) {
				return
			}
		}
	}
}

// blockOf returns the number of the postings block that would hold a value.
func (l *rootLabel) blockOf(value string) int {
	return max(sort.Search(len(l.blocks), func(i int) bool { return l.blocks[i].lowest > value })-1, 0)
}

// valueSearch is the plan to evaluate a matcher on postings. It looks for the values for which the matcher's result differs from
// that for a series without the label.
type valueSearch struct {
	matcher  *labels.Matcher
	label    *rootLabel
	excludes bool     // The matcher accepts a missing label, so the series that are found do not match.
	values   []string // If not nil, only these sorted values can differ.
	blocks   []int
	bytes    int64 // The uncompressed size of blocks.
}

func newValueSearch(m *labels.Matcher, l *rootLabel) valueSearch {
	s := valueSearch{matcher: m, label: l, excludes: m.Matches("")}
	first, last := 0, len(l.blocks)-1
	if negated := m.Type == labels.MatchNotEqual || m.Type == labels.MatchNotRegexp; negated == s.excludes {
		s.values = literalValues(m)
		if prefix := m.Prefix(); prefix != "" {
			first = l.blockOf(prefix)
			for last = first; last+1 < len(l.blocks) && strings.HasPrefix(l.blocks[last+1].lowest, prefix); {
				last++
			}
		}
	}
	for _, v := range s.values {
		s.blocks = append(s.blocks, l.blockOf(v))
	}
	for b := first; b <= last && s.values == nil; b++ {
		s.blocks = append(s.blocks, b)
	}
	s.blocks = slices.Compact(s.blocks)
	for _, b := range s.blocks {
		s.bytes += int64(l.blocks[b].raw)
	}
	return s
}

// literalValues returns the sorted values that a matcher names, or nil if it has a pattern.
func literalValues(m *labels.Matcher) []string {
	if m.Type == labels.MatchEqual || m.Type == labels.MatchNotEqual {
		return []string{m.Value}
	}
	return slices.Compact(slices.Sorted(slices.Values(m.SetMatches())))
}

// narrow returns the candidates that satisfy the search's matcher.
func (f *File) narrow(ctx context.Context, t *root, s *valueSearch, candidates spans) (spans, error) {
	var found spans
	values := s.values
	blocks := make([]rootPostings, len(s.blocks))
	for i, b := range s.blocks {
		blocks[i] = s.label.blocks[b]
	}
	err := f.eachPostings(ctx, t, blocks, maxWindow, func(n int, p *postings) error {
		for ; len(values) > 0 && s.label.blockOf(values[0]) == s.blocks[n]; values = values[1:] {
			if i, ok := slices.BinarySearch(p.values, values[0]); ok {
				found = appendIntersection(found, candidates, p.seriesOf(i))
			}
		}
		for i := 0; i < len(p.values) && s.values == nil; i++ {
			if s.matcher.Matches(p.values[i]) != s.excludes {
				found = appendIntersection(found, candidates, p.seriesOf(i))
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if s.excludes {
		return candidates.without(found.sorted()), nil
	}
	return found.sorted(), nil
}
