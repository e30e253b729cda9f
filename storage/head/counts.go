package head

import (
	"strings"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// Counts are the series that a tenant has. They are exact while Registry.MayAdd is asked.
type Counts interface {
	All() int
	OfMetric(name string) int
	// OfTeam returns how many series have a value of a label, and how many values have series.
	OfTeam(label, value string) (series, teams int)
	// Matching is how many match each of several selectors. They are counted anew when another slice is given.
	Matching(selectors [][]*promlabels.Matcher) []int
}

// matchingCounts are how many series match some selectors.
type matchingCounts struct {
	selectors [][]*promlabels.Matcher
	counts    []int
}

func (c *matchingCounts) add(ls promlabels.Labels, n int) {
	for i, matchers := range c.selectors {
		if series.Matches(ls, matchers) {
			c.counts[i] += n
		}
	}
}

// counts implements Counts for the series of an index, with or without history. Index.mu guards it.
type counts struct {
	index      *Index
	activeOnly bool
	total      int
	byMetric   map[string]int // nil until it is needed.
	byTeam     teamCounts
	matching   matchingCounts
	owned      func(*Series) bool // See Index.SetOwned. nil means all.
}

func (c *counts) All() int { return c.total }

func (c *counts) includes(s *Series) bool { return !s.isExempt() && c.covers(s) }

// covers is like includes, but also accepts exempt series.
func (c *counts) covers(s *Series) bool {
	return (!c.activeOnly || !s.isHistory()) && (c.owned == nil || s.isExempt() || c.owned(s))
}

// SetOwned restricts the counts to the series whose keys owns accepts. Its result for a key must never change.
func (t *Index) SetOwned(owns func(key []byte) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var key []byte
	owned := func(s *Series) bool {
		key = canonical(key, s.Labels)
		return owns(key)
	}
	for _, c := range []*counts{&t.active, &t.withHistory} {
		*c = counts{index: t, activeOnly: c.activeOnly, owned: owned}
		c.each(func(*Series) { c.total++ })
	}
}

// Owned is Len without the series that SetOwned has excluded.
func (t *Index) Owned() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.withHistory.total + int(t.exempt.Load())
}

func (c *counts) each(fn func(*Series)) {
	c.index.byID.All(func(_ uint64, s *Series) bool {
		if c.includes(s) {
			fn(s)
		}
		return true
	})
}

// OfMetric counts all series when it is first asked: without a limit nobody needs it.
func (c *counts) OfMetric(name string) int {
	if c.byMetric == nil {
		c.byMetric = map[string]int{}
		c.each(func(s *Series) { c.countMetric(s, 1) })
	}
	return c.byMetric[name]
}

// Matching implements Counts.
func (c *counts) Matching(selectors [][]*promlabels.Matcher) []int {
	if now := c.matching.selectors; len(now) != len(selectors) || len(now) > 0 && &now[0] != &selectors[0] {
		c.matching = matchingCounts{selectors, make([]int, len(selectors))}
		c.each(func(s *Series) { c.matching.add(s.Labels, 1) })
	}
	return c.matching.counts
}

// countSeries is for those that hold t.mu.
func (t *Index) countSeries(s *Series, n int) {
	t.withHistory.add(s, n)
	t.active.add(s, n)
	if s.isHistory() {
		t.count.historyBytes.Add(int64(n) * indexedSeriesBytes(s))
	}
}

func (c *counts) add(s *Series, n int) {
	if c.includes(s) {
		c.total += n
		c.countMetric(s, n)
		c.byTeam.add(s, n)
		c.matching.add(s.Labels, n)
	}
}

func (c *counts) countMetric(s *Series, n int) {
	if c.byMetric == nil {
		return
	}
	name := s.Labels.Get(promlabels.MetricName)
	before, known := c.byMetric[name]
	switch {
	case before+n == 0:
		delete(c.byMetric, name)
	case known:
		c.byMetric[name] = before + n
	default:
		c.byMetric[strings.Clone(name)] = n // Else it would hold on to the series.
	}
}

// Limited is about how many series count towards the tenant's limit on active series.
func (t *Index) Limited() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.withHistory.All()
}

// Exempt excludes a series from all Counts.
func (t *Index) Exempt(s *Series) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !s.isExempt() && !s.Left() {
		t.countSeries(s, -1)
		s.traits.Or(traitExempt)
		t.countSeries(s, 1)
		t.exempt.Add(1)
	}
}
