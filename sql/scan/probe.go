package scan

import (
	"cmp"
	"math"
	"slices"

	"herringbone/sql/plan"
	"herringbone/storage/block"
)

// This file adds probes to the steps of a statement that needs the newest or oldest rows.
//
// Steps end between files, and a compacted file spans up to a month. Each of its row groups does too, so a scan of a narrower
// window would read just as much. A probe is therefore a narrower window that is read by index, which decodes only the pages at
// one end of each series. It comes before a step that would be scanned.
//
// The window is estimated from the series indexes, which know nothing of staleness markers, partial deletes or the statement's
// conditions on values. A bad estimate costs time but never rows: like any step, a probe has every row on the near side of its
// cut, and the caller decides whether that is enough. Ties and overwrites share a timestamp, so no cut separates them.
// A probe that turns out to be too large is abandoned. One that is enough stays in the worker, and uses its memory until the end.

// nearness maps a time to a number that is greater for the rows that a goal needs first. It is its own inverse.
func (g Goal) nearness(t int64) int64 {
	if g.Desc {
		return t
	}
	return ^t // Unlike -t, it cannot overflow.
}

// ends returns the nearness of both ends of a time range.
func (g Goal) ends(minT, maxT int64) (near, far int64) {
	if g.Desc {
		return maxT, minT
	}
	return g.nearness(minT), g.nearness(maxT)
}

// maxProbes returns how many probes p may have.
func (p *Steps) maxProbes() int {
	switch r := p.table; {
	case p.goal.Unsorted, r.st.noIndex, r.table.Resolution > 0, len(r.files) == 0:
		return 0
	case p.goal.Groups != nil:
		return min(p.goal.Groups.Count, 1)
	case p.goal.Rows > 0:
		return len(probeFactors)
	}
	return 0
}

// Abandon reports whether the caller can continue with the next step, after showing or running this one has failed with err. That is so
// for a probe that does not fit. There are then no more probes, because they would be larger.
func (p *Steps) Abandon(step Step, err error) bool {
	if !step.probe || !doesNotFit(err) {
		return false
	}
	p.abandoned = true
	return true
}

// prober finds the probes during one pass over the steps.
type prober struct {
	*Steps
	used    int   // Probes that were yielded or ruled out.
	covered int64 // The nearness of the last cut. The rows up to there were not enough.
}

// next returns the next probe that comes before a step, or nil. It notes the step's delivery, if it has to choose that.
func (p *prober) next(step *Step) (*Step, error) {
	r := p.table
	hasFiles := slices.ContainsFunc(step.sources, func(s *plan.Source) bool { return !s.Memory() })
	if p.abandoned || p.used == p.maxProbes() || !hasFiles {
		return nil, nil
	}
	if err := r.st.chooseDelivery(r, step); err != nil || step.how == readByIndex {
		return nil, err
	}
	for p.used < p.maxProbes() {
		cut, err := p.estimateCut(step.sources)
		if narrower := cut > p.goal.nearness(step.Cut); err != nil || !narrower {
			return nil, err // It may still come before a later step.
		}
		p.used++
		if cut >= p.covered {
			continue
		}
		probe := Step{probe: true, sources: step.sources}
		probe.text = p.cutAt(&probe, p.goal.nearness(cut)) + ", by series index"
		if err := r.st.chooseDelivery(r, &probe); err != nil {
			return nil, err
		}
		if probe.how == readByIndex {
			p.covered = cut
			return &probe, nil
		}
	}
	return nil, nil
}

// estimateCut returns the nearness of the cut for the next probe, or the least one if the sources have too few rows.
func (p *prober) estimateCut(sources []*plan.Source) (int64, error) {
	if p.goal.Groups != nil {
		return p.goal.Groups.likely, nil
	}
	rows := p.goal.Rows * probeFactors[p.used]
	if rows > mostIndexed {
		return math.MinInt64, nil
	}
	runs, err := p.nearestRuns(sources, int(min(rows, maxProbeRuns)))
	return shortestWindow(runs, rows), err
}

// run is the samples that one source has of one series in one time range. They are assumed to be evenly spaced.
type run struct {
	near, far  int64   // The nearness of its ends.
	interval   float64 // Between samples.
	nearSample bool    // There is a sample exactly at near, because the series ends there.
}

// rowsFrom estimates the rows whose nearness is at least cut. It rounds down, or a window that is shorter than the interval
// would seem to have a row of every series.
func (r run) rowsFrom(cut int64) int64 {
	if cut > r.near {
		return 0
	}
	rows := int64((float64(r.near) - float64(max(cut, r.far))) / r.interval)
	if r.nearSample {
		rows++
	}
	return rows
}

// meanInterval returns the average time between the samples of a series, which is infinite if there is only one.
func meanInterval(ref block.Ref) float64 {
	if ref.Rows < 2 {
		return math.Inf(1)
	}
	return max((float64(ref.MaxT)-float64(ref.MinT))/float64(ref.Rows-1), 1)
}

// nearestRuns returns the n runs that reach nearest. Leaving out the others bounds the memory, and can only widen a window.
func (p *prober) nearestRuns(sources []*plan.Source, n int) ([]run, error) {
	var runs []run
	keepNearest := func() {
		slices.SortFunc(runs, func(a, b run) int { return cmp.Compare(b.near, a.near) })
		runs = runs[:min(n, len(runs))]
	}
	err := p.table.eachNeeded(sources, func(ref block.Ref) {
		end, _ := p.goal.ends(ref.MinT, ref.MaxT)
		for _, t := range p.table.ranges {
			if near, far := p.goal.ends(max(ref.MinT, t.MinT), min(ref.MaxT, t.MaxT)); near >= far {
				runs = append(runs, run{near: near, far: far, interval: meanInterval(ref), nearSample: near == end})
			}
		}
		if len(runs) >= 2*n {
			keepNearest()
		}
	})
	keepNearest()
	return runs, err
}

// shortestWindow returns the greatest cut from which the runs have a number of rows, or math.MinInt64 if they have fewer.
func shortestWindow(runs []run, rows int64) int64 {
	enough := func(cut int64) bool {
		var sum int64
		for _, r := range runs {
			sum += r.rowsFrom(cut)
		}
		return sum >= rows
	}
	low, high := int64(math.MinInt64), int64(math.MaxInt64)
	for low < high {
		middle := high - int64(uint64(high-low)/2) // It is above low. The difference is right even if it wraps around.
		if enough(middle) {
			low = middle
		} else {
			high = middle - 1
		}
	}
	return low
}
