package manifest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unique"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/rowsum"
	"herringbone/storage/series"
)

// Kind says what the rows of a file are.
type Kind string

// The kinds of file.
const (
	Samples   Kind = "samples"
	Exemplars Kind = "exemplars"

	// AggregatesPrefix starts the name of every kind of aggregates.
	AggregatesPrefix = "aggregates-"
)

// Aggregates is the kind of files whose rows are aggregate.Buckets of a
// resolution in milliseconds: "aggregates-5m". It must be whole seconds, at most
// a day, and divide the day.
func Aggregates(resolution int64) Kind {
	return Kind(AggregatesPrefix + model.Duration(time.Duration(resolution)*time.Millisecond).String())
}

// Resolution is the resolution in milliseconds of a kind of aggregates, 0 of
// other kinds. Each resolution has one kind: "aggregates-300s" is none.
func (k Kind) Resolution() int64 {
	text, ok := strings.CutPrefix(string(k), AggregatesPrefix)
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
func (f *File) collect(c *rowsum.Fields) {
	c.Text(f.ID, string(f.Tenant), string(f.Kind), f.Partition, f.Name, string(f.SHA256[:]), f.MinName, f.MaxName, f.Writer)
	c.Numbers(f.Day, int64(f.Days), int64(f.Level), f.Size, f.Tail, int64(f.TailCRC), f.Rows, f.Series, f.MinT, f.MaxT, f.Seq, f.Created)
	if f.Clean != 0 || f.SamplesDropped {
		c.Numbers(f.Clean, rowsum.Flag(f.SamplesDropped))
	}
	if f.FieldSet != 0 { // This also makes older nodes reject the row, and so never open the file.
		c.Numbers(f.FieldSet)
	}
}

// Checksum is what a live file adds to the digest of the catalog.
func (f *File) Checksum() uint32 {
	c := rowsum.New()
	f.collect(&c)
	return c.Sum()
}

// RowChecksum is what the row of f carries.
func (f *File) RowChecksum(changed, deletedAt int64) uint32 {
	c := rowsum.New()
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

// NamesMayMatch reports whether a name from MinName to MaxName can satisfy the matchers of __name__ among the given.
func (f *File) NamesMayMatch(matchers []*labels.Matcher) bool {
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

// interned returns the one copy of texts that many files have in common.
func interned(s string) string { return unique.Make(s).Value() }
