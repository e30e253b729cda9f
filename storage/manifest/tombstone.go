package manifest

import (
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"sort"
	"unicode/utf8"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/rowsum"
	"herringbone/storage/series"
)

// Cause says why rows are hidden.
type Cause string

// The causes of tombstones.
const (
	Deleted Cause = "deleted" // Somebody asked for it; Tombstone is the receipt, too.
	Expired Cause = "expired" // A rule of retention.
)

// Tombstone hides rows of files: those of matching series in MinT … MaxT that
// are in a file which was written before the tombstone. A file written before is
// one whose Seq and Clean are both below the tombstone's Seq. What is written
// later is not hidden, nor is what is in memory: who adds a tombstone first
// flushes what it is to hide.
//
// Ownership: a tombstone of a Snapshot is shared; do not modify it.
type Tombstone struct {
	ID     string // A ULID; never used twice.
	Tenant series.Tenant
	Cause  Cause
	Rule   string // Of Expired: names the rule, for people and for its next run.

	Matchers []*labels.Matcher   // Series that match all of them are hidden …
	Except   [][]*labels.Matcher // … unless they match all of one of these lists.
	MinT     int64               // Milliseconds, included.
	MaxT     int64               // Milliseconds, included.

	Seq     int64 // Number of the commit that added it first; set by Commit.
	Created int64 // Milliseconds.

	// What became of it. Hidden is set by who adds the tombstone.
	Hidden    int64 // Rows of files that it hid when it was added, as far as they could be read.
	Purged    int64 // Of them, rows that are in no live file any more.
	Rewritten int64 // Files that were replaced or removed for that.
	Done      int64 // When it was lifted, in milliseconds; 0: it still hides.
}

// HidesSeries reports whether rows of the series are hidden in MinT … MaxT.
func (t *Tombstone) HidesSeries(ls labels.Labels) bool {
	if !series.Matches(ls, t.Matchers) {
		return false
	}
	for _, list := range t.Except {
		if series.Matches(ls, list) {
			return false
		}
	}
	return true
}

// Hides reports whether t may hide rows of f, as far as the catalog tells.
func (t *Tombstone) Hides(f *File) bool {
	return t.Tenant == f.Tenant && t.Seq > f.Seq && t.Seq > f.Clean && t.MinT <= f.MaxT && t.MaxT >= f.MinT &&
		f.NamesMayMatch(t.Matchers) && series.KeyMayMatch(f.Partition, t.Matchers)
}

// Key identifies a request. Version 0.4.0 asks for a flush without the ID, so the key is then what the request selects.
func (t *Tombstone) Key() string {
	if t.ID != "" {
		return t.ID
	}
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %d %d %v", t.Tenant, t.MinT, t.MaxT, t.Matchers)))
}

// AllSeries is the only matcher of the request that erases a tenant.
var AllSeries = labels.MustNewMatcher(labels.MatchNotEqual, labels.MetricName, "")

// Erases reports whether t is the request that erases its tenant, or equivalent to it.
func (t *Tombstone) Erases() bool {
	return t.MinT == math.MinInt64 && t.MaxT == math.MaxInt64 && len(t.Matchers) == 1 && t.Matchers[0].String() == AllSeries.String()
}

// Purge says that an edit's outputs lack rows that a tombstone hid.
type Purge struct {
	Tombstone string // ID.
	Rows      int64  // Hidden rows that the edit's inputs had and its outputs have not.
	Files     int64  // Inputs that had them.
}

// Validate refuses a tombstone that cannot be meant to be added. The error wraps
// series.ErrInvalid.
func (t *Tombstone) Validate() error {
	if what := t.fault(); what != "" {
		return series.Errorf(series.ErrInvalid, "tombstone %.40q: %s", t.ID, what)
	}
	return nil
}

func (t *Tombstone) fault() string {
	if _, err := series.ParseTenant(string(t.Tenant)); err != nil {
		return fmt.Sprintf("invalid tenant %.140q", t.Tenant)
	}
	switch {
	case t.ID == "":
		return "missing ID"
	case t.Cause != Deleted && t.Cause != Expired:
		return fmt.Sprintf("unknown cause %.40q", t.Cause)
	case t.Cause == Expired && t.Rule == "":
		return "missing rule name"
	case !utf8.ValidString(t.Rule):
		return "rule name is not valid UTF-8"
	case t.MinT > t.MaxT:
		return fmt.Sprintf("time range %d to %d is empty", t.MinT, t.MaxT)
	case t.Hidden < 0 || t.Purged != 0 || t.Rewritten != 0 || t.Done != 0:
		return fmt.Sprintf("new tombstone already has progress: hidden=%d, purged=%d, rewritten=%d, done=%d", t.Hidden, t.Purged, t.Rewritten, t.Done)
	}
	for _, list := range t.Except {
		if len(list) == 0 {
			return "an exception matches all series"
		}
		if what := matchersFault(list); what != "" {
			return what
		}
	}
	return matchersFault(t.Matchers)
}

