package scan

import (
	"fmt"
	"iter"
	"math"
	"slices"

	"herringbone/internal/human"
	"herringbone/sql/plan"
	"herringbone/storage/manifest"
)

// This file divides a table into steps, so that a statement can stop before it has read all rows. Each step has all rows of the
// steps before it. Whether a step is enough is for the caller to decide.

// Goal is the order in which a statement needs rows.
type Goal struct {
	Unsorted bool // That of the scan. See planScanSteps.
	Desc     bool // Otherwise that of time: newest first, or oldest first.

	// In the order of time, one of these says how far the statement is likely to read. See probe.go.
	Rows   int64   // LIMIT plus OFFSET.
	Groups *Groups // It needs a row of each.
}

// Step is a part of a table, for Table.Show. The zero Step is all of it.
type Step struct {
	Last  bool  // It has all rows that the statement needs.
	Empty bool  // None of its sources has a matching series.
	Cut   int64 // In the order of time, it has every row from this time on (Goal.Desc), or up to it.

	kind       stepKind
	probe      bool           // It is tried only if it is read by index. See probe.go.
	sources    []*plan.Source // Open, and in the order of writing.
	minT, maxT int64
	how        delivery       // See chooseDelivery.
	anyRows    bool           // It is the beginning of an unsorted result, and need not have all rows of any time range.
	next       []*plan.Source // What the following step adds. They need not be open.
	text       string
}

// String describes the step for EXPLAIN.
func (s Step) String() string { return s.text }

type stepKind int

const (
	everything stepKind = iota
	timeCut             // The rows on one side of Step.Cut.
	scanPrefix          // The first sources of the scan.
	scanHead            // The first series of the first source.
	window              // A time range. Later steps need no source that it lacks and an earlier one had.
)

// Steps is the plan for reading a table progressively.
type Steps struct {
	table   *Table
	goal    Goal
	ordered []*plan.Source // Files need not be open yet.
	steps   []plan.Step
	whole   bool // There is only the zero Step. See mayLackSamples.

	abandoned bool // See Abandon.
}

// Steps plans the steps for a goal, or returns why that would not help.
func (r *Table) Steps(goal Goal) (steps *Steps, whyNot string, err error) {
	p := &Steps{table: r, goal: goal}
	if goal.Unsorted {
		whyNot, err = r.st.planScanSteps(p)
	} else {
		whyNot = p.planTimeSteps()
	}
	if whyNot != "" && goal.Unsorted && r.mayLackSamples() {
		return &Steps{table: r, goal: goal, whole: true}, "", nil
	}
	if whyNot != "" || err != nil {
		return nil, whyNot, err
	}
	return p, "", nil
}

// planTimeSteps gives p steps over ever longer time ranges, or returns why that would not help.
func (p *Steps) planTimeSteps() (whyNot string) {
	r := p.table
	sources := r.plannedSources()
	if len(sources) < 2 && p.maxProbes() == 0 && !r.mayLackSamples() {
		return fmt.Sprintf("the query reads only %s", human.Count(len(sources), "source"))
	}
	p.ordered = plan.Order(sources, p.goal.Desc)
	p.steps = plan.Steps(p.ordered, p.goal.Desc)
	p.stopBeforeCoarser()
	if groups := p.goal.Groups; groups != nil { // The last step has the least nearness, so it stays.
		p.steps = slices.DeleteFunc(p.steps, func(s plan.Step) bool { return p.goal.nearness(s.Cut) > groups.needed })
	}
	return ""
}

// plannedSources returns the sources of r as far as they are known without opening a file.
func (r *Table) plannedSources() (sources []*plan.Source) {
	for _, f := range r.files {
		s := &plan.Source{File: f}
		s.MinT, s.MaxT = r.rowTimes(f.MinT, f.MaxT)
		sources = append(sources, s)
	}
	if r.memory != nil {
		sources = append(sources, r.memory)
	}
	return sources
}

// Sources returns the number of sources in the last step.
func (p *Steps) Sources() int { return len(p.ordered) }

