package plan

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/human"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Make returns what should be done, the most urgent first: by priority, then what has many files
// of level 0, because they cost queries most, then what is oldest. Jobs of one
// plan share no input, so they may run side by side; each keeps the order of
// writing whatever becomes of the others. After a commit the plan is made anew.
//
// It is a fixed point, where Make returns nothing and will not with time, when
// in every closed unit that is used
//   - either there is one file, wherever it was when it was alone;
//   - or no files that would become at most half as many, of MaxFileBytes each,
//     are left below the unit's level; and none at all if the unit has files of
//     that level that they touch;
//   - and its own files are less than four times as many as they need be.
//
// What may leave more: fully compacted smaller units that are more runs
// than MaxInputs or than MemoryBytes allows, or larger than maxUnitBytes or State.MaxUnitBytes; damaged files; files whose merge would
// put rows in a wrong order of writing (a template of partition keys that was
// changed to and fro); days of which some have only aggregates left; years that are dense or
// have only aggregates left (see long.go); merges that wait for State.SpareDiskBytes.
//
// A unit that does not fit in one job can also keep duplicates, if the order of writes allows no merge of a part of it. For example,
// two runs with the same Seq may touch an older file and not fit in a job with it. Queries still return the newest write.
func Make(in State) []Job {
	p := newPlanner(in)
	for _, sh := range p.partitions { // First, because a merge of the same files may have to wait for space.
		p.replaceFirst(sh)
		p.mergeBackfills(sh)
	}
	for _, sh := range p.partitions {
		p.mergeUnits(sh, false)
		p.mergeWindows(sh)
		p.mergeUnits(sh, true)
	}
	for _, sh := range p.partitions {
		p.clean(sh)
	}
	for _, sh := range p.partitions {
		p.splitLongFiles(sh)
		p.downsample(sh)
	}
	for _, sh := range p.partitions {
		p.convert(sh)
	}
	for f, job := range p.queued {
		if !p.taken[f.ID] {
			p.jobs[job].QueuedBytes += f.Size
		}
	}
	slices.SortFunc(p.jobs, compareJobs)
	return p.jobs
}

// The priorities of jobs, the most urgent first.
const (
	priorityNewData = iota
	priorityHistory
	priorityPurge // Queries do not see the rows anyway.
	priorityConversion
)

// priority keeps the jobs that a delete request or a new rule causes all over the history from delaying the merges of new data.
func (j *Job) priority() int {
	isNew := func(in Input) bool { return in.Flushed() || j.Kind == Merge && in.Level < LevelDay }
	switch {
	case j.Kind == Convert:
		return priorityConversion
	case (j.Why == whyDelete || j.Why == WhyRetention) && !j.FreesSpace:
		return priorityPurge
	case slices.ContainsFunc(j.Inputs, isNew):
		return priorityNewData
	}
	return priorityHistory
}

// MergesNewData reports whether a job is a merge of recent flushes. Those are short, and writes depend on them.
func (j *Job) MergesNewData() bool { return j.Kind == Merge && j.priority() == priorityNewData }

func compareJobs(a, b Job) int {
	return cmp.Or(
		cmp.Compare(a.priority(), b.priority()),
		-cmp.Compare(a.flushed(), b.flushed()),
		cmp.Compare(a.Unit.Day, b.Unit.Day),
		cmp.Compare(a.Unit.Days, b.Unit.Days),
		cmp.Compare(a.Tenant, b.Tenant),
		cmp.Compare(a.Rows, b.Rows),
		-cmp.Compare(a.mergedFlushBytes(), b.mergedFlushBytes()),
		cmp.Compare(a.Partition, b.Partition),
		cmp.Compare(a.Kind, b.Kind),
		compareInputs(a.Inputs, b.Inputs),
	)
}

func compareInputs(a, b []Input) int {
	return slices.CompareFunc(a, b, func(x, y Input) int { return cmp.Compare(x.ID, y.ID) })
}