func matchersFault(list []*labels.Matcher) string {
	for _, m := range list {
		switch {
		case m == nil:
			return "missing matcher"
		case m.Type < labels.MatchEqual || m.Type > labels.MatchNotRegexp:
			return fmt.Sprintf("unknown matcher type %d", int(m.Type))
		case !utf8.ValidString(m.Name) || !utf8.ValidString(m.Value):
			return fmt.Sprintf("matcher %.200q is not valid UTF-8", m.String())
		}
	}
	return ""
}

// Checksum is what the row carries, and what a live one adds to the digest of
// all. It is over the matchers, not over the JSON that they are stored as.
func (t *Tombstone) Checksum() uint32 {
	c := rowsum.New()
	c.Text(t.ID, string(t.Tenant), string(t.Cause), t.Rule)
	collectMatchers(&c, t.Matchers)
	c.Numbers(int64(len(t.Except)))
	for _, list := range t.Except {
		collectMatchers(&c, list)
	}
	c.Numbers(t.MinT, t.MaxT, t.Seq, t.Created, t.Hidden, t.Purged, t.Rewritten, t.Done)
	return c.Sum()
}

func collectMatchers(c *rowsum.Fields, list []*labels.Matcher) {
	c.Numbers(int64(len(list)))
	for _, m := range list {
		c.Text(m.Name, m.Type.String(), m.Value)
	}
}

// Owned returns a copy of t that shares no slice with it.
func (t *Tombstone) Owned() *Tombstone {
	o := *t
	o.Tenant = series.Tenant(interned(string(t.Tenant)))
	o.Matchers = slices.Clone(t.Matchers)
	o.Except = nil
	for _, list := range t.Except {
		o.Except = append(o.Except, slices.Clone(list))
	}
	return &o
}

// TombstonesState is what the live tombstones must add up to.
type TombstonesState struct {
	Live    int64
	Digest  uint32 // Sum of their checksums.
	Version int64  // Of the last commit that added or lifted one.
}

func (s TombstonesState) Checksum() uint32 {
	var c rowsum.Fields
	c.Numbers(s.Live, int64(s.Digest), s.Version)
	return c.Sum()
}

// Replace accounts for one tombstone that a commit of this version added (old is
// nil), changed or lifted. Old was live.
func (s *TombstonesState) Replace(old, now *Tombstone, version int64) {
	if old != nil {
		s.Live--
		s.Digest -= old.Checksum()
	}
	if now.Done == 0 {
		s.Live++
		s.Digest += now.Checksum()
	}
	if old == nil || now.Done != 0 {
		s.Version = version
	}
}

// Mask is the tombstones that may hide rows of one file, in the order of their
// Seq. A nil Mask hides nothing.
//
// Ownership: the tombstones are the snapshot's; do not modify them. Methods
// leave the mask as it is and may be called from any goroutine.
type Mask []*Tombstone

// Mask returns the live tombstones that may hide rows of f, as far as the
// catalog tells. Mostly there are none, and then it is nil and costs next to
// nothing.
func (s *Snapshot) Mask(f *File) Mask {
	var m Mask
	for _, t := range s.tombstones[f.Tenant] {
		if t.Hides(f) {
			m = append(m, t)
		}
	}
	for _, t := range s.hiddenFromQueries[f.Tenant] {
		if t.Hides(f) {
			m = append(m, t)
		}
	}
	return m
}

// Of returns the tombstones of m that hide samples of a series. It allocates
// nothing if that is none of them or all.
func (m Mask) Of(ls labels.Labels) Mask {
	n := 0
	for n < len(m) && m[n].HidesSeries(ls) {
		n++
	}
	own := m[:n:n]
	for _, t := range m[min(n+1, len(m)):] {
		if t.HidesSeries(ls) {
			own = append(own, t)
		}
	}
	if len(own) == 0 {
		return nil
	}
	return own
}

// Deletes returns the tombstones of m of the cause Deleted. They are lifted when
// nothing of what they hide is left; others, too, when a rule is relaxed.
func (m Mask) Deletes() Mask {
	var own Mask
	for _, t := range m {
		if t.Cause == Deleted {
			own = append(own, t)
		}
	}
	return own
}

