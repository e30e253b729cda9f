package plan

import (
	"slices"
	"time"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// The levels of files. A file of a higher level holds what lower ones held; the
// units nest, so any of them may be left out. They are the calendar's because people
// delete and back up by months. Windows have fixed borders, not those of their inputs:
// flushed files of neighbouring hours overlap by seconds, and each merge would touch the
// window before.
const (
	LevelFlushed = 0 // May overlap anything.
	LevelWindow  = 1 // A window inside of a day.
	LevelDay     = 2
	levelWeek    = 3 // Days 1-7, 8-14, 15-21 or 22 to the end of a calendar month.
	LevelMonth   = 4 // A calendar month.
	levelYear    = 5 // A calendar year.
	levelDecade  = 6 // Ten calendar years, see series.UnitDecade.
	levelCentury = 7 // A hundred.
)

// Levels says when files are merged, and into what. All days are UTC.
type Levels struct {
	// Level0Files is how many level-0 files of a day are merged, into tiers or windows;
	// at least 2.
	Level0Files int
	// Level0Age: fewer are merged when one of them is older than this, if there is
	// anything to merge them with.
	Level0Age time.Duration
	// Window is the length of a level-1 file; it divides the day.
	Window time.Duration

	// Lateness is how long after its end a unit is still open: samples arrive late.
	Lateness time.Duration
	// Settle: a closed unit is merged when its newest file of level 0 or 1 is older
	// than this, or …
	Settle time.Duration
	// … its oldest one is older than MaxWait; not below Settle.
	MaxWait time.Duration

	// Week, Month and Year are the units that are used above the day. None is longer
	// than a quarter of what a tenant keeps.
	Week, Month, Year, Decade, Century bool

	// SparseRows and SparseFiles: a unit that is not over yet is merged as well, as far
	// as its days are over, when they have at most SparseRows rows in at least
	// SparseFiles files: then it costs little that this is done again and again, and
	// very old and recent samples together do not need a file for each year, month
	// and day that is not in a larger unit yet. SparseRows 0 merges none.
	// SparseRows, or its default if it is 0, also limits the rows of a unit above a month: see long.go.
	SparseRows  int64
	SparseFiles int

	// MaxFileBytes is the size at which outputs are cut.
	MaxFileBytes int64
	// MaxInputs is how many runs one job may read; at least 2. Runs below a mebibyte
	// count less, down to a sixteenth.
	MaxInputs int
	// MemoryBytes is what the inputs of one job may take of memory together, as far
	// as the catalog tells; the smallest merges are always allowed. 0: any.
	MemoryBytes int64

	// LateShare and LateAge: what arrives after its unit was merged is merged into
	// it when it has LateShare of the bytes it touches, or is older than LateAge.
	LateShare float64
	LateAge   time.Duration

	// CleanAge is the age at which a delete is carried out in files that no other
	// job rewrites.
	CleanAge time.Duration
}

// DefaultLevels are for a few hundred thousand series, flushed a few times an
// hour.
func DefaultLevels() Levels {
	return Levels{
		Level0Files: 4, Level0Age: 2 * time.Hour, Window: 6 * time.Hour,
		Lateness: 2 * time.Hour, Settle: time.Hour, MaxWait: 24 * time.Hour,
		Week: true, Month: true, Year: true, Decade: true, Century: true,
		SparseRows: 512 << 10, SparseFiles: 8,
		MaxFileBytes: 512 << 20, MaxInputs: 256,
		LateShare: 0.1, LateAge: 24 * time.Hour,
		CleanAge: 24 * time.Hour,
	}
}

// WholeDay is the length of a day.
const WholeDay = 24 * time.Hour

// Validate names the first field that cannot be. The error wraps
// series.ErrInvalid.
func (l Levels) Validate() error {
	switch {
	case l.Level0Files < 2:
		return series.Errorf(series.ErrInvalid, "Level0Files %d is below 2", l.Level0Files)
	case l.MaxInputs < 2 || l.MaxInputs < l.Level0Files:
		return series.Errorf(series.ErrInvalid, "MaxInputs %d is below 2 or below Level0Files (%d)", l.MaxInputs, l.Level0Files)
	case l.Window < time.Minute || l.Window > WholeDay || WholeDay%l.Window != 0:
		return series.Errorf(series.ErrInvalid, "a Window of %v is below a minute or does not divide the day", l.Window)
	case l.Level0Age < 0 || l.Lateness < 0 || l.Settle < 0 || l.LateAge < 0 || l.CleanAge < 0:
		return series.Errorf(series.ErrInvalid, "Level0Age %v, Lateness %v, Settle %v, LateAge %v, CleanAge %v: one is below 0",
			l.Level0Age, l.Lateness, l.Settle, l.LateAge, l.CleanAge)
	case l.MaxWait < l.Settle:
		return series.Errorf(series.ErrInvalid, "MaxWait %v is below Settle (%v)", l.MaxWait, l.Settle)
	case l.MaxFileBytes < 1:
		return series.Errorf(series.ErrInvalid, "MaxFileBytes %d is below 1", l.MaxFileBytes)
	case l.SparseRows < 0 || l.SparseRows > 0 && l.SparseFiles < 2:
		return series.Errorf(series.ErrInvalid, "SparseRows %d is below 0, or SparseFiles %d below 2", l.SparseRows, l.SparseFiles)
	case l.MemoryBytes < 0:
		return series.Errorf(series.ErrInvalid, "MemoryBytes %d is below 0", l.MemoryBytes)
	case !(l.LateShare >= 0 && l.LateShare <= 1):
		return series.Errorf(series.ErrInvalid, "LateShare %v is not between 0 and 1", l.LateShare)
	}
	return nil
}

// usual is the length in days by which a level is compared with what is kept.
var usual = [...]int64{LevelDay: 1, levelWeek: 7, LevelMonth: 30, levelYear: 365, levelDecade: 3650, levelCentury: 36500}

// used returns the levels that days are merged to, the highest first; keep is
// how long the tenant's samples live, 0 for ever.
func (l Levels) used(keep time.Duration) []int {
	var levels []int
	for level := levelCentury; level >= LevelDay; level-- {
		on := [...]bool{LevelDay: true, levelWeek: l.Week, LevelMonth: l.Month, levelYear: l.Year, levelDecade: l.Decade, levelCentury: l.Century}[level]
		if on && (level == LevelDay || keep <= 0 || 4*usual[level] <= int64(keep/WholeDay)) {
			levels = append(levels, level)
		}
	}
	return levels
}

// arrange chooses inputs among lower that can be merged, with the files of the
// output's level that they touch, without putting rows in a wrong order of
// writing. Mostly that is all of lower. It returns nil if nothing is worth it.
//
// A merged file has the Seq of its newest input, so all older rows in it seem to
// be written then. That is wrong for a file which is not an input, may share
// series and times with an older input, and is not newer than the newest: then
// only the inputs on one side of it are chosen.
func (p *planner) arrange(sh *partitionFiles, lower []*manifest.File, touch func([]*manifest.File) []*manifest.File,
	worth func(lower, own []*manifest.File) bool,
) (chosen, own []*manifest.File) {
	blockers := p.between(sh, union(lower, touch(lower)))
	for len(lower) > 0 {
		sides := [][]*manifest.File{lower}
		if len(blockers) > 0 {
			sides = sidesBefore(lower, blockers[0])
			blockers = blockers[1:]
		}
		lower = lower[len(sides[0]):]
		for _, side := range sides {
			if len(side) == 0 {
				continue
			}
			own = touch(side)
			if worth(side, own) && len(p.between(sh, union(side, own))) == 0 {
				return side, own
			}
		}
	}
	return nil, nil
}

// sidesBefore returns candidates to try in order: all files written before the blocker, and then, if they differ, only those with
// a lower Seq. A merge that includes the blocker's Seq gives it to older rows, which the blocker may have overwritten.
func sidesBefore(files []*manifest.File, blocker *manifest.File) [][]*manifest.File {
	side := files[:written(files, blocker)]
	if i := slices.IndexFunc(side, func(f *manifest.File) bool { return f.Seq == blocker.Seq }); i > 0 {
		return [][]*manifest.File{side, side[:i]}
	}
	return [][]*manifest.File{side}
}

// arrangePart is arrange for the oldest runs that fit in one job. It looks past those that cannot be merged, which may be so for
// ever: one that touches no other, or that touches a corrupt file.
func (p *planner) arrangePart(sh *partitionFiles, lower []*manifest.File, touch func([]*manifest.File) []*manifest.File,
	worth func(lower, own []*manifest.File) bool,
) (chosen, own []*manifest.File) {
	runs := p.Levels.runs(lower)
	for i := 0; i < len(runs) && len(chosen) == 0; i += 1 + i/16 { // In larger steps, so that it ends soon also with thousands.
		chosen, own = p.arrange(sh, p.fitting(runs[i:], touch), touch, worth)
	}
	return chosen, own
}

// written is how many of the files, which are in the order of writing, were
// written before x.
func written(files []*manifest.File, x *manifest.File) int {
	n, _ := slices.BinarySearchFunc(files, x, compareWritten)
	return n
}

func union(a, b []*manifest.File) []*manifest.File {
	all := slices.Concat(a, b)
	slices.SortFunc(all, compareWritten)
	return all
}

// between returns, in the order of writing, the files that would be in a wrong
// order if the chosen ones, which are in that order, were merged.
func (p *planner) between(sh *partitionFiles, chosen []*manifest.File) []*manifest.File {
	if len(chosen) < 2 || sh.kind != manifest.Samples { // Exemplars, and aggregates of different units, have no order.
		return nil
	}
	newest := chosen[len(chosen)-1].Seq
	if chosen[0].Seq == newest {
		return nil
	}
	minT, maxT := times(chosen)
	ids := make(map[string]bool, len(chosen))
	for _, f := range chosen {
		ids[f.ID] = true
	}
	var found []*manifest.File
	for _, other := range p.siblings[siblingKey{sh.tenant, sh.kind}] {
		if other != sh && other.template == sh.template {
			continue // Other series.
		}
		for _, x := range other.files[written(other.files, chosen[0]):] {
			if x.Seq > newest {
				break
			}
			if x.MaxT >= minT && x.MinT <= maxT && !ids[x.ID] && disordered(chosen, x) {
				found = append(found, x)
			}
		}
	}
	slices.SortFunc(found, compareWritten)
	return found
}

// disordered reports whether x may share rows with a chosen file that was
// written before.
func disordered(chosen []*manifest.File, x *manifest.File) bool {
	for _, f := range chosen[:written(chosen, x)] {
		if MayShare(f, x) {
			return true
		}
	}
	return false
}

// MayShare reports whether two files, of partition keys that may
// share series, may have a series and time in common, as far as the catalog
// tells.
func MayShare(a, b *manifest.File) bool {
	if a.Kind == b.Kind && a.Partition == b.Partition && a.Level == b.Level && a.Level > LevelFlushed {
		return false // Files of one level are disjoint, in times or in series.
	}
	return a.MinT <= b.MaxT && b.MinT <= a.MaxT && namesOf(a).overlap(namesOf(b))
}

// names is a range of metric names. Its zero value is of unknown names and
// overlaps everything.
type names struct{ first, last string }

func namesOf(f *manifest.File) names { return names{f.MinName, f.MaxName} }

func (n names) overlap(o names) bool {
	return n.last == "" || o.last == "" || n.first <= o.last && o.first <= n.last
}

// hull is the range of all the files' names; of no file it is unknown.
func hull(files []*manifest.File) names {
	var all names
	for i, f := range files {
		switch {
		case f.MaxName == "":
			return names{}
		case i == 0:
			all = namesOf(f)
		default:
			all = names{min(all.first, f.MinName), max(all.last, f.MaxName)}
		}
	}
	return all
}

func times(files []*manifest.File) (minT, maxT int64) {
	minT, maxT = files[0].MinT, files[0].MaxT
	for _, f := range files[1:] {
		minT, maxT = min(minT, f.MinT), max(maxT, f.MaxT)
	}
	return minT, maxT
}

// mergeWindows plans the merges of level 0 into the windows of its day. Files of
// windows that nothing new touches are left alone. Exemplars are cut by size instead.
func (p *planner) mergeWindows(sh *partitionFiles) {
	if sh.kind.Resolution() > 0 {
		return
	}
	days := map[int64]*unitFiles{}
	var order []int64
	for _, f := range p.mergeCandidates(sh) {
		if f.Level > LevelWindow || f.Days > 1 || f.Level == LevelFlushed && !p.free(f) {
			continue
		}
		u := days[f.Day]
		if u == nil {
			u = &unitFiles{Unit: unitOf(LevelDay, f.Day), level: LevelWindow}
			days[f.Day] = u
			order = append(order, f.Day)
		}
		if f.Level == LevelFlushed {
			u.lower = append(u.lower, f)
		} else {
			u.own = append(u.own, f)
		}
	}
	slices.Sort(order)
	for _, d := range order {
		u := days[d]
		u.hurried = p.hurries(sh, u)
		if p.tiered(sh, u) {
			p.mergeTiers(sh, u)
		} else {
			p.mergeDay(sh, u)
		}
	}
}

// mergeDay plans one merge of the oldest files of level 0 directly into their windows.
func (p *planner) mergeDay(sh *partitionFiles, u *unitFiles) {
	why := p.whyLevel0(u, u.lower, p.Levels.Level0Files)
	if why == "" {
		return
	}
	touch := func(lower []*manifest.File) []*manifest.File {
		if sh.kind == manifest.Exemplars { // They are not cut at windows, so an output can overlap any file of the day.
			return u.own
		}
		return p.touchedWindows(lower, u.own)
	}
	if lower, own := p.arrangePart(sh, u.lower, touch, p.worthWindow); len(lower) > 0 {
		p.addWindowMerge(sh, LevelWindow, u.Unit, union(lower, own), why)
		p.queue(u.lower)
	}
}

// worthWindow reports whether a merge into windows is possible, and combines anything.
func (p *planner) worthWindow(lower, own []*manifest.File) bool {
	return (len(own) > 0 || len(p.Levels.runs(lower)) > 1) && p.fits(lower, own) && !slices.ContainsFunc(own, p.unavailable)
}

func (p *planner) addWindowMerge(sh *partitionFiles, level int, u Unit, files []*manifest.File, why string) {
	j := Job{Kind: Merge, Tenant: sh.tenant, Rows: sh.kind, Partition: sh.partition, Level: level, Unit: u, Inputs: inputs(files, true), Why: why}
	if u.Days == 1 {
		j.Window = p.Levels.Window.Milliseconds()
	}
	p.add(j)
}

// whyLevel0 says why level 0 files of a day should be merged now, or "" if they should not. Fewer than enough runs in a closed
// day wait for the day's own merge.
func (p *planner) whyLevel0(day *unitFiles, files []*manifest.File, enough int) string {
	if len(files) == 0 {
		return ""
	}
	age := p.Levels.Level0Age
	if p.closed(day.Unit) {
		age = max(age, p.Levels.LateAge)
	}
	oldest, _ := created(files)
	switch {
	case len(p.Levels.runs(files)) >= enough:
		return "several L0"
	case p.aged(oldest, age):
		return "old L0"
	case day.hurried:
		return "overlapping files"
	}
	return ""
}

// span is a range of windows, by number since the Unix epoch.
type span struct{ from, to int64 }

func (l Levels) windows(f *manifest.File) span {
	w := l.Window.Milliseconds()
	return span{window(f.MinT, w), window(f.MaxT, w)}
}

// window is the number of the window of length w that t is in. A window divides
// the day, and days count right before 1970 as well.
func window(t, w int64) int64 {
	d := series.Day(t)
	return d*(series.DayMillis/w) + (t-d*series.DayMillis)/w
}

// touchedWindows returns the files of own, of level 1, that are in the windows
// of lower and may share names. Files that were cut at other windows bring in
// all that is in theirs.
func (p *planner) touchedWindows(lower, own []*manifest.File) []*manifest.File {
	if len(lower) == 0 {
		return nil
	}
	n := hull(lower)
	var spans []span
	for _, f := range lower {
		spans = append(spans, p.Levels.windows(f))
	}
	spans = slices.Compact(spans)
	for _, f := range own {
		if s := p.Levels.windows(f); s.from != s.to {
			n = names{}
		}
	}
	rest := slices.Clone(own)
	var found []*manifest.File
	for more := true; more; {
		more = false
		rest = slices.DeleteFunc(rest, func(f *manifest.File) bool {
			s := p.Levels.windows(f)
			touched := namesOf(f).overlap(n) && slices.ContainsFunc(spans, func(o span) bool { return s.from <= o.to && o.from <= s.to })
			if touched {
				found = append(found, f)
				spans = append(spans, s)
				more = true
			}
			return touched
		})
	}
	return found
}

// whyDelete is the Job.Why of a rewrite for a delete request.
const whyDelete = "delete"

// WhyRetention is the Job.Why of a rewrite that a retention period or size limit needs.
const WhyRetention = "retention"

// clean plans that files are written again without what a delete hides, where
// the delete is old enough and no merge does it on the way. It also rewrites
// the files in State.Expired, State.Displacing and State.Measure.
//
// Aggregates without some buckets would seem to be whole, so they are removed and made again. Where samples
// were dropped, that may be impossible for some series. There only the deleted ones are made again, which
// waits while an original is quarantined.
func (p *planner) clean(sh *partitionFiles) {
	for _, f := range sh.files {
		needsRewrite := p.dirty(f) || p.Measure[f.ID]
		if !p.free(f) || !needsRewrite {
			continue
		}
		j := Job{
			Kind: Clean, Tenant: sh.tenant, Rows: sh.kind, Partition: sh.partition, Level: f.Level, Unit: UnitOfFile(f),
			Inputs: inputs([]*manifest.File{f}, true), Why: whyDelete,
		}
		if !p.deleted(f) {
			j.Why = WhyRetention
		}
		switch {
		case sh.denseLong[f.ID] && !p.Unsplittable[f.ID]:
			j = splitJob(f, j.Why)
		case f.Level == LevelWindow:
			j.Window = p.Levels.Window.Milliseconds()
		case sh.kind.Resolution() == 0 || f.SamplesDropped:
		case len(p.samplesDropped(sh, j.Unit)) > 0:
			j.Compared = p.originals(sh, j.Unit)
			if slices.ContainsFunc(j.Compared, p.unavailable) || slices.ContainsFunc(j.Compared, p.deleted) {
				continue
			}
		default:
			j.Kind, j.Rows = Merge, manifest.Samples // Of no samples: they go, and are made again by a later plan.
			// The other ranges of series must go too, or they would seem to be complete.
			all := p.aggregates(sh, sh.kind, j.Unit)
			j.Inputs = inputs(slices.DeleteFunc(all, func(f *manifest.File) bool { return p.taken[f.ID] }), true)
		}
		p.add(j)
	}
}

// dirty reports whether f is due to be rewritten without its hidden rows.
func (p *planner) dirty(f *manifest.File) bool {
	forRetention := p.Expired[f.ID] || p.Displacing[f.ID]
	return forRetention || p.deleted(f)
}

// deleted reports whether f has rows that a delete hides, and it is time to
// carry that out.
func (p *planner) deleted(f *manifest.File) bool {
	if p.Mask == nil {
		return false
	}
	urgent := func() bool { return p.CleanAll || p.needsSpace(f.Tenant) || p.CleanNow != nil && p.CleanNow(f.Tenant) }
	for _, t := range p.Mask(f) {
		if t.Cause == manifest.Deleted && (p.aged(t.Created, p.Levels.CleanAge) || urgent()) {
			return true
		}
	}
	return false
}
