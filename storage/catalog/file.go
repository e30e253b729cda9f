package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// Kind says what the rows of a file are.
type Kind string

// The kinds of file.
const (
	Samples   Kind = "samples"
	Exemplars Kind = "exemplars"

	aggregatesPrefix = "aggregates-"
)

// Aggregates is the kind of files whose rows are aggregate.Buckets of a
// resolution in milliseconds: "aggregates-5m". It must be whole seconds, at most
// a day, and divide the day.
func Aggregates(resolution int64) Kind {
	return Kind(aggregatesPrefix + model.Duration(time.Duration(resolution)*time.Millisecond).String())
}

// Resolution is the resolution in milliseconds of a kind of aggregates, 0 of
// other kinds. Each resolution has one kind: "aggregates-300s" is none.
func (k Kind) Resolution() int64 {
	text, ok := strings.CutPrefix(string(k), aggregatesPrefix)
	if !ok {
		return 0
	}
	d, err := model.ParseDuration(text)
	if err != nil || time.Duration(d)%time.Second != 0 || d <= 0 || (24*time.Hour)%time.Duration(d) != 0 {
		return 0
	}
	if resolution := time.Duration(d).Milliseconds(); Aggregates(resolution) == k {
		return resolution
	}
	return 0
}

func (k Kind) known() bool { return k == Samples || k == Exemplars || k.Resolution() > 0 }

// File describes one immutable object. All its rows belong to one tenant and
// one partition: Days whole days from Day on, and the tag values of Partition.
type File struct {
	ID     string // A ULID; never used twice.
	Tenant series.Tenant
	Kind   Kind

	Day       int64  // series.Day of the partition's first day.
	Days      int    // Days in the partition's unit: 1, or more where days were merged.
	Partition string // series.Template.Key of every series in the file.
	Level     int    // Files of level 0 may overlap each other; see Flushed.

	Name    string // The object in the bucket; never used twice.
	Size    int64  // Bytes of the object.
	SHA256  [32]byte
	Tail    int64  // The last Tail bytes of the object are its index and footer …
	TailCRC uint32 // … and this is their CRC-32C.

	Rows   int64
	Series int64
	MinT   int64 // Milliseconds, included.
	MaxT   int64 // Milliseconds, included.
	// MinName and MaxName are the first and last __name__ in byte order. If
	// MaxName is empty they are unknown and exclude nothing.
	MinName string
	MaxName string

	// Seq orders files for the rule of duplicates: higher was written later. Files
	// added with 0 get the number of their commit; compaction keeps the highest of
	// its inputs.
	Seq int64
	// Clean says that no row is in the file that a tombstone with a Seq up to Clean
	// hides from its inputs: compaction sets it to the version of the snapshot it
	// worked with. 0 for files that were flushed.
	Clean int64
	// SamplesDropped, of aggregates: the samples they were made of are not kept any more.
	SamplesDropped bool
	Writer         string // The node that wrote the file.
	Created        int64  // Milliseconds.
	// FieldSet is the Fields.Set that an Iceberg-compatible file was written with, and 0 for other files.
	FieldSet int64
}

// Flushed reports whether f is at level 0 and has not been compacted. Compaction also writes level 0 files, and sets their Clean.
func (f *File) Flushed() bool { return f.Level == 0 && f.Clean == 0 }

// Validate names the first field that cannot be right. It is what lets pruning trust
// the fields: a file outside its own partition would be missed by queries. The error
// wraps series.ErrInvalid.
func (f *File) Validate() error {
	if what := f.fault(); what != "" {
		return series.Errorf(series.ErrInvalid, "file %.40q: %s", f.ID, what)
	}
	return nil
}

func (f *File) fault() string {
	if _, err := series.ParseTenant(string(f.Tenant)); err != nil {
		return fmt.Sprintf("invalid tenant %.140q", f.Tenant)
	}
	switch {
	case f.ID == "":
		return "missing ID"
	case f.Name == "":
		return "missing name"
	case !f.Kind.known():
		return fmt.Sprintf("unknown kind %.40q", f.Kind)
	case f.Size <= 0 || f.Tail < 0 || f.Tail > f.Size:
		return fmt.Sprintf("invalid size %d or tail size %d", f.Size, f.Tail)
	case f.Rows <= 0 || f.Series <= 0 || f.Series > f.Rows:
		return fmt.Sprintf("invalid row count %d or series count %d", f.Rows, f.Series)
	case f.Level < 0 || f.Seq < 0 || f.Clean < 0:
		return fmt.Sprintf("invalid level %d, sequence %d or tombstone version %d", f.Level, f.Seq, f.Clean)
	case f.SamplesDropped && f.Kind.Resolution() == 0:
		return fmt.Sprintf("files of kind %q cannot replace raw samples", f.Kind)
	case f.FieldSet < 0 || f.FieldSet > 0 && f.Kind == Exemplars:
		return fmt.Sprintf("invalid field set %d for kind %q", f.FieldSet, f.Kind)
	case f.MinT > f.MaxT:
		return fmt.Sprintf("time range %d to %d is empty", f.MinT, f.MaxT)
	case f.Days < 1 || series.Day(f.MinT) < f.Day || series.Day(f.MaxT)-f.Day >= int64(f.Days):
		return fmt.Sprintf("time range %d to %d is outside its %d days from day %d", f.MinT, f.MaxT, f.Days, f.Day)
	case f.MaxName != "" && f.MinName > f.MaxName:
		return fmt.Sprintf("name range %.60q to %.60q is empty", f.MinName, f.MaxName)
	}
	return ""
}