// mergedFlushBytes orders the merges of the same flushes. If the largest began last, it would leave the other slots idle.
func (j *Job) mergedFlushBytes() (bytes int64) {
	for _, f := range j.Inputs {
		if j.Kind == Merge && f.Flushed() {
			bytes += f.Size
		}
	}
	return bytes
}

// flushed is the number of inputs that have never been compacted.
func (j *Job) flushed() (n int) {
	for _, f := range j.Inputs {
		if f.Flushed() {
			n++
		}
	}
	return n
}

// State is what a plan depends on, all of one time.
type State struct {
	Files iter.Seq[*manifest.File] // Live ones, in any order.
	// Mask returns the tombstones that may hide rows of a file; nil: none ever.
	Mask func(*manifest.File) manifest.Mask
	// Quarantined are IDs of damaged files. No job reads them, but what may share
	// rows with them keeps its order.
	Quarantined map[string]bool
	// NoOps are Job.IDs of jobs that were run and left nothing to commit, because
	// no row of their inputs was for them. They are not planned again.
	NoOps map[string]bool
	// Effective has the IDs of the jobs whose dry run has found something to do.
	Effective map[string]bool
	Now       int64 // Milliseconds.
	Levels    Levels
	Rules     []Rule // Of all tenants.
	// Keep is the longest time that any of a tenant's samples live, 0 for ever; nil:
	// all live for ever.
	Keep func(series.Tenant) time.Duration
	// CleanAll carries out all deletes at once, whatever their age.
	CleanAll bool
	// CleanNow reports whether CleanAll applies to one tenant. It may be nil.
	CleanNow func(series.Tenant) bool
	// Iceberg has the tenants whose files are written in the Iceberg-compatible format. Their other
	// files are converted: those for which IcebergReady returns false.
	Iceberg      map[series.Tenant]bool
	IcebergReady func(*manifest.File) bool
	// OldIndexes has the IDs of the files that are converted to get a split series index.
	OldIndexes map[string]bool
	// SplitIndex reports whether a file is known to have a split series index. nil means that none is.
	SplitIndex func(*manifest.File) bool
	// Expired has the IDs of the files that are rewritten because many of their rows have expired.
	Expired map[string]bool
	// Displacing has the IDs of the files that are rewritten because their expired rows count towards a nearly full size limit.
	Displacing map[string]bool
	// MaxUnitBytes returns how much of a partition may be merged into one window, day or longer unit: math.MaxInt64 for a tenant
	// without a size limit. It may be nil.
	MaxUnitBytes func(t series.Tenant, partitionBytes int64) int64
	// NeedsSpace reports whether a size limit of a tenant is about to expire samples. It may be nil.
	NeedsSpace func(series.Tenant) bool
	// DropsWait has the tenants whose Rules must not drop raw samples yet.
	DropsWait map[series.Tenant]bool
	// WaitsForAllRules has the tenants that drop nothing until all rules of a resolution are due, as up to version 0.8.0.
	WaitsForAllRules map[series.Tenant]bool
	// Protected reports whether a raw file needs a confirmation to be replaced in a period that was replaced before. It may be nil.
	Protected func(*manifest.File) bool
	// Measure has the IDs of the dense long files that a size cutoff waits for. They are split or rewritten.
	Measure map[string]bool
	// Unsplittable has the IDs of the long files whose split was tried, and would make a size limit expire samples. It has none of a
	// tenant that needs space.
	Unsplittable map[string]bool
	// TooLarge has the IDs of the Coarsen jobs that were refused for the same reason.
	TooLarge map[string]bool
	// BlockedRules are the rules of the tenants whose expiry the Guard refuses. Rules may lack them. Only FindOverdue needs them.
	BlockedRules []Rule
	// SpareDiskBytes is the free space of a local disk beyond its reserve. nil means no limit.
	SpareDiskBytes *int64
	// GarbageBytes is the size of the files that await deletion. It is needed only if a long file exceeds SpareDiskBytes.
	GarbageBytes int64
}

