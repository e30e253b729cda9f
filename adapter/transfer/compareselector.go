package transfer

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
)

// maxMatcherBytes limits the values that a matcher lists, except for metric names. A label with more is not matched.
const maxMatcherBytes = 16 << 10

// batchSelector builds a selector that matches a batch of series, and few others. Series of other sources must be left
// out, because a remote read fails if any series that it matches has been downsampled.
type batchSelector struct {
	series int
	counts map[string]int             // The number of series with each label.
	values map[string]map[string]bool // By label name.
}

func newBatchSelector() *batchSelector {
	return &batchSelector{counts: map[string]int{}, values: map[string]map[string]bool{}}
}

func (b *batchSelector) add(ls labels.Labels) {
	b.series++
	ls.Range(func(l labels.Label) {
		if b.counts[l.Name] == 0 {
			b.values[l.Name] = map[string]bool{}
		}
		b.counts[l.Name]++
		b.values[l.Name][l.Value] = true
	})
}

func (b *batchSelector) full() bool {
	return b.series >= comparedSeries || len(b.values[labels.MetricName]) >= comparedMetrics
}

// matchers selects by the metric names, and by the labels that every series has, such as instance and the added labels.
func (b *batchSelector) matchers() ([]*labels.Matcher, error) {
	metrics, err := labels.NewMatcher(labels.MatchRegexp, labels.MetricName, b.pattern(labels.MetricName))
	if err != nil {
		return nil, err
	}
	matchers := []*labels.Matcher{metrics}
	for _, name := range slices.Sorted(maps.Keys(b.counts)) {
		if name == labels.MetricName || b.counts[name] < b.series {
			continue
		}
		pattern := b.pattern(name)
		if len(pattern) > maxMatcherBytes {
			continue
		}
		if m, err := labels.NewMatcher(labels.MatchRegexp, name, pattern); err == nil { // Invalid UTF-8 cannot be matched.
			matchers = append(matchers, m)
		}
	}
	return matchers, nil
}

// pattern returns a regular expression for the values of a label.
func (b *batchSelector) pattern(name string) string {
	values := slices.Sorted(maps.Keys(b.values[name]))
	for i, v := range values {
		values[i] = regexp.QuoteMeta(v)
	}
	return strings.Join(values, "|")
}

// excludeOthers adds a matcher against each label that the node's matching series have, but no series of the batch has.
// If the lookup fails, it adds none: the selector still matches the whole batch.
func (b *batchSelector) excludeOthers(ctx context.Context, n *Node, matchers []*labels.Matcher, minT, maxT int64) []*labels.Matcher {
	form := url.Values{"match[]": {selector(matchers)}, "start": {formatTime(minT)}, "end": {formatTime(maxT)}}
	response, err := n.sendOnce(ctx, request{
		method: http.MethodPost, path: "api/v1/labels", body: []byte(form.Encode()),
		header: map[string]string{"Content-Type": "application/x-www-form-urlencoded"},
	})
	var names []string
	if err != nil || decodeData(response, &names) != nil {
		return matchers
	}
	for _, name := range names {
		if b.counts[name] == 0 {
			matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, name, ""))
		}
	}
	return matchers
}
