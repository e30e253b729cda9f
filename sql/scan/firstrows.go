package scan

import (
	"fmt"
	"slices"

	"herringbone/internal/human"
	"herringbone/sql/plan"
	"herringbone/storage/series"
)

// This file plans the progressive evaluation of a LIMIT without ORDER BY.

// headRows is the size of the first step of a restricted statement, which would otherwise copy all of its rows in a file.
// It is ten times the greatest unsorted LIMIT that is evaluated in steps.
const headRows = 100_000

// planScanSteps gives p steps over ever more sources, or returns why that would not help.
//
// Any rows would be valid, but clients page with OFFSET, which works as long as the whole scan has a fixed order. Each step is
// therefore a prefix of that scan. Finding its order takes the index of every file, but none of its rows. A step needs no cut
// in time, because its sources share no sample with any other.
func (st *Statement) planScanSteps(p *Steps) (whyNot string, err error) {
	r := p.table
	if r.table.Resolution > 0 {
		return st.planIntervalSteps(p)
	}
	sources, err := st.openAll(r)
	if err != nil {
		return "", err
	}
	if len(sources) < 2 && !slices.ContainsFunc(sources, st.mayCopyMuch) {
		return fmt.Sprintf("the query reads only %s", human.Count(len(sources), "source")), nil
	}
	byIndex, err := st.readsByIndex(r, &Step{sources: sources, minT: r.minT(), maxT: r.maxT()})
	if err != nil {
		return "", err
	}
	if byIndex {
		return "its few rows are read by the series index", nil
	}
	groups, err := st.overlapGroups(r, sources)
	if err != nil {
		return "", err
	}
	p.ordered = (&plan.View{Sources: sources, Groups: groups}).Leading()
	leading := len(p.ordered)
	if leading == 0 {
		return "all of its sources overlap", nil
	}
	if st.mayCopyMuch(p.ordered[0]) {
		p.steps = append(p.steps, plan.Step{Count: 1, Head: true})
	}
	for count := 1; count < leading; count *= 2 {
		p.steps = append(p.steps, plan.Step{Count: count})
	}
	p.steps = append(p.steps, plan.Step{Count: leading})

	// Overlapping sources are only correct together, so the last step adds all of them.
	for _, g := range groups {
		for _, i := range g.Sources {
			p.ordered = append(p.ordered, sources[i])
		}
	}
	if len(p.ordered) > leading {
		p.steps = append(p.steps, plan.Step{Count: len(p.ordered)})
	}
	return "", nil
}

// mayCopyMuch reports whether delivering a source may take large extracts.
func (st *Statement) mayCopyMuch(s *plan.Source) bool {
	return st.filter.Restricts() && !s.Memory() && !s.Unflushed && !s.Computed && s.Rows > headRows
}

// planIntervalSteps is planScanSteps for a table of intervals. Its sources are scanned in the order of Table.files, so it opens them
// only up to the first that has rows.
//
// They do share the intervals that end at midnight. The whole scan merges those and returns them last, so only the last step has them.
func (st *Statement) planIntervalSteps(p *Steps) (whyNot string, err error) {
	r := p.table
	if r.seams && r.table.Resolution%series.DayMillis == 0 {
		return "all of its intervals end at midnight, where they can span two files", nil
	}
	p.ordered = r.plannedSources()
	first := 0
	for ; first < len(r.files); first++ {
		ahead := r.files[first : first+1]
		if r.computes(ahead[0]) == nil { // Many stored files may lack the series, so they are searched together.
			ahead = r.files[first:min(2*first+1, len(r.files)-len(r.intervals.Periods))]
		}
		if err := st.open(r, ahead); err != nil {
			return "", err
		}
		if r.opened[ahead[0].ID] != nil {
			break
		}
	}
	if first == len(r.files) {
		return "the query reads no source", nil
	}
	if st.mayCopyMuch(r.opened[r.files[first].ID]) {
		p.steps = append(p.steps, plan.Step{Count: first + 1, Head: true})
	}
	for count := 1; first+count < len(r.files); count *= 2 {
		p.steps = append(p.steps, plan.Step{Count: first + count})
	}
	p.steps = append(p.steps, plan.Step{Count: len(r.files)})
	p.stopBeforeCoarser()
	return "", nil
}