// planner is a plan that is being made.
type planner struct {
	State
	partitions []*partitionFiles // In a fixed order.
	byKey      map[partitionKey]*partitionFiles
	siblings   map[siblingKey][]*partitionFiles
	aggregated map[series.Tenant][]*partitionFiles // Those of aggregates, of all resolutions.
	mixed      map[series.Tenant]bool              // Tenants with several templates.
	taken      map[string]bool                     // IDs of files that a job of the plan has.
	waiting    map[string]bool                     // IDs of files that a merge will have, but not yet.
	queued     map[*manifest.File]int              // Files that are due, with the index of the job that they wait for.
	jobs       []Job
	claimed    int64 // Of SpareDiskBytes.
}

// partitionFiles is the files of one kind in one partition key.
type partitionFiles struct {
	partitionKey
	template string           // What all keys made by one template have in common.
	files    []*manifest.File // In the order of writing.
	bytes    int64

	// Only for raw samples:
	dropped   []*manifest.File // The aggregates that have replaced some of them.
	denseLong map[string]bool  // See DenseLongFiles.
}

type partitionKey struct {
	tenant    series.Tenant
	kind      manifest.Kind
	partition string
}

type siblingKey struct {
	tenant series.Tenant
	kind   manifest.Kind
}

func newPlanner(in State) *planner {
	p := &planner{
		State: in, byKey: map[partitionKey]*partitionFiles{}, siblings: map[siblingKey][]*partitionFiles{},
		aggregated: map[series.Tenant][]*partitionFiles{}, mixed: map[series.Tenant]bool{},
		taken: map[string]bool{}, waiting: map[string]bool{}, queued: map[*manifest.File]int{},
	}
	if in.Files == nil {
		return p
	}
	for f := range in.Files {
		if f.SamplesDropped {
			raw := p.partition(partitionKey{f.Tenant, manifest.Samples, f.Partition})
			raw.dropped = append(raw.dropped, f)
		}
		sh := p.partition(partitionKey{f.Tenant, f.Kind, f.Partition})
		sh.files, sh.bytes = append(sh.files, f), sh.bytes+f.Size
	}
	slices.SortFunc(p.partitions, func(a, b *partitionFiles) int {
		return cmp.Or(cmp.Compare(a.tenant, b.tenant), cmp.Compare(a.kind, b.kind), cmp.Compare(a.partition, b.partition))
	})
	for i, sh := range p.partitions {
		slices.SortFunc(sh.files, compareWritten)
		if sh.kind == manifest.Samples {
			sh.denseLong = DenseLongFiles(sh.files, in.Levels.SparseRows)
		}
		if before := p.partitions[max(i-1, 0)]; before.tenant == sh.tenant && before.template != sh.template {
			p.mixed[sh.tenant] = true
		}
		key := siblingKey{sh.tenant, sh.kind}
		p.siblings[key] = append(p.siblings[key], sh)
		if sh.kind.Resolution() > 0 {
			p.aggregated[sh.tenant] = append(p.aggregated[sh.tenant], sh)
		}
	}
	return p
}

// partition returns the files of a key, and adds the key if it is new.
func (p *planner) partition(key partitionKey) *partitionFiles {
	sh := p.byKey[key]
	if sh == nil {
		sh = &partitionFiles{partitionKey: key, template: TemplateOf(key.partition)}
		p.byKey[key] = sh
		p.partitions = append(p.partitions, sh)
	}
	return sh
}

// compareWritten is the order of writing.
func compareWritten(a, b *manifest.File) int {
	if a.Seq != b.Seq {
		return cmp.Compare(a.Seq, b.Seq)
	}
	return strings.Compare(a.ID, b.ID)
}

// free reports whether f may be an input of another job.
func (p *planner) free(f *manifest.File) bool { return !p.taken[f.ID] && !p.damaged(f) }

func (p *planner) unavailable(f *manifest.File) bool { return !p.free(f) }

func (p *planner) isTaken(f *manifest.File) bool { return p.taken[f.ID] }

func (p *planner) damaged(f *manifest.File) bool { return p.Quarantined[f.ID] }

