package merge

import (
	"herringbone/compactor/plan"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// rawCheck decides whether a series keeps its raw samples although a rule drops them, because aggregates cannot represent it.
type rawCheck struct {
	job        *plan.Job
	useStarts  bool
	histograms bool
	resets     aggregate.StartResets
}

// newRawCheck always considers start timestamps in a period that was replaced before. Its deltas may have been kept on purpose, and one
// start without their feature flag must not replace them throughout the history.
func newRawCheck(j *plan.Job) rawCheck {
	return rawCheck{job: j, useStarts: j.UseStartTimestamps || rewritesAggregates(j)}
}

// add examines the next samples of the series.
func (c *rawCheck) add(s *series.Samples) {
	c.histograms = c.histograms || hasHistogram(s)
	if c.useStarts && !c.histograms {
		c.resets.Add(s)
	}
}

// reason returns why the series stays raw, or "" if it need not.
func (c *rawCheck) reason() plan.RawReason {
	switch {
	case c.histograms:
		return plan.RawHistograms
	case c.resets.NeedsSamples(), c.losesFirstValue():
		return plan.RawDeltas
	}
	return ""
}

// losesFirstValue reports whether the series starts in the job's period with a value that increase() counts only from raw samples.
// Unlike deltas, ordinary counters start that way, and queries without the feature flag ignore the value. So this needs the flag.
func (c *rawCheck) losesFirstValue() bool {
	return c.job.UseStartTimestamps && c.resets.StartsAboveZero(c.job.Unit.First())
}
