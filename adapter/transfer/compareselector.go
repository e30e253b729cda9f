package transfer

import (
	"context"
	"net/http"
	"net/url"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// ignoreUsage matches every series. It tells a node that a read is not a use of the metrics that it selects.
var ignoreUsage = labels.MustNewMatcher(labels.MatchEqual, "__ignore_usage__", "")

// batchSelector builds a selector that matches a batch of series, and few others. Series of other sources must be left
// out, because a remote read fails if any series that it matches has been downsampled.
type batchSelector struct {
	common  series.Selector
	series  int
	metrics map[string]bool
	names   map[string]bool // Of labels.
}

func newBatchSelector() *batchSelector {
	return &batchSelector{metrics: map[string]bool{}, names: map[string]bool{}}
}

func (b *batchSelector) add(ls labels.Labels) {
	b.common.Add(series.AppendKey(nil, ls))
	b.series++
	b.metrics[ls.Get(labels.MetricName)] = true
	ls.Range(func(l labels.Label) { b.names[l.Name] = true })
}

func (b *batchSelector) full() bool {
	return b.series >= comparedSeries || len(b.metrics) >= comparedMetrics
}

func (b *batchSelector) matchers() []*labels.Matcher { return append(b.common.Matchers(), ignoreUsage) }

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
		if !b.names[name] {
			matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, name, ""))
		}
	}
	return matchers
}