func (p *planner) add(j Job) {
	for _, f := range j.Inputs {
		p.taken[f.ID] = true
	}
	j.Iceberg = p.Iceberg[j.Tenant]
	read := j.FilesRead()
	_, j.InputMemory = p.cost(p.Levels.runs(slices.Concat(read, j.Compared)))
	j.MaxSeries, j.Ranges = p.Levels.maxFileSeries(), int(p.outputs(read))
	p.applyLimit(&j)
	if j.Rows == manifest.Exemplars {
		p.shapeExemplarOutputs(&j)
	}
	p.jobs = append(p.jobs, j)
}

// addIfFree adds a job unless another one has any of its inputs.
func (p *planner) addIfFree(j Job) {
	if !slices.ContainsFunc(j.Inputs, func(f Input) bool { return p.taken[f.ID] }) {
		p.add(j)
	}
}

// queue records files that are due, but may have to wait for the job that was added last.
func (p *planner) queue(files []*manifest.File) {
	for _, f := range files {
		p.queued[f] = len(p.jobs) - 1
	}
}

func (p *planner) keep(t series.Tenant) time.Duration {
	if p.Keep == nil {
		return 0
	}
	return p.Keep(t)
}

// maxClockSkew is how far the clocks of two nodes may differ before one of them counts as wrong.
const maxClockSkew = time.Hour

// aged reports whether something of a time is at least this old. What a wrong clock has dated in the future has any age, or it
// would not be compacted until that date.
func (p *planner) aged(created int64, age time.Duration) bool {
	return created <= p.Now-age.Milliseconds() || created > p.Now+maxClockSkew.Milliseconds()
}

// closed reports whether a unit is over, late samples included.
func (p *planner) closed(u Unit) bool { return u.End() <= p.Now-p.Levels.Lateness.Milliseconds() }

func inputs(files []*manifest.File, remove bool) []Input {
	list := make([]Input, len(files))
	for i, f := range files {
		list[i] = Input{File: f, Remove: remove}
	}
	return list
}

// settled reports whether no more files seem to come soon.
func (p *planner) settled(files []*manifest.File) bool {
	fresh := slices.DeleteFunc(slices.Clone(files), func(f *manifest.File) bool { return f.Level >= LevelDay })
	if len(fresh) == 0 {
		return true
	}
	oldest, newest := created(fresh)
	return p.aged(newest, p.Levels.Settle) || p.aged(oldest, p.Levels.MaxWait)
}

// TemplateOf is what is left of a partition key without its values. Two keys of
// one template with different values have no series in common.
func TemplateOf(key string) string {
	var b strings.Builder
	for part := range strings.SplitSeq(key, ",") {
		left, _, _ := strings.Cut(part, "=")
		b.WriteString(left)
		b.WriteByte(',')
	}
	return b.String()
}

// Kind says what a job is for.
type Kind string

// The kinds of job.
const (
	// Merge makes fewer, larger files of a level out of its inputs.
	Merge Kind = "merge"
	// Clean rewrites files of a level as they are, without the rows that tombstones
	// hide.
	Clean Kind = "clean"
	// Downsample makes aggregates of its inputs, which stay.
	Downsample Kind = "downsample"
	// Coarsen makes aggregates of raw samples and finer aggregates, which stay, in a period where some samples were dropped.
	Coarsen Kind = "coarsen"
	// DropSamples replaces samples with aggregates, which it recomputes and marks
	// as the only copy. It rewrites those that the period already has, at a coarser resolution if a rule has DropFiner.
	DropSamples Kind = "drop_samples"
	// Convert copies each input to a file in the tenant's current format. It keeps all rows, even hidden ones.
	Convert Kind = "convert"
)

