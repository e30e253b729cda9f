package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"herringbone/bench/workload"
	"herringbone/storage/series"
)

// This file measures what it costs to read the day files of the size benchmark.

// addDashboards adds the cost of a dashboard that decompresses every page it needs. The nodes take turns, and round 0 is not timed.
func (r *sizeRun) addDashboards(ctx context.Context) error {
	if r.Rounds == 0 {
		return nil
	}
	queries, err := r.dashboard(ctx)
	if err != nil {
		return err
	}
	if r.proxy != nil {
		err := r.addNodeRow("Fetched for a dashboard, empty caches (kB)", func(s *workload.Server) (float64, error) { return r.fetchedKilobytes(ctx, s, queries) })
		if err != nil {
			return err
		}
	}
	cpu := map[*workload.Server]time.Duration{}
	var want [][]byte
	for round := range r.Rounds + 1 {
		err := r.eachServer(func(s *workload.Server) error {
			if !isHerringbone(s.Peer.Name) {
				return nil
			}
			var cost workload.Cost
			got, err := sendQueries(ctx, r.client, s, queries, &cost)
			if err != nil {
				return err
			}
			if round > 0 {
				cpu[s] += cost.CPU
			}
			if want == nil {
				want = got
			}
			if !slices.EqualFunc(got, want, bytes.Equal) {
				return errors.New("the dashboard's results differ from its first load")
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return r.addNodeRow(fmt.Sprintf("CPU for a %d-query dashboard, no page cache (ms)", len(queries)), func(s *workload.Server) (float64, error) {
		return workload.Millis(cpu[s]) / float64(r.Rounds), nil
	})
}

// dashboard returns a query for each metric of one host or pod. It picks the day with the most samples, and the value of
// r.DashboardLabel with the most metrics.
func (r *sizeRun) dashboard(ctx context.Context) (queries []question, err error) {
	days := slices.SortedFunc(maps.Keys(r.byDay), time.Time.Compare)
	from := slices.MaxFunc(days, func(a, b time.Time) int { return cmp.Compare(r.byDay[a], r.byDay[b]) })
	to := from.Add(workload.Day)
	metrics := map[string][]string{} // By label value.
	err = r.blocks.Each(ctx, from, to, func(ls labels.Labels, _ []prompb.Sample) error {
		if value, name := ls.Get(r.DashboardLabel), ls.Get(labels.MetricName); value != "" && !slices.Contains(metrics[value], name) {
			metrics[value] = append(metrics[value], name)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if len(metrics) == 0 {
		return nil, series.Errorf(series.ErrInvalid, "no series has the label %q: set --dashboard-label", r.DashboardLabel)
	}
	value := slices.MaxFunc(slices.Sorted(maps.Keys(metrics)), func(a, b string) int { return cmp.Compare(len(metrics[a]), len(metrics[b])) })
	const step = 5 * time.Minute
	for _, name := range metrics[value] {
		query := fmt.Sprintf("max(max_over_time({%q,%q=%q}[5m]))", name, r.DashboardLabel, value)
		queries = append(queries, rangeQuery(query, from.Add(step), to, step).uncached())
	}
	return queries, nil
}

// fetchedKilobytes restarts a node with empty caches, and returns what the queries read from the bucket.
func (r *sizeRun) fetchedKilobytes(ctx context.Context, s *workload.Server, queries []question) (float64, error) {
	if err := errors.Join(s.Stop(), os.RemoveAll(filepath.Join(s.Dir, "data", "cache"))); err != nil {
		return 0, err
	}
	if _, err := s.Restart(ctx); err != nil {
		return 0, err
	}
	traffic, err := r.proxy.Measure(0, func() error {
		_, err := sendQueries(ctx, r.client, s, queries, &workload.Cost{})
		return err
	})
	return float64(traffic.Bytes) / 1000, err
}
