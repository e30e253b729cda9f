package telemetry

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// If Prometheus scrapes a node and writes the result back, self-monitoring would store every metric a second time.
// The node recognises such a copy by the value of idMetric, which it exposes but never stores itself.

const (
	ownJob   = "herringbone"
	idMetric = "herringbone_self_monitoring_id"
	// copyLookback is PromQL's default lookback: queries return a copy for that long after its last sample.
	copyLookback = 5 * time.Minute
	copyTimeout  = 2 * time.Second
)

// update scrapes the node, unless the store already receives its metrics from elsewhere.
func (m *Monitor) update(ctx context.Context, at time.Time) error {
	scraped, err := m.findCopy(ctx, at)
	found := !scraped.IsEmpty()
	switch {
	case err != nil: // Writes may still work, so the last decision stands.
		m.Logger.Debug("could not check whether this node's metrics are already stored", "err", err)
	case found && !m.paused:
		m.paused = true
		m.Logger.Info("pausing self-monitoring because a scraper writes this node's metrics to the store", "instance", scraped.Get("instance"))
		if labels.Equal(scraped, labels.FromStrings(labels.MetricName, idMetric, "job", ownJob, "instance", m.Instance)) { // The scraper continues the same series.
			m.last = nil
		}
	case !found && m.paused:
		m.paused = false
		m.Logger.Info("resuming self-monitoring")
	}
	if m.paused {
		return m.Finish(ctx, at)
	}
	return m.scrape(ctx, at)
}

// findCopy returns the labels of idMetric in a current copy of this node's metrics. They are empty if there is none.
func (m *Monitor) findCopy(ctx context.Context, at time.Time) (_ labels.Labels, err error) {
	if m.Source == nil {
		return labels.EmptyLabels(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	set, err := m.Source.Select(ctx, series.DefaultTenant, series.Query{
		MinT: at.Add(-copyLookback).UnixMilli(), MaxT: at.UnixMilli(), Newest: true,
		Matchers: []*labels.Matcher{
			labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, idMetric), labels.MustNewMatcher(labels.MatchEqual, "job", ownJob),
		},
	})
	if err != nil {
		return labels.EmptyLabels(), err
	}
	defer func() { err = errors.Join(err, set.Close()) }()
	var samples series.Samples
	for set.Next() {
		if err := set.At().Read(&samples); err != nil {
			return labels.EmptyLabels(), err
		}
		if n := len(samples.Values); n > 0 && samples.Values[n-1] == float64(m.ID) {
			return set.At().Labels().Copy(), nil
		}
	}
	return labels.EmptyLabels(), set.Err()
}