// Job is one piece of work: its inputs are read, its outputs take their place in
// one commit. All files of a job are of one tenant and one partition key.
//
// Ownership: inputs are the catalog's; do not modify them.
type Job struct {
	Kind      Kind
	Tenant    series.Tenant
	Rows      manifest.Kind // Of the outputs.
	Partition string        // Key of all files.
	Level     int           // Of the outputs.
	Unit      Unit          // Days of the outputs.
	// Window cuts outputs of levels 0 and 1 at its multiples since the Unix epoch, in
	// milliseconds; 0 does not cut.
	Window int64
	// Split makes a Clean job of samples write level 0 files of the next smaller units: see SplitUnit.
	Split bool
	// DryRun makes Downsample, Coarsen or DropSamples only find out whether it would change anything. It does not affect the ID.
	DryRun bool
	// KeepRaw makes DropSamples replace only finer aggregates.
	KeepRaw bool
	// Inputs are in the order of writing, aggregates that outputs replace after
	// them. Those with Remove go when the outputs come, the others are only read.
	// Derived aggregates among the inputs of Merge of samples, Downsample, Coarsen and DropSamples are not read:
	// the outputs replace them. A Merge
	// of samples without samples takes aggregates away, to be made again.
	Inputs []Input
	// Compared has, for Clean of aggregates, the originals from which single series are made again. Several
	// jobs of a plan may read them. For DropSamples and Coarsen, it has the derived inputs that may have rows which cannot be recomputed.
	Compared []*manifest.File
	// Rules are what aggregates to make of the samples: of Downsample nothing else
	// is made, a Merge of old samples makes them on the way, so that they never
	// seem older than the samples they were made of. Those of Coarsen have one resolution.
	Rules []*Rule
	Why   string // For people: what made the planner want it.
	// Iceberg selects the Iceberg-compatible format for outputs other than exemplars.
	Iceberg bool
	// UseStartTimestamps makes DropSamples keep the series whose counter resets show only in their start timestamps.
	UseStartTimestamps bool
	// Shrinks is set under a size limit if the job often writes much less than it reads.
	Shrinks bool
	// FreesSpace is set, while the tenant needs space, if the job removes deleted or displacing rows, possible duplicates or raw samples,
	// or may have to run before such a job.
	FreesSpace bool
	// MayWait is set if a DropSamples job would only add a little late data to aggregates. No write is paused for it.
	MayWait bool
	// MaxFileBytes, if not 0, lowers the size at which outputs are cut.
	MaxFileBytes int64

	// MaxSeries is the number of series at which outputs are cut. 0 means no limit.
	MaxSeries int64
	// Ranges is the number of series ranges that a merge of samples may process concurrently. The planner allows one per
	// output, and the compactor lowers that to its concurrency.
	Ranges int
	// InputMemory estimates the memory for the inputs that are open at once.
	InputMemory int64
	// QueuedBytes is the size of other files that are due, but cannot be planned until this job is done.
	QueuedBytes int64
}

// Input is one file of a job.
type Input struct {
	*manifest.File
	Remove bool
}

// Check is an error that wraps series.ErrInvalid if a plan cannot have such a job.
func (j *Job) Check() error {
	invalid := func(what string) error { return series.Errorf(series.ErrInvalid, "%s", what) }
	switch {
	case len(j.Inputs) == 0:
		return invalid("job has no inputs")
	case j.Unit.Days < 1 || j.Window < 0 || j.Level < 0:
		return invalid("job has no days, or a negative window or level")
	case j.Rows == manifest.Exemplars && j.Kind != Merge && j.Kind != Clean:
		return invalid("exemplars can only be merged or cleaned")
	case j.Kind == Coarsen && j.Rows.Resolution() == 0:
		return invalid("outputs are not downsampled data")
	case (j.Kind == Downsample || j.Kind == Coarsen) && len(j.Rules) == 0:
		return invalid("job has no downsampling rule")
	case j.DryRun && !slices.Contains([]Kind{Downsample, Coarsen, DropSamples}, j.Kind):
		return invalid("only downsampling has a dry run")
	}
	readsOnlyRaw := j.Kind == Downsample || j.Kind == Merge && j.Rows == manifest.Samples
	for _, in := range j.Inputs {
		if in.Tenant != j.Tenant || in.Partition != j.Partition {
			return invalid("input " + in.ID + " belongs to another tenant or partition")
		}
		if in.SamplesDropped && in.Remove && readsOnlyRaw {
			return invalid("input " + in.ID + " is the only remaining copy of its data")
		}
	}
	return nil
}

