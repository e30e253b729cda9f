package transfer

import (
	"cmp"
	"slices"
	"strings"
)

// period is a range of milliseconds, both ends included.
type period struct{ minT, maxT int64 }

// periods may overlap, and have any order.
type periods []period

// String lists the periods in order, and joins those that overlap or touch.
func (all periods) String() string {
	var joined periods
	for _, p := range slices.SortedFunc(slices.Values(all), func(a, b period) int { return cmp.Compare(a.minT, b.minT) }) {
		if last := len(joined) - 1; last >= 0 && p.minT <= joined[last].maxT+1 {
			joined[last].maxT = max(joined[last].maxT, p.maxT)
		} else {
			joined = append(joined, p)
		}
	}
	texts := make([]string, len(joined))
	for i, p := range joined {
		texts[i] = "from " + formatTime(p.minT) + " until " + formatTime(p.maxT+1)
	}
	return strings.Join(texts, ", and ")
}

// within returns the parts of the periods that are in a range.
func (all periods) within(minT, maxT int64) (parts periods) {
	for _, p := range all {
		if p.minT <= maxT && p.maxT >= minT {
			parts = append(parts, period{max(p.minT, minT), min(p.maxT, maxT)})
		}
	}
	return parts
}
