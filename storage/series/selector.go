package series

import (
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
)

// maxMatcherBytes limits the values that a matcher lists, except for metric names. A label with more is not matched.
const maxMatcherBytes = 64 << 10

// maxSelectorLabels bounds the search for a label's name. Of further labels, only the metric name is matched.
const maxSelectorLabels = 64

// Selector builds one selector that matches a list of series, and few others. It uses the labels that all of them have, such as
// the metric name and instance. The zero value is ready to use.
type Selector struct {
	series int
	common []labelValues // The labels of the first series.
}

type labelValues struct {
	name   string
	series int // How many series in a row have the label, from the first one on. It stops growing at too many values.
	values []string
	known  map[string]int // Indexes in values.
	last   string         // Consecutive series have most values in common.
	bytes  int
}

// Add adds the series with the given key, which may be malformed.
func (s *Selector) Add(key []byte) {
	position := 0
	HashLabels(key, func(name, value []byte) uint64 {
		if l := s.find(name, position); l != nil && l.series == s.series {
			l.add(value)
		}
		position++
		return 0
	})
	s.series++
}

// find returns a label of the first series, or nil. Most series have it at the same position.
func (s *Selector) find(name []byte, position int) *labelValues {
	if position < len(s.common) && s.common[position].name == string(name) {
		return &s.common[position]
	}
	for i := range s.common {
		if s.common[i].name == string(name) {
			return &s.common[i]
		}
	}
	if s.series > 0 || len(s.common) >= maxSelectorLabels && string(name) != labels.MetricName {
		return nil
	}
	s.common = append(s.common, labelValues{name: string(name), known: map[string]int{}})
	return &s.common[len(s.common)-1]
}

func (l *labelValues) add(value []byte) {
	if l.last != string(value) {
		i, found := l.known[string(value)]
		if !found {
			i = len(l.values)
			l.values, l.bytes = append(l.values, string(value)), l.bytes+len(value)
			l.known[l.values[i]] = i
		}
		l.last = l.values[i]
	}
	if l.bytes <= maxMatcherBytes || l.name == labels.MetricName {
		l.series++
	}
}

// Matchers returns the selector.
func (s *Selector) Matchers() []*labels.Matcher {
	var matchers []*labels.Matcher
	for _, l := range s.common {
		if l.series < s.series {
			continue
		}
		if len(l.values) == 1 {
			matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, l.name, l.values[0]))
			continue
		}
		values := slices.Clone(l.values)
		for i, v := range values {
			values[i] = regexp.QuoteMeta(v)
		}
		if m, err := labels.NewMatcher(labels.MatchRegexp, l.name, strings.Join(values, "|")); err == nil { // Invalid UTF-8 cannot be matched.
			matchers = append(matchers, m)
		}
	}
	return matchers
}
