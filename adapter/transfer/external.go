package transfer

import (
	"context"
	"net/http"
	"net/url"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
)

// probedMetrics is the number of metrics from which checkLabels looks up one series each.
const probedMetrics = 10

// checkLabels warns, and calls Confirm, if the node has recent series that differ from those of p only by external
// labels. It runs once per import, and returns the same result afterwards.
func (i *Import) checkLabels(ctx context.Context, p part) error {
	if maxT := min(p.maxT, i.MaxT); !i.labelsChecked && maxT >= p.minT {
		i.labelsChecked = true
		if i.warnAboutLabels(ctx, p, maxT) && i.Confirm != nil {
			i.declined = i.Confirm()
		}
	}
	return i.declined
}

// warnAboutLabels reports whether external labels seem to be missing. A failed lookup does not count.
func (i *Import) warnAboutLabels(ctx context.Context, p part, maxT int64) bool {
	q, err := p.open(maxT-day, maxT)
	if err != nil {
		return false
	}
	defer func() { _ = q.Close() }()
	var imported, live labels.Labels
	differing, same, metrics := 0, 0, map[string]bool{}
	for set := i.series(ctx, q, p.external); len(metrics) < probedMetrics && set.Next(); {
		own := sorted(set.At().Labels())
		if metrics[own.Get(labels.MetricName)] {
			continue
		}
		metrics[own.Get(labels.MetricName)] = true
		twins, err := i.Writer.Node.twins(ctx, q, own, maxT-day)
		if err != nil {
			if !Temporary(err) && !misconfigured(err) && p.external.IsEmpty() && len(i.Labels) == 0 {
				i.Logf("Could not compare the labels with those of live series. If this Prometheus server has external labels, add them with --label.")
			}
			return false
		}
		ls := i.rename(p.external)(own)
		if slices.ContainsFunc(twins, func(twin labels.Labels) bool { return labels.Equal(twin, ls) }) {
			same++
		} else if len(twins) > 0 {
			differing, imported, live = differing+1, ls, twins[0]
		}
	}
	if differing > same {
		i.Logf("Warning: the imported series differ from live series only by external labels, so sums count both where they overlap. "+
			"For example, %v is imported, and the node has %v. If they come from the same server, stop the import and make them equal with --label.", imported, live)
	}
	return differing > same
}

// twins returns the node's series since minT that have the labels own, and otherwise only labels that the source lacks.
func (n *Node) twins(ctx context.Context, source storage.Querier, own labels.Labels, minT int64) ([]labels.Labels, error) {
	matchers := []*labels.Matcher{ignoreUsage}
	own.Range(func(l labels.Label) {
		matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, l.Name, l.Value))
	})
	var found []labels.Labels
	query := url.Values{"match[]": {selector(matchers)}, "start": {formatTime(minT)}, "limit": {"100"}}
	response, err := n.sendOnce(ctx, request{method: http.MethodGet, path: "api/v1/series", query: query})
	if err == nil {
		err = decodeData(response, &found)
	}
	return slices.DeleteFunc(found, func(ls labels.Labels) (other bool) {
		ls.Range(func(l labels.Label) {
			if !own.Has(l.Name) {
				values, _, _ := source.LabelValues(ctx, l.Name, nil)
				other = other || slices.Contains(values, l.Value)
			}
		})
		return other
	}), err
}
