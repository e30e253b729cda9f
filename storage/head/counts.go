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

type counts struct{ *Index }

func (c counts) All() int { return c.Limited() }

// OfMetric counts all series when it is first asked: without a limit nobody needs it.
func (c counts) OfMetric(name string) int {
	if c.byMetric == nil {
		c.byMetric = map[string]int{}
		c.byID.All(func(_ uint64, s *Series) bool {
			c.countMetric(s, 1)
			return true
		})
	}
	return c.byMetric[name]
}

// Matching implements Counts.
func (c counts) Matching(selectors [][]*promlabels.Matcher) []int {
	if now := c.matching.selectors; len(now) != len(selectors) || len(now) > 0 && &now[0] != &selectors[0] {
		c.matching = matchingCounts{selectors, make([]int, len(selectors))}
		c.byID.All(func(_ uint64, s *Series) bool {
			c.matching.add(s.Labels, 1)
			return true
		})
	}
	return c.matching.counts
}

// countSeries is for those that hold t.mu.
func (t *Index) countSeries(s *Series, n int) {
	t.countMetric(s, n)
	t.matching.add(s.Labels, n)
}

// countMetric is for those that hold t.mu.
func (t *Index) countMetric(s *Series, n int) {
	if t.byMetric == nil {
		return
	}
	name := s.Labels.Get(promlabels.MetricName)
	before, known := t.byMetric[name]
	switch {
	case before+n == 0:
		delete(t.byMetric, name)
	case known:
		t.byMetric[name] = before + n
	default:
		t.byMetric[strings.Clone(name)] = n // Else it would hold on to the series.
	}
}

// Limited is about how many series count towards the tenant's limit on active series.
func (t *Index) Limited() int { return t.Len() - int(t.exempt.Load()) }

// Exempt excludes a series from Limited.
func (t *Index) Exempt(s *Series) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !s.exempt && !s.Left() {
		s.exempt = true
		t.exempt.Add(1)
	}
}
