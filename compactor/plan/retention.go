package plan

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/human"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file turns rules of how long to keep what into what the catalog has to
// change: tombstones for rows that are too old, and files that are too old as a
// whole. Apart from the IDs it makes it is pure.
//
// Life story: a Policy knows the rules; its Horizons are what each hides of a tenant
// by now; Expiry compares them with the catalog's snapshot and leaves out what a
// Guard finds too much at once.
//
// Rules are exact to the sample without a file being rewritten for them: a rule is a tombstone
// whose end moves on, in steps of a hundredth of the time that it keeps.

// RetentionRule keeps matching series for a time.
type RetentionRule struct {
	Tenant   series.Tenant // "": every tenant.
	Matchers Selector      // Not empty: how long to keep everything is DefaultKeep.
	Keep     time.Duration // 0: for ever.
}

// Policy says how long what is kept. It is pure and never changes.
type Policy struct {
	rules  []RetentionRule
	keep   time.Duration // Where no rule matches; 0: for ever.
	tenant map[series.Tenant]time.Duration
	step   map[series.Tenant]int64 // A tenant's cutoffs are multiples of it, in milliseconds. Absent: 1.
}

// defaultRule names the tombstone of what no rule matches.
const defaultRule = "default"

// NewPolicy returns the policy of these rules, and of how long what no rule matches
// is kept, in general and by tenant. Nothing expires inside of a bucket of one of
// the tenant's downsampling rules.
func NewPolicy(rules []RetentionRule, keep time.Duration, byTenant map[series.Tenant]time.Duration, downsampling []Rule) *Policy {
	p := &Policy{rules: rules, keep: keep, tenant: byTenant, step: map[series.Tenant]int64{}}
	for _, r := range downsampling {
		p.step[r.Tenant] = leastMultiple(max(p.step[r.Tenant], 1), r.Resolution)
	}
	return p
}

// Horizon is one rule at one time: matching series are hidden up to MaxT.
type Horizon struct {
	Rule     string // Names it in tombstones: the selector, or "default".
	Keep     time.Duration
	Matchers Selector
	Except   [][]*labels.Matcher
	MaxT     int64 // math.MinInt64 if Keep is 0.
}

// Horizons returns a tenant's rules, the default last. The series of a rule that
// is longer than another which matches too are hidden by that one, so that the
// shortest holds without any exception; only the default excepts all rules.
func (p *Policy) Horizons(t series.Tenant, now time.Time) []Horizon {
	byName := map[string]Horizon{}
	for _, r := range p.rules {
		if r.Tenant != "" && r.Tenant != t {
			continue
		}
		h := Horizon{Rule: r.Matchers.String(), Keep: r.Keep, Matchers: r.Matchers}
		if had, ok := byName[h.Rule]; ok && !longer(had.Keep, h.Keep) {
			continue
		}
		byName[h.Rule] = h
	}
	last := Horizon{Rule: defaultRule, Keep: p.defaultKeep(t)}
	all := make([]Horizon, 0, len(byName)+1)
	for _, h := range byName {
		all = append(all, h)
	}
	slices.SortFunc(all, func(a, b Horizon) int { return cmp.Compare(a.Rule, b.Rule) })
	for _, h := range all {
		last.Except = append(last.Except, h.Matchers)
	}
	all = append(all, last)
	for i := range all {
		all[i].MaxT = p.Cutoff(t, all[i].Keep, now)
	}
	return all
}

// General returns the horizon of the series that no selective rule matches: that of the shortest rule for all series, or else the
// default, which is the last.
func General(hs []Horizon) Horizon {
	general, ruled := hs[len(hs)-1], false
	for _, h := range hs[:len(hs)-1] {
		if h.Matchers.MatchesAll() && (!ruled || longer(general.Keep, h.Keep)) {
			general, ruled = h, true
		}
	}
	return general
}

// MayHide reports whether the horizon reaches any file of a tenant.
func (h Horizon) MayHide(s *manifest.Snapshot, t series.Tenant) bool {
	return h.expires(staying{snapshot: s, tenant: t}, nil)
}

func (p *Policy) defaultKeep(t series.Tenant) time.Duration {
	if keep, ok := p.tenant[t]; ok {
		return keep
	}
	return p.keep
}

