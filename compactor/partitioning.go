package compactor

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file warns about partition labels that do more harm than good.

const (
	partitioningInterval = 10 * time.Minute
	// maxMissingRatio is the fraction of samples without a partition label above which there is a warning.
	maxMissingRatio = 0.25
	// There is a warning if at least manyPartitions, and most partitions, have fewer than tinyPartitionSeries series.
	manyPartitions      = 50
	tinyPartitionSeries = 1000
	// sampledIndexes bounds the files that are read for one label.
	sampledIndexes = 8
)

type partitioningProblem struct {
	tenant series.Tenant
	reason string // A metric label.
}

func (c *Compactor) partitioningLoop(ctx context.Context) {
	var problems map[partitioningProblem]string
	for ; ctx.Err() == nil; wait(ctx, partitioningInterval, nil) {
		problems = c.warnOfPartitioning(ctx, problems)
	}
}

// warnOfPartitioning updates the metric, logs the problems that are not among the earlier ones, and returns all.
func (c *Compactor) warnOfPartitioning(ctx context.Context, earlier map[partitioningProblem]string) map[partitioningProblem]string {
	s, problems := c.opts.Catalog.Snapshot(), map[partitioningProblem]string{}
	for _, t := range s.Tenants() {
		template, files := currentPartitions(s, t)
		if tiny, all := tinyPartitions(files); tiny >= manyPartitions && 2*tiny > all {
			problems[partitioningProblem{t, "tiny_partitions"}] = fmt.Sprintf("%d of %d partitions have fewer than %d series; use fewer labels or a small number of buckets", tiny, all, tinyPartitionSeries)
		}
		for _, tag := range template {
			if ratio := c.missingRatio(ctx, files, tag.Label); ratio > maxMissingRatio {
				problems[partitioningProblem{t, "missing_label"}] = fmt.Sprintf("about %.0f%% of samples have no label %q; choose a label that most series have", 100*ratio, tag.Label)
			}
		}
	}
	for p, detail := range problems {
		if earlier[p] == "" {
			c.metrics.badPartitioning.WithLabelValues(string(p.tenant), p.reason).Set(1)
			c.opts.log().Warn("inefficient partitioning, check storage.partition_tags", "tenant", p.tenant, "problem", detail)
		}
	}
	for p := range earlier {
		if problems[p] == "" {
			c.metrics.badPartitioning.DeleteLabelValues(string(p.tenant), p.reason)
		}
	}
	return problems
}

// currentPartitions returns the template of a tenant's latest flush, and that template's files for the 24 hours up to the flush.
func currentPartitions(s *manifest.Snapshot, t series.Tenant) (series.Template, []*manifest.File) {
	files := s.Files(t, manifest.Samples, math.MinInt64, math.MaxInt64)
	if len(files) == 0 {
		return nil, nil
	}
	last := slices.MaxFunc(files, func(a, b *manifest.File) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.MaxT, b.MaxT)) })
	template := series.TemplateOf(last.Partition)
	return template, slices.DeleteFunc(files, func(f *manifest.File) bool {
		return f.MinT > last.MaxT || f.MaxT < last.MaxT-series.DayMillis || !slices.Equal(series.TemplateOf(f.Partition), template)
	})
}

func tinyPartitions(files []*manifest.File) (tiny, all int) {
	largest := map[string]int64{}
	for _, f := range files {
		largest[f.Partition] = max(largest[f.Partition], f.Series)
	}
	for _, n := range largest {
		if n < tinyPartitionSeries {
			tiny++
		}
	}
	return tiny, len(largest)
}

// missingRatio estimates the fraction of samples without a label, or returns 0 if the catalog shows that it is small. A hash
// partition mixes such series with others, so it samples the indexes, and skips unreadable ones.
func (c *Compactor) missingRatio(ctx context.Context, files []*manifest.File, label string) float64 {
	without := []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, label, "")}
	var candidates []*manifest.File
	var total, possible, sampled, missing float64
	for _, f := range files {
		if total += float64(f.Rows); series.KeyMayMatch(f.Partition, without) {
			candidates, possible = append(candidates, f), possible+float64(f.Rows)
		}
	}
	if label == labels.MetricName || possible <= maxMissingRatio*total {
		return 0
	}
	for i := 0; i < len(candidates); i += 1 + len(candidates)/sampledIndexes {
		index, closeIndex, err := openIndex(ctx, c.opts.Bucket, candidates[i])
		if err != nil {
			continue
		}
		if has, err := index.Summary(ctx); err == nil {
			sampled += float64(has.Rows)
			missing += float64(has.Rows) * (1 - float64(has.Labels[label])/float64(has.Series))
		}
		closeIndex()
	}
	return missing / max(sampled, 1) * possible / total
}
