package plan

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// row is one sample of the model. Its value is the number of the commit that
// wrote it.
type row struct {
	series  int // Three of each metric, in the order of names.
	t       int64
	written int64
}

func (r row) name() string { return metricName(r.series) }

func metricName(s int) string { return string(rune('a' + s/3)) }

func (r row) labels() labels.Labels { return labels.FromStrings(labels.MetricName, r.name()) }

func compareRows(a, b row) int {
	return cmp.Or(cmp.Compare(a.series, b.series), cmp.Compare(a.t, b.t))
}

// model is a catalog whose files have rows, and the truth about these.
type model struct {
	t         *testing.T
	rng       *rand.Rand
	version   int64
	ids       int
	now       int64
	live      map[string]*modelFile
	truth     map[series.Tenant]map[[2]int64]int64 // Series and time: the last write.
	stones    []*manifest.Tombstone
	in        State // All but what moves.
	bad       map[string]bool
	noOps     map[string]bool
	effective map[string]bool
	rowSize   int64
}

type modelFile struct {
	*manifest.File
	rows []row
}

const firstDay = 20454 // 2026-01-01.

func newModel(t *testing.T, rng *rand.Rand, levels Levels) *model {
	return &model{
		t: t, rng: rng, now: firstDay * series.DayMillis, rowSize: 100, live: map[string]*modelFile{},
		truth: map[series.Tenant]map[[2]int64]int64{}, in: State{Levels: levels},
		bad: map[string]bool{}, noOps: map[string]bool{}, effective: map[string]bool{},
	}
}

// write flushes rows as an ingester does: one file a unit and partition key, all of
// one commit. enough is that of series.Cover; 0 makes files of days.
func (m *model) write(tenant series.Tenant, buckets int, rows []row, enough int64) {
	m.version++
	parts := map[string][]row{}
	template := series.Template{{Label: labels.MetricName, Buckets: buckets}}
	known := m.truth[tenant]
	if known == nil {
		known = map[[2]int64]int64{}
		m.truth[tenant] = known
	}
	for _, r := range rows {
		r.written = m.version
		key := template.Key(r.labels())
		parts[key] = append(parts[key], r)
		known[[2]int64{int64(r.series), r.t}] = m.version
	}
	for _, key := range slices.Sorted(maps.Keys(parts)) {
		days := map[int64]int64{}
		for _, r := range parts[key] {
			days[series.Day(r.t)]++
		}
		may := func(u Unit) bool { return m.mayCover(tenant, key, u) }
		for _, u := range series.Cover(days, series.Day(m.now), enough, may) {
			list := slices.DeleteFunc(slices.Clone(parts[key]), func(r row) bool { return r.t < u.First() || r.t >= u.End() })
			slices.SortFunc(list, compareRows)
			m.add(&manifest.File{
				Tenant: tenant, Kind: manifest.Samples, Partition: key, Day: u.Day, Days: u.Days, Seq: m.version,
			}, slices.CompactFunc(list, func(a, b row) bool { return compareRows(a, b) == 0 }))
		}
	}
}

// mayCover is what the ingester asks the catalog: a unit of several days holds
// those of which samples were dropped as a whole, or none of them.
func (m *model) mayCover(tenant series.Tenant, key string, u Unit) bool {
	for _, f := range m.live {
		if f.Tenant == tenant && f.Partition == key && f.SamplesDropped && Overlap(u, UnitOfFile(f.File)) && !UnitOfFile(f.File).Contains(u) {
			return false
		}
	}
	return true
}

// add makes a file of rows, which are sorted.
func (m *model) add(f *manifest.File, rows []row) {
	m.ids++
	f.ID = fmt.Sprintf("f%06d", m.ids)
	f.Name = f.ID
	f.Rows, f.Series, f.Size = int64(len(rows)), 1, m.rowSize*int64(len(rows))
	f.MinName, f.MaxName = rows[0].name(), rows[len(rows)-1].name()
	f.MinT, f.MaxT = math.MaxInt64, math.MinInt64
	for _, r := range rows {
		f.MinT, f.MaxT = min(f.MinT, r.t), max(f.MaxT, r.t)
	}
	f.Created = m.now
	if err := f.Validate(); err != nil {
		m.t.Fatal(err)
	}
	m.live[f.ID] = &modelFile{f, rows}
}

// hide adds a tombstone.
func (m *model) hide(tenant series.Tenant, cause manifest.Cause, minT, maxT int64, matchers ...*labels.Matcher) {
	m.version++
	m.stones = append(m.stones, &manifest.Tombstone{
		ID: fmt.Sprintf("t%d", m.version), Tenant: tenant, Cause: cause, Matchers: matchers,
		MinT: minT, MaxT: maxT, Seq: m.version, Created: m.now,
	})
}

