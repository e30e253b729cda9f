package pipeline

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// maxMatcherBytes limits the values that a matcher lists, except for metric names. A label with more is not matched.
const maxMatcherBytes = 64 << 10

// Selector builds one selector that matches a list of series, and few others. It uses the labels that all of them have, such as
// the metric name and instance. The zero value is ready to use.
type Selector struct {
	series int
	common map[string]*labelValues // The labels of the first series, unless they have too many values.
}

type labelValues struct {
	series int // How many series in a row have the label, from the first one on.
	values map[string]struct{}
	bytes  int
}

// Add adds the series with the given key, which may be malformed.
func (s *Selector) Add(key []byte) {
	if s.common == nil {
		s.common = map[string]*labelValues{}
	}
	series.HashLabels(key, func(name, value []byte) uint64 {
		s.addLabel(name, value)
		return 0
	})
	s.series++
}

func (s *Selector) addLabel(name, value []byte) {
	l := s.common[string(name)]
	if l == nil && s.series == 0 {
		l = &labelValues{values: map[string]struct{}{}}
		s.common[string(name)] = l
	}
	if l == nil || l.series != s.series {
		return
	}
	l.series++
	if _, known := l.values[string(value)]; known {
		return
	}
	l.values[string(value)] = struct{}{}
	l.bytes += len(value)
	if l.bytes > maxMatcherBytes && string(name) != metricName {
		delete(s.common, string(name))
	}
}

// Matchers returns the selector.
func (s *Selector) Matchers() []*labels.Matcher {
	var matchers []*labels.Matcher
	for _, name := range slices.Sorted(maps.Keys(s.common)) {
		l := s.common[name]
		if l.series < s.series {
			continue
		}
		values := slices.Sorted(maps.Keys(l.values))
		if len(values) == 1 {
			matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, name, values[0]))
			continue
		}
		for i, v := range values {
			values[i] = regexp.QuoteMeta(v)
		}
		if m, err := labels.NewMatcher(labels.MatchRegexp, name, strings.Join(values, "|")); err == nil { // Invalid UTF-8 cannot be matched.
			matchers = append(matchers, m)
		}
	}
	return matchers
}