// Covers reports whether every time in minT … maxT is hidden. The mask is of one
// series.
//
// Prometheus' tombstones.Intervals would do, but adding one that ends at
// math.MaxInt64 after others panics.
func (m Mask) Covers(minT, maxT int64) bool {
	for at := minT; ; {
		i := slices.IndexFunc(m, func(t *Tombstone) bool { return t.MinT <= at && at <= t.MaxT })
		if i < 0 || m[i].MaxT >= maxT {
			return i >= 0
		}
		at = m[i].MaxT + 1 // Beyond another one each time.
	}
}

// after returns the first time from t on that is not hidden. The mask is of one series.
func (m Mask) after(t int64) int64 {
	for i := 0; i < len(m); i++ {
		if m[i].MinT <= t && t <= m[i].MaxT {
			if m[i].MaxT == math.MaxInt64 {
				return math.MaxInt64
			}
			t, i = m[i].MaxT+1, -1
		}
	}
	return t
}

// Meets reports whether some time in minT … maxT is hidden. The mask is of one
// series.
func (m Mask) Meets(minT, maxT int64) bool {
	for _, t := range m {
		if t.MinT <= maxT && t.MaxT >= minT {
			return true
		}
	}
	return false
}

// Cut removes the hidden samples from s, in place, and returns how many that
// were. The mask is of the series of s.
func (m Mask) Cut(s *series.Samples) int {
	n := 0
	for _, t := range m {
		n += series.Cut(s, t.MinT, t.MaxT)
	}
	return n
}

// Files returns the files of a tenant that may hold rows of matching series in
// minT … maxT, oldest written first. It leaves out what the partition's days and
// tags, the file's times and its metric names exclude; it never leaves out a
// file that holds an answer.
func (s *Snapshot) Files(tenant series.Tenant, kind Kind, minT, maxT int64, matchers ...*labels.Matcher) []*File {
	sh := s.sets[fileSetKey{tenant: tenant, kind: kind}]
	if sh == nil || minT > maxT {
		return nil
	}
	var files []*File
	tagsMatch := map[string]bool{} // By partition key: there are few, and parsing one is not cheap.
	names := nameMatchers(matchers)
	sh.within(series.Day(minT), series.Day(maxT), func(p *part) {
		if p.maxT < minT || p.minT > maxT {
			return
		}
		match, known := tagsMatch[p.partition]
		if !known {
			match = series.KeyMayMatch(p.partition, matchers)
			tagsMatch[p.partition] = match
		}
		if !match {
			return
		}
		for _, f := range p.files {
			if f.MinT <= maxT && f.MaxT >= minT && f.NamesMayMatch(names) {
				files = append(files, f)
			}
		}
	})
	slices.SortFunc(files, compareFiles)
	return files
}

// Pruning says what Files leaves out, and why. A file is counted with the first
// reason that applies. The numbers add up to Known.
type Pruning struct {
	Known int // Files of the tenant and kind.
	Time  int // Their times, or the partition's days, are out of the range.
	Tags  int // The partition's tags cannot match.
	Names int // Their metric names cannot match.
	Left  int // What Files returns.
}

// Explain says how Files gets its answer to the same question. It looks at every
// file, so it is for people who ask why, not for queries.
func (s *Snapshot) Explain(tenant series.Tenant, kind Kind, minT, maxT int64, matchers ...*labels.Matcher) Pruning {
	var p Pruning
	sh := s.sets[fileSetKey{tenant: tenant, kind: kind}]
	if sh == nil {
		return p
	}
	names := nameMatchers(matchers)
	for _, part := range sh.parts {
		tags := series.KeyMayMatch(part.partition, matchers)
		for _, f := range part.files {
			p.Known++
			switch {
			case minT > maxT || f.MinT > maxT || f.MaxT < minT:
				p.Time++
			case !tags:
				p.Tags++
			case !f.NamesMayMatch(names):
				p.Names++
			default:
				p.Left++
			}
		}
	}
	return p
}

// within visits the parts that have a day in from … to. Parts of one length
// stand together and in order of days, so the first and last are found by
// bisection, once for each length.
func (sh *fileSet) within(from, to int64, visit func(*part)) {
	rest := sh.parts
	for len(rest) > 0 {
		days := rest[0].days
		end := sort.Search(len(rest), func(i int) bool { return rest[i].days > days })
		unit := rest[:end]
		rest = rest[end:]
		first := sort.Search(len(unit), func(i int) bool { return unit[i].day+int64(days) > from })
		for _, p := range unit[first:] {
			if p.day > to {
				break
			}
			visit(p)
		}
	}
}