// Reads reports whether a job reads a file of its inputs, or only replaces it.
func (j *Job) Reads(f *manifest.File) bool {
	switch j.Kind {
	case Clean, Convert:
		return true
	case DropSamples, Coarsen:
		return isOriginal(f)
	case Downsample:
		return f.Kind == manifest.Samples
	default:
		return f.Kind == j.Rows
	}
}

// RemovesInputs reports whether the outputs take the place of any file.
func (j *Job) RemovesInputs() bool {
	return slices.ContainsFunc(j.Inputs, func(in Input) bool { return in.Remove })
}

// FilesRead are the inputs that the job reads.
func (j *Job) FilesRead() (files []*manifest.File) {
	for _, in := range j.Inputs {
		if j.Reads(in.File) {
			files = append(files, in.File)
		}
	}
	return files
}

// ErrRefused: a guard found that too much would be taken away at once, and took
// nothing. The error that wraps it names the setting to raise if it is meant.
var ErrRefused = errors.New("blocked by a safety limit")

// Rule makes aggregates of old samples.
type Rule struct {
	Tenant     series.Tenant
	Matchers   Selector // Series that it is for.
	Resolution int64    // Milliseconds; divides the day.
	After      int64    // Age in milliseconds at which aggregates are made.
	// KeepSamples: the samples stay as long as retention lets them. If it is false,
	// the aggregates replace them in one commit.
	KeepSamples bool
	// KeepSamplesOf selects series whose samples stay even if KeepSamples is false.
	KeepSamplesOf []Selector
	// DropFiner makes a rule that drops samples also replace the aggregates whose resolution divides its own. It is omitted when
	// false, so that the stored rules of earlier releases stay the same.
	DropFiner bool `json:",omitempty"`
	// Overtakes is set only in the settings that retention stores: see retention/overtaking.go. The planner ignores it.
	Overtakes bool `json:",omitempty"`
}

// Validate names the first field that cannot be. The error wraps
// series.ErrInvalid.
func (r *Rule) Validate() error {
	if _, err := series.ParseTenant(string(r.Tenant)); err != nil {
		return err
	}
	switch {
	case r.Resolution <= 0 || manifest.Aggregates(r.Resolution).Resolution() != r.Resolution:
		return series.Errorf(series.ErrInvalid, "resolution %v must be a whole number of seconds that divides a day evenly", millis(r.Resolution))
	case r.After < 0:
		return series.Errorf(series.ErrInvalid, "invalid downsampling delay for resolution %v: %v", millis(r.Resolution), millis(r.After))
	}
	return nil
}

// String is the rule as people write it: `5m after 30d of {a="b"}`.
func (r *Rule) String() string {
	text := fmt.Sprintf("%s after %s of %s", r.Kind(), millis(r.After), r.Matchers)
	if !r.KeepSamples {
		text += ", samples dropped"
		for _, s := range r.KeepSamplesOf {
			text += " except " + s.String()
		}
		if r.DropFiner {
			text += ", finer aggregates dropped"
		}
	}
	return text
}

// Kind is that of the files of its aggregates.
func (r *Rule) Kind() manifest.Kind { return manifest.Aggregates(r.Resolution) }