// compareFiles is the order in which files were written.
func compareFiles(a, b *File) int {
	if c := cmp.Compare(a.Seq, b.Seq); c != 0 {
		return c
	}
	return cmp.Compare(a.ID, b.ID)
}

// collect adds every field of f. Clean, SamplesDropped and FieldSet are younger than the others: a
// file without them has the checksum it had before there were any.
func (f *File) collect(c *checksumFields) {
	c.Text(f.ID, string(f.Tenant), string(f.Kind), f.Partition, f.Name, string(f.SHA256[:]), f.MinName, f.MaxName, f.Writer)
	c.Numbers(f.Day, int64(f.Days), int64(f.Level), f.Size, f.Tail, int64(f.TailCRC), f.Rows, f.Series, f.MinT, f.MaxT, f.Seq, f.Created)
	if f.Clean != 0 || f.SamplesDropped {
		c.Numbers(f.Clean, flagNumber(f.SamplesDropped))
	}
	if f.FieldSet != 0 { // This also makes older nodes reject the row, and so never open the file.
		c.Numbers(f.FieldSet)
	}
}

// Checksum is what a live file adds to the digest of the catalog.
func (f *File) Checksum() uint32 {
	c := newChecksum()
	f.collect(&c)
	return c.Sum()
}

// RowChecksum is what the row of f carries.
func (f *File) RowChecksum(changed, deletedAt int64) uint32 {
	c := newChecksum()
	f.collect(&c)
	c.Numbers(changed, deletedAt)
	return c.Sum()
}

func nameMatchers(matchers []*labels.Matcher) []*labels.Matcher {
	var names []*labels.Matcher
	for _, m := range matchers {
		if m.Name == labels.MetricName {
			names = append(names, m)
		}
	}
	return names
}

// namesMayMatch asks the matchers of __name__ among the given.
func (f *File) namesMayMatch(matchers []*labels.Matcher) bool {
	if f.MaxName == "" {
		return true
	}
	for _, m := range matchers {
		if m.Name == labels.MetricName && !f.nameMayMatch(m) {
			return false
		}
	}
	return true
}

// nameMayMatch reports whether a name between MinName and MaxName can satisfy
// m. With a single name the answer is exact.
func (f *File) nameMayMatch(m *labels.Matcher) bool {
	if f.MinName == f.MaxName {
		return m.Matches(f.MinName)
	}
	switch m.Type {
	case labels.MatchEqual:
		return f.inNames(m.Value)
	case labels.MatchRegexp:
		if set := m.SetMatches(); len(set) > 0 {
			return slices.ContainsFunc(set, f.inNames)
		}
		prefix := m.Prefix()
		return f.MaxName >= prefix && (f.MinName <= prefix || strings.HasPrefix(f.MinName, prefix))
	default:
		return true
	}
}

func (f *File) inNames(name string) bool { return f.MinName <= name && name <= f.MaxName }

// Table is what the series of one metric have between them: the columns of the
// table that SQL shows for it. It says what there may be. A table only grows,
// also when the files that had a label were removed.
type Table struct {
	Tenant     series.Tenant
	Metric     string
	Labels     []string // Sorted, without __name__; nil if there are none.
	Histograms bool     // Some sample is a native histogram.
	Starts     bool     // Some sample has a start timestamp.
}

// Validate refuses a table that cannot be meant. The error wraps
// series.ErrInvalid.
func (t *Table) Validate() error {
	if _, err := series.ParseTenant(string(t.Tenant)); err != nil {
		return fmt.Errorf("table %.60q: %w", t.Metric, err)
	}
	return t.validateColumns()
}

func (t *Table) validateColumns() error {
	if t.Metric == "" {
		return series.Errorf(series.ErrInvalid, "table has no name")
	}
	for i, l := range t.Labels {
		if l == "" || l == labels.MetricName || i > 0 && t.Labels[i-1] >= l {
			return series.Errorf(series.ErrInvalid, "table %.60q: label %.60q is empty, out of order or __name__", t.Metric, l)
		}
	}
	return nil
}

func compareTables(a, b *Table) int {
	return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Metric, b.Metric))
}