// Longest is how long a tenant's data can be asked for; 0: for ever.
func (p *Policy) Longest(t series.Tenant) time.Duration {
	keep := p.defaultKeep(t)
	for _, r := range p.rules {
		if (r.Tenant == "" || r.Tenant == t) && longer(r.Keep, keep) {
			keep = r.Keep
		}
	}
	return keep
}

// longer reports whether a keeps longer than b.
func longer(a, b time.Duration) bool { return b != 0 && (a == 0 || a > b) }

// Cutoff is the last time that is older than keep, rounded down to a hundredth of
// keep and at least a minute, so that tombstones are not replaced all the time,
// and to buckets of aggregates, so that these are hidden whole or not at all.
func (p *Policy) Cutoff(tenant series.Tenant, keep time.Duration, now time.Time) int64 {
	if keep <= 0 {
		return math.MinInt64
	}
	step := max(keep/100, time.Minute).Milliseconds()
	bucket := max(p.step[tenant], 1)
	step = (step + bucket - 1) / bucket * bucket
	t := now.UnixMilli() - keep.Milliseconds() - 1
	return t - (t%step+step)%step // Also before 1970.
}

// expired returns the last time up to which every row of f is expired, whatever
// series there are in f; math.MinInt64 if some row may be kept for ever.
func expired(f *manifest.File, hs []Horizon) int64 {
	maxT := int64(math.MaxInt64)
	for _, h := range hs {
		if h.Rule == defaultRule || h.mayHold(f) {
			maxT = min(maxT, h.MaxT)
		}
	}
	return maxT
}

// mayHold reports whether some series in f may be the horizon's, as far as the
// catalog tells.
func (h Horizon) mayHold(f *manifest.File) bool {
	probe := manifest.Tombstone{Tenant: f.Tenant, Matchers: h.Matchers, MinT: math.MinInt64, MaxT: math.MaxInt64, Seq: math.MaxInt64}
	return probe.Hides(f)
}

// wouldMake reports whether t is a tombstone that this rule would make, at whatever
// time.
func (h Horizon) wouldMake(t *manifest.Tombstone) bool {
	return t.Cause == manifest.Expired && t.Rule == h.Rule && t.MinT == math.MinInt64 &&
		Selector(t.Matchers).String() == h.Matchers.String() && exceptText(t.Except) == exceptText(h.Except)
}

// Tombstone is what hides the horizon's rows.
func (h Horizon) Tombstone(t series.Tenant, id string, now time.Time) manifest.Tombstone {
	return manifest.Tombstone{
		ID: id, Tenant: t, Cause: manifest.Expired, Rule: h.Rule, Matchers: h.Matchers, Except: h.Except,
		MinT: math.MinInt64, MaxT: h.MaxT, Created: now.UnixMilli(),
	}
}

// Waiting is what hides the horizon's rows from queries while its change waits.
func (h Horizon) Waiting(t series.Tenant) manifest.WaitingCutoff {
	c := manifest.WaitingCutoff{Tenant: t, Matchers: manifest.Matchers(h.Matchers), MaxT: h.MaxT}
	for _, list := range h.Except {
		c.Except = append(c.Except, list)
	}
	return c
}

func exceptText(lists [][]*labels.Matcher) string {
	var b strings.Builder
	for _, ms := range lists {
		b.WriteString(Selector(ms).String())
	}
	return b.String()
}

// leastMultiple is the least common multiple of two positive numbers.
func leastMultiple(a, b int64) int64 {
	if b <= 0 {
		return a
	}
	x, y := a, b
	for y != 0 {
		x, y = y, x%y
	}
	return a / x * b
}

// ExpireToken is the prefix of the commit tokens with which retention removes files.
const ExpireToken = "expire/"

// ExpireBatch bounds the files that one edit removes.
const ExpireBatch = 500

// Expiry is what retention would change for one tenant.
type Expiry struct {
	base       int64 // The version of the snapshot.
	tombstones []manifest.Tombstone
	lift       []string
	Remove     []*manifest.File
	Refused    error // Why no files are removed and no cutoff advances.
	// Bytes and Share are what the guard has counted.
	Bytes int64
	Share float64
}