// KeptInstead returns the resolution of the aggregates that replace the raw samples of a series'
// samples by rules that are due: the finest of which every rule for the series drops them. 0:
// the samples stay.
func KeptInstead(rules []*Rule, ls labels.Labels) (finest int64) {
	for _, r := range rules {
		if r.KeepSamples || finest != 0 && r.Resolution >= finest || !r.Matchers.Matches(ls) {
			continue
		}
		if slices.ContainsFunc(r.KeepSamplesOf, func(s Selector) bool { return s.Matches(ls) }) {
			continue
		}
		if !slices.ContainsFunc(rules, func(o *Rule) bool {
			return o.KeepSamples && o.Resolution == r.Resolution && o.Matchers.Matches(ls)
		}) {
			finest = r.Resolution
		}
	}
	return finest
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

// Selector chooses series: those that match all matchers. An empty one chooses
// all.
type Selector []*labels.Matcher

// Matches reports whether the series is chosen.
func (s Selector) Matches(ls labels.Labels) bool { return series.Matches(ls, s) }

// MatchesAll reports whether the selector provably chooses every series. All series have a name.
func (s Selector) MatchesAll() bool {
	return !slices.ContainsFunc(s, func(m *labels.Matcher) bool {
		anything := m.Type == labels.MatchRegexp && m.Value == ".*"
		notEmpty := m.Type == labels.MatchRegexp && m.Value == ".+" || m.Value == "" && (m.Type == labels.MatchNotEqual || m.Type == labels.MatchNotRegexp)
		return !anything && (!notEmpty || m.Name != labels.MetricName)
	})
}

// UnmarshalJSON compiles the matchers.
func (s *Selector) UnmarshalJSON(text []byte) error {
	var matchers manifest.Matchers
	err := json.Unmarshal(text, &matchers)
	*s = Selector(matchers)
	return err
}

// String is the selector as PromQL writes it: {a="b",c=~"d.*"}.
func (s Selector) String() string {
	texts := make([]string, len(s))
	for i, m := range s {
		texts[i] = m.String()
	}
	return "{" + strings.Join(texts, ",") + "}"
}

// String names the job in one line, without its inputs:
// "merge default samples __name__~8=3 2026-05-03 to day: 4 files (closed day)".
func (j Job) String() string {
	return fmt.Sprintf("%s %s %s %s %s to %s: %s (%s)", j.Kind, j.Tenant, j.Rows, keyName(j.Partition), j.Unit, levelName(j.Level), human.Count(len(j.Inputs), "file"), j.Why)
}

func keyName(partition string) string {
	if partition == "" {
		return "all"
	}
	return partition
}

func levelName(level int) string {
	names := [...]string{"level 0", "window", "day", "week", "month", "year", "decade", "century"}
	if level < 0 || level >= len(names) {
		return fmt.Sprintf("level %d", level)
	}
	return names[level]
}

// ID is the same for a job that would do the same with the same files, and for
// no other.
func (j Job) ID() string {
	h := fnv.New128a()
	fmt.Fprintf(h, "%q %q %q %q %d %v %d", j.Kind, j.Tenant, j.Rows, j.Partition, j.Level, j.Unit, j.Window)
	for _, f := range j.Inputs {
		fmt.Fprintf(h, " %q %t", f.ID, f.Remove)
	}
	for _, r := range j.Rules {
		fmt.Fprintf(h, " %q", r.String())
	}
	if j.KeepRaw {
		fmt.Fprint(h, " keep raw")
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

// WritePlan writes jobs for people, in their order.
func WritePlan(w io.Writer, jobs []Job) error {
	var b strings.Builder
	if len(jobs) == 0 {
		b.WriteString("Nothing to do.\n")
	}
	var files int
	var bytes int64
	for i, j := range jobs {
		fmt.Fprintf(&b, "%d. %s\n", i+1, j)
		for _, r := range j.Rules {
			fmt.Fprintf(&b, "     rule  %s\n", r)
		}
		for _, f := range j.Inputs {
			fmt.Fprintf(&b, "     %-6s %s L%d %s seq %d, %s, %d series, %s%s\n",
				verb(f), f.ID, f.Level, UnitOfFile(f.File), f.Seq, human.Count(f.Rows, "row"), f.Series, human.Bytes(f.Size), unlike(j, f.File))
			files++
			bytes += f.Size
		}
	}
	if len(jobs) > 0 {
		fmt.Fprintf(&b, "%s, %s, %s.\n", human.Count(len(jobs), "job"), human.Count(files, "file"), human.Bytes(bytes))
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// verb says what becomes of an input.
func verb(f Input) string {
	if f.Remove {
		return "remove"
	}
	return "keep"
}

func unlike(j Job, f *manifest.File) string {
	if f.Kind == j.Rows {
		return ""
	}
	return ", " + string(f.Kind)
}
