package head

import (
	"context"
	"math"

	promlabels "github.com/prometheus/prometheus/model/labels"
	promstorage "github.com/prometheus/prometheus/storage"

	"herringbone/storage/budget"
)

// intersection is the series that are in all of some lists. Unlike an index.Postings, it can be searched again and again.
// Without lists, it is every series.
type intersection []refIterator

// intersect returns the series that satisfy all matchers. Equality matchers cost nothing until the result is searched.
// If there are others, all matches are collected into one list, whose memory is added to the tally.
func (t *Index) intersect(ctx context.Context, matchers []*promlabels.Matcher, memory *budget.Tally) (intersection, error) {
	t.indexAll()
	var lists intersection
	for _, m := range selective(matchers) {
		value, ok := onlyValue(m)
		if !ok {
			list, err := t.collect(ctx, matchers, memory)
			return intersection{{list: list}}, err
		}
		lists = append(lists, refIterator{list: t.postings.refsOf(promlabels.Label{Name: m.Name, Value: value})})
	}
	return lists, nil
}

// onlyValue returns the value of a matcher such as job="a" or job=~"a".
func onlyValue(m *promlabels.Matcher) (value string, ok bool) {
	if m.Type == promlabels.MatchEqual {
		return m.Value, m.Value != ""
	}
	if m.Type == promlabels.MatchRegexp && len(m.SetMatches()) == 1 {
		value = m.SetMatches()[0]
	}
	return value, value != ""
}

func (t *Index) collect(ctx context.Context, matchers []*promlabels.Matcher, memory *budget.Tally) (list refList, err error) {
	var refused error
	err = t.Search(ctx, matchers, func(s *Series) (more bool) {
		before := cap(list.distances)
		list.add(posting(s.ID))
		if grown := cap(list.distances) - before; grown > 0 {
			refused = memory.Add(2 * int64(grown)) // With the portions, and the array that was replaced.
		}
		return refused == nil
	})
	if err != nil {
		return refList{}, err
	}
	return list, refused
}

// maxLen returns an upper bound for the number of series.
func (x intersection) maxLen() int {
	n := math.MaxInt
	for i := range x {
		n = min(n, x[i].list.len())
	}
	return n
}

// rewind starts a new search.
func (x intersection) rewind() {
	for i := range x {
		x[i].next, x[i].at = 0, 0
	}
}

// skipTo returns ref if all lists have that series. Otherwise it returns a later series before which they have none in
// common, or 0 if they have no more. Between calls of rewind, ref must not decrease, and a result of 0 ends the search.
func (x intersection) skipTo(ref promstorage.SeriesRef) promstorage.SeriesRef {
	for i := range x {
		if !x[i].Seek(ref) {
			return 0
		}
		if x[i].at != ref {
			return x[i].at
		}
	}
	return ref
}