func (m *model) mask(f *manifest.File) (mask manifest.Mask) {
	for _, t := range m.stones {
		if t.Hides(f) {
			mask = append(mask, t)
		}
	}
	return mask
}

func hidden(mask manifest.Mask, r row) bool {
	return slices.ContainsFunc(mask, func(t *manifest.Tombstone) bool {
		return t.MinT <= r.t && r.t <= t.MaxT && t.HidesSeries(r.labels())
	})
}

// files returns the live ones in random order.
func (m *model) files() []*manifest.File {
	list := make([]*manifest.File, 0, len(m.live))
	for _, f := range m.live {
		list = append(list, f.File)
	}
	slices.SortFunc(list, func(a, b *manifest.File) int { return cmp.Compare(a.ID, b.ID) })
	m.rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

func (m *model) input() State {
	in := m.in
	in.Files, in.Mask, in.Now = slices.Values(m.files()), m.mask, m.now
	in.Quarantined, in.NoOps, in.Effective = m.bad, m.noOps, m.effective
	return in
}

// snapshot is what a job is run with: that of the plan.
type snapshot struct {
	version int64
	masks   map[string]manifest.Mask
}

// plan checks what holds for every plan.
func (m *model) plan() ([]Job, snapshot) {
	jobs := Make(m.input())
	s := snapshot{m.version, map[string]manifest.Mask{}}
	seen := map[string]bool{}
	for _, j := range jobs {
		for _, f := range j.Inputs {
			if seen[f.ID] || m.live[f.ID] == nil {
				m.t.Fatalf("%v: input %s is in two jobs or not live", j, f.ID)
			}
			if m.bad[f.ID] && f.Kind.Resolution() == 0 {
				m.t.Fatalf("%v: damaged input %s", j, f.ID)
			}
			if f.Tenant != j.Tenant || f.Partition != j.Partition || !j.Unit.Contains(UnitOfFile(f.File)) {
				m.t.Fatalf("%v: input %s does not belong", j, f.ID)
			}
			if f.SamplesDropped && !j.Reads(f.File) {
				m.t.Fatalf("%v: would lose %s, which is all that is left", j, f.ID)
			}
			seen[f.ID] = true
			s.masks[f.ID] = m.mask(f.File)
		}
		var lower, own []*manifest.File
		for _, f := range j.FilesRead() {
			if f.Level == j.Level && j.Level > LevelFlushed {
				own = append(own, f)
			} else {
				lower = append(lower, f)
			}
		}
		if p := (planner{State: m.in}); j.Kind == Merge && !p.fits(lower, own) {
			m.t.Fatalf("%v: the inputs exceed the limits", j)
		}
	}
	return jobs, s
}

// run does what the executor does.
func (m *model) run(j Job, s snapshot) {
	if slices.ContainsFunc(j.Inputs, func(in Input) bool { return m.live[in.ID] == nil }) { // It has lost a race.
		return
	}
	m.version++
	before := m.ids
	samples, rest := m.merged(j, s)
	if j.DryRun && j.Kind != DropSamples {
		m.effective[j.ID()] = true
		return
	}
	if j.Kind == DropSamples {
		instead := func(r row) int64 { return KeptInstead(j.Rules, r.labels()) }
		kept := slices.DeleteFunc(slices.Clone(samples), func(r row) bool { return instead(r) > 0 })
		if len(kept) == len(samples) && len(samples) > 0 {
			m.noOps[j.ID()] = true
			return
		}
		if j.DryRun {
			m.effective[j.ID()] = true
			return
		}
		read := j
		read.Inputs = inputs(j.FilesRead(), true)
		_, earlier := m.merged(read, s)
		done := map[manifest.Kind]bool{}
		for _, r := range j.Rules {
			if done[r.Kind()] {
				continue
			}
			done[r.Kind()] = true
			replaced := append(slices.DeleteFunc(slices.Clone(samples), func(o row) bool { return instead(o) != r.Resolution }), earlier[r.Kind()]...)
			slices.SortStableFunc(replaced, compareRows)
			m.output(j, s, r.Kind(), slices.CompactFunc(replaced, func(a, b row) bool { return compareRows(a, b) == 0 }), true)
			m.output(j, s, r.Kind(), slices.DeleteFunc(slices.Clone(samples), func(o row) bool {
				return instead(o) == r.Resolution || !slices.ContainsFunc(j.Rules, func(by *Rule) bool { return by.Kind() == r.Kind() && by.Matchers.Matches(o.labels()) })
			}), false)
		}
		samples = kept
	} else {
		made := map[manifest.Kind][]row{}
		for _, r := range j.Rules {
			from := samples
			if j.Kind == Coarsen {
				for _, kind := range slices.Sorted(maps.Keys(rest)) {
					if r.coarser(kind) {
						from = slices.Concat(from, rest[kind])
					}
				}
			}
			made[r.Kind()] = append(made[r.Kind()], matching(from, r)...)
		}
		for _, kind := range slices.Sorted(maps.Keys(made)) {
			slices.SortFunc(made[kind], compareRows)
			m.output(j, s, kind, slices.CompactFunc(made[kind], func(a, b row) bool { return compareRows(a, b) == 0 }), false)
		}
	}
	switch {
	case j.Kind == Downsample || j.Kind == Coarsen:
	case j.Rows.Resolution() > 0:
		m.output(j, s, j.Rows, rest[j.Rows], true)
	default:
		m.output(j, s, j.Rows, samples, false)
	}
	removes := false
	for _, f := range j.Inputs {
		if f.Remove {
			removes = true
			delete(m.live, f.ID)
		}
	}
	if !removes && m.ids == before {
		m.noOps[j.ID()] = true
	}
}

func matching(rows []row, r *Rule) (found []row) {
	for _, o := range rows {
		if r.Matchers.Matches(o.labels()) {
			found = append(found, o)
		}
	}
	return found
}

// merged returns the rows that the inputs show together: of samples, and of
// aggregates by kind.
func (m *model) merged(j Job, s snapshot) (samples []row, rest map[manifest.Kind][]row) {
	rest = map[manifest.Kind][]row{}
	for _, f := range j.Inputs {
		for _, r := range m.live[f.ID].rows {
			switch {
			case hidden(s.masks[f.ID], r):
			case f.Kind == manifest.Samples:
				samples = append(samples, r)
			default:
				rest[f.Kind] = append(rest[f.Kind], r)
			}
		}
	}
	for _, rows := range rest {
		slices.SortFunc(rows, compareRows)
	}
	slices.SortStableFunc(samples, compareRows) // Inputs are in the order of writing, so the last of a time wins.
	last := samples[:0]
	for i, r := range samples {
		if i+1 < len(samples) && compareRows(r, samples[i+1]) == 0 {
			continue
		}
		last = append(last, r)
	}
	return last, rest
}

// output cuts rows as the executor does: by window, then by size between series.
func (m *model) output(j Job, s snapshot, kind manifest.Kind, rows []row, dropped bool) {
	var seq int64
	for _, f := range j.Inputs {
		seq = max(seq, f.Seq)
	}
	windows := map[int64][]row{}
	for _, r := range rows {
		w := int64(0)
		if j.Window > 0 {
			w = window(r.t, j.Window)
		}
		if j.Split {
			w = j.SplitUnit(r.t).Day
		}
		windows[w] = append(windows[w], r)
	}
	for _, w := range slices.Sorted(maps.Keys(windows)) {
		rows, u := windows[w], j.Unit
		if j.Split {
			u = j.SplitUnit(rows[0].t)
		}
		for len(rows) > 0 {
			n := 1
			for n < len(rows) && (rows[n].series == rows[n-1].series || int64(n)*m.rowSize < m.in.Levels.MaxFileBytes) {
				n++
			}
			m.add(&manifest.File{
				Tenant: j.Tenant, Kind: kind, Partition: j.Partition, Day: u.Day, Days: u.Days,
				Level: j.Level, Seq: seq, Clean: s.version, SamplesDropped: dropped,
			}, rows[:n:n])
			rows = rows[n:]
		}
	}
}

// settle runs plans until there is nothing to do, and fails if that never comes.
func (m *model) settle() {
	limit := 4*len(m.live) + 20
	for range limit {
		jobs, s := m.plan()
		if len(jobs) == 0 {
			return
		}
		m.runAll(jobs, s, nil)
	}
	jobs, _ := m.plan()
	m.t.Fatalf("after %d plans there are still jobs: %v", limit, jobs)
}

// runAll runs jobs of one plan in any order; between them others commit.
func (m *model) runAll(jobs []Job, s snapshot, others func()) {
	m.rng.Shuffle(len(jobs), func(i, k int) { jobs[i], jobs[k] = jobs[k], jobs[i] })
	for _, j := range jobs {
		if others != nil {
			others()
		}
		m.run(j, s)
	}
}

func (m *model) wait(d time.Duration) { m.now += d.Milliseconds() }
