package compactor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/storage"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// This file estimates what downsampling is about to free, so that a size limit does not expire data for it. The estimate draws
// samples from the files, so it is 0 wherever the job would drop nothing, whichever node runs it.

// samplesPerAggregate is a low estimate of how many raw samples take the space of one aggregate. If it is too low, expiry is only late.
const samplesPerAggregate = 4

// replaceable returns the share of each of a scope's files that downsampling is due to free. It is 1 until a file has been read.
func (c *Compactor) replaceable(ctx context.Context, by surveyor, scope series.Tenant, files []*catalog.File, tuned *tunable, now time.Time) map[*catalog.File]float64 {
	var checks []fileCheck
	rules, all := map[*catalog.File][]*plan.Rule{}, totalSize(files)
	for _, j := range plan.Replacements(plan.State{
		Files: slices.Values(files), Quarantined: by.quarantined, NoOps: c.noOps.set(), Now: now.UnixMilli(), Levels: tuned.Levels, Rules: tuned.Rules,
	}) {
		for _, f := range j.FilesRead() {
			rules[f], checks = j.Rules, append(checks, fileCheck{f, fmt.Sprint(f.ID, j.Rules)})
		}
	}
	if c.replaced[scope] == nil {
		c.replaced[scope] = new(fileFacts[float64])
	}
	known, err := c.replaced[scope].update(ctx, checks, maxStrata, func(f *catalog.File) (float64, error) {
		return by.replacedShare(ctx, f, rules[f], max(allProbeRows*f.Size/all, minProbeRows))
	})
	if err != nil {
		c.opts.log().Warn("could not estimate the size of a file after downsampling, will retry", "err", err)
	}
	shares := map[*catalog.File]float64{}
	for f := range rules {
		if share, found := known[f.ID]; found {
			shares[f] = share
		} else {
			shares[f] = 1
		}
	}
	return shares
}

func (s surveyor) replacedShare(ctx context.Context, f *catalog.File, rules []*plan.Rule, draws int64) (share float64, err error) {
	err = eachWithFile(ctx, s, f, [][]int64{drawRows(f.Size, draws)}, func(index *storage.OpenFile, positions []int64) error {
		return index.Reader.SamplesAt(ctx, f.Size, positions, func(ls labels.Labels, samples *series.Samples, i int) {
			resolution, last := plan.KeptInstead(rules, ls), samples.Len()-1
			if resolution > 0 && last > 0 && samples.HistogramAt(i) == nil {
				interval := float64(samples.Times[last]-samples.Times[0]) / float64(last)
				share += max(1-samplesPerAggregate*interval/float64(resolution), 0) / float64(draws)
			}
		})
	})
	return share, err
}

// without returns the survey of files that have lost some shares of their bytes.
func (v *survey) without(shares map[*catalog.File]float64) *survey {
	rest := *v
	rest.extents = slices.Clone(v.extents)
	for i := range rest.extents {
		rest.extents[i].perMilli *= 1 - shares[rest.extents[i].file]
	}
	return &rest
}

// downsamplingRules are a tenant's rules, and the time in milliseconds since which retention runs have seen them.
type downsamplingRules struct {
	Rules []string `json:"rules"`
	Since int64    `json:"since"`
}

// downsamplingSince returns the record of some rules. It has the recorded time where they are unchanged, and otherwise now.
func (a appliedRetention) downsamplingSince(rules []plan.Rule, now time.Time) map[series.Tenant]downsamplingRules {
	all := map[series.Tenant]downsamplingRules{}
	for i, r := range rules {
		all[r.Tenant] = downsamplingRules{append(all[r.Tenant].Rules, rules[i].String()), now.UnixMilli()}
	}
	for t, old := range a.Downsampling {
		if slices.Equal(old.Rules, all[t].Rules) && old.Since < all[t].Since {
			all[t] = old
		}
	}
	return all
}