// Expiry compares what the rules say with what the catalog has. It is pure but
// for the IDs.
func (p *Policy) Expiry(s *manifest.Snapshot, t series.Tenant, now time.Time, g Guard) Expiry {
	hs := p.Horizons(t, now)
	live, superseded := ruleTombstones(s, t)
	e := Expiry{base: s.Version(), lift: superseded}
	loss := p.loss(s, t, hs, live)
	e.Refused = g.check(loss)
	e.Bytes, e.Share = loss.bytes, float64(loss.bytes)/float64(max(loss.all, 1))
	if e.Refused == nil {
		e.Remove = loss.files
	}
	files := staying{s, t, idsOf(e.Remove)}
	for _, h := range hs {
		had := live[h.Rule]
		delete(live, h.Rule)
		if e.Refused != nil && (h.Rule == defaultRule || had == nil || h.MaxT > had.MaxT) {
			continue // What is hidden stays so; what is not stays to be seen.
		}
		e.advance(h, had, files, now)
	}
	for _, ts := range live { // Their rules are no more.
		e.lift = append(e.lift, ts.ID)
	}
	slices.Sort(e.lift)
	return e
}

// advance replaces a horizon's tombstone, which may be nil, if it is outdated.
func (e *Expiry) advance(h Horizon, had *manifest.Tombstone, files staying, now time.Time) {
	if h.settled(files, had) {
		return
	}
	if had != nil {
		e.lift = append(e.lift, had.ID)
	}
	if h.expires(files, nil) {
		e.tombstones = append(e.tombstones, h.Tombstone(files.tenant, ulid.Make().String(), now))
	}
}

// ruleTombstones returns the newest live tombstone of each rule, and the IDs of
// older ones: two nodes may have added one each.
func ruleTombstones(s *manifest.Snapshot, t series.Tenant) (map[string]*manifest.Tombstone, []string) {
	var superseded []string
	live := map[string]*manifest.Tombstone{}
	for _, ts := range s.Tombstones(t) { // By Seq.
		if ts.Cause != manifest.Expired || IsSizeTombstone(ts) {
			continue
		}
		if older := live[ts.Rule]; older != nil {
			superseded = append(superseded, older.ID)
		}
		live[ts.Rule] = ts
	}
	return live, superseded
}

// settled reports whether the live tombstone of the rule, or that there is none,
// is as good as a new one.
func (h Horizon) settled(files staying, had *manifest.Tombstone) bool {
	if had == nil {
		return !h.expires(files, nil)
	}
	return h.wouldMake(had) && had.MaxT <= h.MaxT && h.expires(files, nil) && !h.expires(files, had)
}

// expires reports whether a new tombstone of the rule may hide rows that had does
// not: of files that had comes before, or of times that it does not reach. A
// file that had was applied to already is not one of them.
func (h Horizon) expires(files staying, had *manifest.Tombstone) bool {
	if h.MaxT == math.MinInt64 {
		return false
	}
	for _, kind := range files.snapshot.Kinds(files.tenant) {
		for _, f := range files.snapshot.Files(files.tenant, kind, math.MinInt64, h.MaxT, h.Matchers...) {
			if !files.removed[f.ID] && (had == nil || f.Seq >= had.Seq || f.MaxT > had.MaxT && h.MaxT > had.MaxT) {
				return true
			}
		}
	}
	return false
}

// staying is a tenant's files without those that go as a whole.
type staying struct {
	snapshot *manifest.Snapshot
	tenant   series.Tenant
	removed  map[string]bool // By ID.
}

// loss is what would no longer be visible in files that are past a cutoff as a whole.
type loss struct {
	tenant series.Tenant
	files  []*manifest.File // To remove.
	count  int              // They, and files that the general horizon hides, if some of it is to be seen now.
	bytes  int64            // Of what is to be seen now in those counted.
	all    int64            // Bytes of the tenant.
}

func (p *Policy) loss(s *manifest.Snapshot, t series.Tenant, hs []Horizon, live map[string]*manifest.Tombstone) loss {
	l := loss{tenant: t}
	general, applied := General(hs), int64(math.MinInt64)
	if had := live[general.Rule]; had != nil {
		applied = had.MaxT // Also for files that compaction has written since.
	}
	for _, kind := range s.Kinds(t) {
		for _, f := range s.Files(t, kind, math.MinInt64, math.MaxInt64) {
			l.all += f.Size
			switch {
			case f.MaxT <= expired(f, hs):
				l.files = append(l.files, f)
				l.add(f, masked(f, hs, live))
			case f.MaxT <= general.MaxT:
				l.add(f, applied)
			default:
				l.add(f, passedSince(f, hs, live))
			}
		}
	}
	return l
}