// Union returns a table with everything that t or o has. They are of the same
// metric; the result shares no memory that either could change.
func (t *Table) Union(o *Table) Table {
	u := Table{Tenant: t.Tenant, Metric: t.Metric, Histograms: t.Histograms || o.Histograms, Starts: t.Starts || o.Starts}
	if n := max(len(t.Labels), len(o.Labels)); n > 0 {
		u.Labels = make([]string, 0, n)
	}
	a, b := t.Labels, o.Labels
	for len(a) > 0 && len(b) > 0 {
		switch c := cmp.Compare(a[0], b[0]); {
		case c < 0:
			u.Labels, a = append(u.Labels, a[0]), a[1:]
		case c > 0:
			u.Labels, b = append(u.Labels, b[0]), b[1:]
		default:
			u.Labels, a, b = append(u.Labels, a[0]), a[1:], b[1:]
		}
	}
	u.Labels = append(append(u.Labels, a...), b...)
	return u
}

// Beyond returns what t has and known, which may be nil, has not; ok is false if
// that is nothing.
func (t *Table) Beyond(known *Table) (news Table, ok bool) {
	if known == nil {
		return *t, true
	}
	if slices.Equal(t.Labels, known.Labels) && t.Histograms == known.Histograms && t.Starts == known.Starts {
		return Table{}, false
	}
	news = Table{Tenant: t.Tenant, Metric: t.Metric}
	rest := known.Labels
	for _, l := range t.Labels {
		for len(rest) > 0 && rest[0] < l {
			rest = rest[1:]
		}
		if len(rest) == 0 || rest[0] != l {
			news.Labels = append(news.Labels, l)
		}
	}
	news.Histograms = t.Histograms && !known.Histograms
	news.Starts = t.Starts && !known.Starts
	return news, len(news.Labels) > 0 || news.Histograms || news.Starts
}

// mergeTables returns the union of two lists sorted by metric, whose tables it
// leaves as they are.
func mergeTables(known, news []*Table) []*Table {
	out := make([]*Table, 0, len(known)+len(news))
	for _, t := range news {
		at, found := slices.BinarySearchFunc(known, t, compareTables)
		out = append(out, known[:at]...)
		known = known[at:]
		if found {
			u := known[0].Union(t)
			t, known = &u, known[1:]
		}
		if n := len(out); n > 0 && compareTables(out[n-1], t) == 0 { // Two edits' news of one table.
			u := out[n-1].Union(t)
			out[n-1] = &u
			continue
		}
		out = append(out, t)
	}
	return append(out, known...)
}

// TableEdit is one row of the tables: what one edit added to a table.
type TableEdit struct {
	Table
	Changed int64 // Version of the edit.
	Sum     uint32
}

// TablesState is what the rows of tables must add up to.
type TablesState struct {
	Rows     int64
	Digest   uint32
	Complete bool // They tell of every live file.
}

func (s TablesState) Checksum() uint32 {
	var c checksumFields
	c.Numbers(s.Rows, int64(s.Digest), flagNumber(s.Complete))
	return c.Sum()
}

func (s *TablesState) Add(f TableEdit) {
	s.Rows++
	s.Digest += f.Sum
}

// Shared returns t with texts that are one copy and nobody else's memory.
func (t Table) Shared() Table {
	t.Tenant, t.Metric = series.Tenant(interned(string(t.Tenant))), interned(t.Metric)
	var labels []string
	for _, l := range t.Labels {
		labels = append(labels, interned(l))
	}
	t.Labels = labels
	return t
}

// Finding is one thing that should not be.
type Finding struct {
	File string // ID of the file it is about, if it is about one.
	What string // For people.
}

// DeletedFile is a file that an edit removed.
type DeletedFile struct {
	File
	At      int64 // Time of the removal in milliseconds.
	Version int64 // Of the commit that removed it.
}

// Sighting is one thing that a metric was said to mean, and when.
type Sighting struct {
	series.Metadata
	First int64 // Milliseconds.
	Last  int64 // Milliseconds; may be behind by Options.MetadataSeenEvery.
}

// OrphanCandidate is an object that no file of the catalog, live or removed, names. No
// edit can add it any more, so it can be removed when it has been one for long
// enough.
type OrphanCandidate struct {
	Name string
	At   int64 // When it was recorded, in milliseconds.
}

func (s *OrphanCandidate) Checksum() uint32 {
	c := newChecksum()
	c.Text(s.Name)
	c.Numbers(s.At)
	return c.Sum()
}

// Quarantined is a live file that was found damaged.
type Quarantined struct {
	ID   string // Of the file.
	Name string // Of its object.
	What string // What was found first, for people.
	At   int64  // When, in milliseconds.
}

func (q *Quarantined) Checksum() uint32 {
	c := newChecksum()
	c.Text(q.ID, q.What)
	c.Numbers(q.At)
	return c.Sum()
}

// Totals are the sums over all files.
type Totals struct {
	LiveFiles, LiveBytes       int64
	RemovedFiles, RemovedBytes int64 // Removed and not purged yet.
}