// Max returns the greatest number of steps.
func (p *Steps) Max() int { return max(len(p.steps), 1) + p.maxProbes() }

// All yields the steps, ending with one that is Last or with an error. It opens the files of a step only when that is requested.
func (p *Steps) All() iter.Seq2[Step, error] {
	return func(yield func(Step, error) bool) {
		if p.whole {
			yield(Step{Last: true, text: "all sources"}, nil)
			return
		}
		probes := prober{Steps: p, covered: math.MaxInt64}
		for i := range p.steps {
			step, err := p.open(i)
			for err == nil {
				var probe *Step
				if probe, err = probes.next(&step); probe == nil {
					break
				}
				if !yield(*probe, nil) {
					return
				}
			}
			if !yield(step, err) || err != nil {
				return
			}
			probes.covered = p.goal.nearness(step.Cut)
		}
	}
}

// adds are the sources that step i has and the step before does not have.
func (p *Steps) adds(i int) []*plan.Source {
	from := 0
	if i > 0 {
		from = p.steps[i-1].Count
	}
	return p.ordered[from:p.steps[i].Count]
}

// open opens the files that step i adds, and returns the step.
func (p *Steps) open(i int) (Step, error) {
	r, planned := p.table, p.steps[i]
	var added []*manifest.File
	for _, s := range p.adds(i) {
		if !s.Memory() {
			added = append(added, s.File)
		}
	}
	if err := r.st.open(r, added); err != nil {
		return Step{}, err
	}
	sources := r.openedAmong(p.ordered[:planned.Count])
	step := Step{Last: i == len(p.steps)-1, Empty: len(sources) == 0, Cut: planned.Cut, sources: sources, minT: r.minT(), maxT: r.maxT()}
	if !step.Last {
		step.next = p.adds(i + 1)
	}
	if p.goal.Unsorted {
		step.kind, step.text = scanPrefix, fmt.Sprintf("sources=%d", planned.Count)
		step.anyRows = !step.Last
		if planned.Head {
			step.kind = scanHead
		}
		return step, nil
	}
	step.text = fmt.Sprintf("%s, sources=%d, with matching series=%d", p.cutAt(&step, planned.Cut), planned.Count, len(sources))
	return step, nil
}

// cutAt gives a step the rows on the near side of a time, and returns that condition as text.
func (p *Steps) cutAt(step *Step, cut int64) string {
	step.kind, step.Cut, step.minT, step.maxT = timeCut, cut, p.table.minT(), p.table.maxT()
	if p.goal.Desc {
		step.minT = max(step.minT, cut)
		return "time >= " + plan.Instant(cut)
	}
	step.maxT = min(step.maxT, cut)
	return "time <= " + plan.Instant(cut)
}

// openedAmong returns the open sources for those of planned that have a matching series, in the order of writing.
func (r *Table) openedAmong(planned []*plan.Source) (sources []*plan.Source) {
	in := map[string]bool{}
	memory := false
	for _, s := range planned {
		if s.Memory() {
			memory = true
		} else {
			in[s.File.ID] = true
		}
	}
	for _, f := range r.files {
		if s := r.opened[f.ID]; s != nil && in[f.ID] {
			sources = append(sources, s)
		}
	}
	if memory {
		sources = append(sources, r.memory)
	}
	return sources
}

// prefetchFiles bounds what is read ahead of a step.
const prefetchFiles = 4

// prefetch makes the kernel read the files of the next step while this one runs. It never downloads a file, and does nothing
// for a statement that needs only some series.
func (st *Statement) prefetch(r *Table, sources []*plan.Source) {
	if st.node.opts.Cache != nil || r.selectsSeries() {
		return
	}
	n := 0
	for _, s := range sources {
		if s.Memory() || n == prefetchFiles || r.linked(s.File) != nil || r.computes(s.File) != nil {
			continue
		}
		n++
		st.node.verified.Prefetch(st.ctx, s.File)
	}
}