// add counts f without what is hidden up to a time: that went bit by bit, as it
// should. If it counted, the last files of a tenant who writes no more would always
// be too large a share, and stay for ever.
func (l *loss) add(f *manifest.File, until int64) {
	if until >= f.MaxT {
		return
	}
	l.count++
	l.bytes += BytesAfter(f, until)
}

// passedSince returns the earliest previous cutoff of the rules whose new cutoff is past f, or f.MaxT if there are none.
func passedSince(f *manifest.File, hs []Horizon, live map[string]*manifest.Tombstone) int64 {
	since := f.MaxT
	for _, h := range hs {
		if had := live[h.Rule]; had != nil && had.MaxT < since && f.MaxT <= h.MaxT && h.mayHold(f) {
			since = had.MaxT
		}
	}
	return since
}

// BytesAfter returns the bytes of the rows of f that are later than until, as if they were spread evenly over its time range.
func BytesAfter(f *manifest.File, until int64) int64 {
	switch {
	case until < f.MinT:
		return f.Size
	case until >= f.MaxT:
		return 0
	}
	return int64(math.Ceil(float64(f.Size) * (float64(f.MaxT) - float64(until)) / (float64(f.MaxT) - float64(f.MinT) + 1)))
}

// masked is like expired, of what the tombstones of these same rules hide by now.
func masked(f *manifest.File, hs []Horizon, live map[string]*manifest.Tombstone) int64 {
	maxT := int64(math.MaxInt64)
	for _, h := range hs {
		if h.Rule != defaultRule && !h.mayHold(f) {
			continue
		}
		had := live[h.Rule]
		if had == nil || !h.wouldMake(had) {
			return math.MinInt64
		}
		maxT = min(maxT, reach(had, f))
	}
	return maxT
}

// reach is the last time up to which a rule's tombstone, if there is one, hides
// rows of f.
func reach(had *manifest.Tombstone, f *manifest.File) int64 {
	if had == nil || f.Seq >= had.Seq {
		return math.MinInt64
	}
	return had.MaxT
}

func idsOf(files []*manifest.File) map[string]bool {
	ids := make(map[string]bool, len(files))
	for _, f := range files {
		ids[f.ID] = true
	}
	return ids
}

// Guard blocks a run in which more than Share of the bytes and more than Files files expire at once, as after a clock jump. The
// catalog cannot tell how much a selective rule matches, so it counts only for the files that its cutoff has passed since the last run.
type Guard struct {
	Share float64
	Files int
}

func (g Guard) check(l loss) error {
	if l.count <= g.Files || float64(l.bytes) <= g.Share*float64(l.all) {
		return nil
	}
	return series.Errorf(ErrRefused, "retention would expire samples in %s (%.0f%% of the data) of tenant %s, exceeding retention.max_share (%.0f%%) and collection.min_files (%d); nothing was removed",
		human.Count(l.count, "file"), 100*float64(l.bytes)/float64(l.all), l.tenant, 100*g.Share, g.Files)
}

// Edits adds the new tombstones first, removes files in batches, and lifts the
// old tombstones with the last of them: what an old one hides may be in files
// that are to go, with no new one for it. So no row is seen again after any of
// the edits, and what was cut off is found again.
func (e Expiry) Edits() []manifest.Edit {
	batches := slices.Collect(slices.Chunk(e.Remove, ExpireBatch))
	if len(batches) == 0 && len(e.tombstones)+len(e.lift) > 0 {
		batches = append(batches, nil)
	}
	edits := make([]manifest.Edit, len(batches))
	for i, batch := range batches {
		edits[i].Token, edits[i].Base = ExpireToken+ulid.Make().String(), e.base
		for _, f := range batch {
			edits[i].Remove = append(edits[i].Remove, f.ID)
		}
	}
	if len(edits) > 0 {
		edits[0].Tombstones, edits[len(edits)-1].Lift = e.tombstones, e.lift
	}
	return edits
}
