package plan

import (
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"
)

// This file formats the parts of a plan that EXPLAIN shows.

// Matchers are the conditions on labels in a plan.
func Matchers(matchers []*labels.Matcher) string {
	list := make([]string, len(matchers))
	for i, m := range matchers {
		list[i] = m.String()
	}
	return strings.Join(list, ", ")
}

// Span is a range of times in a plan; milliseconds, both included.
func Span(minT, maxT int64) string { return "[" + Instant(minT) + ", " + Instant(maxT) + "]" }

// Instant is a time in a plan, in milliseconds.
func Instant(t int64) string {
	switch t {
	case MinTime:
		return "-∞"
	case MaxTime:
		return "∞"
	}
	return time.UnixMilli(t).UTC().Format("2006-01-02T15:04:05.999Z")
}
