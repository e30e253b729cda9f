package rebuild

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/oklog/ulid/v2"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/fsys"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

const day = 20000

// start is when the first file was written.
var start = time.Now().Add(-10 * time.Minute)

// rig is a bucket with files that no catalog names.
type rig struct {
	t      *testing.T
	dir    string
	bucket *bucket.Directory
	shared bool
	// flushes raises the sequence number of downsampled files.
	flushes      int64
	allowMissing bool
	receiptBytes int    // Replaces catalog.Options.MaxReceiptBytes unless it is 0.
	unlisted     string // An object that listings omit.
}

func newRig(t *testing.T) *rig {
	dir := t.TempDir()
	b, err := bucket.Dir(fsys.OS, filepath.Join(dir, "objects"))
	if err != nil {
		t.Fatal(err)
	}
	return &rig{t: t, dir: dir, bucket: b}
}

// id is that of a file which was written in some minute.
func id(minute int) string {
	return ulid.MustNew(ulid.Timestamp(start.Add(time.Duration(minute)*time.Minute)), strings.NewReader("0123456789")).String()
}

// put writes a file of one tenant.
func (r *rig) put(kind manifest.Kind, key string, level, minute int, fill func(io.Writer) error) (name string) {
	r.t.Helper()
	name = series.ObjectName("t", kind, day, 1, key, level, id(minute))
	w, err := r.bucket.Create(r.t.Context(), name)
	if err == nil {
		if err = fill(w); err == nil {
			err = w.Commit()
		}
	}
	if err != nil {
		r.t.Fatal(err)
	}
	return name
}

// samples writes some of each metric.
func (r *rig) samples(key string, level, minute int, sequence int64, rows int, metrics ...string) string {
	r.t.Helper()
	return r.put(manifest.Samples, key, level, minute, func(w io.Writer) error {
		b, err := block.NewWriter(w, block.Options{Level: level, Sequence: sequence, Writer: "node", Labels: []string{"job"}, BlockSeries: 1})
		if err != nil {
			return err
		}
		for _, m := range metrics {
			if err := b.Append(labels.FromStrings("__name__", m, "job", "x"), some(rows)); err != nil {
				return err
			}
		}
		_, err = b.Close()
		return err
	})
}

func TestFormatFollowsTheFiles(t *testing.T) {
	for want, metrics := range map[series.StoreFormat][]string{series.BaseFormat: {"a"}, series.SplitIndexFormat: {"a", "b"}} {
		r := newRig(t)
		r.samples("k", 0, 1, 0, 10, metrics...)
		if _, c, files := r.run(); c.Format() != want || len(files) != 1 {
			t.Errorf("got format %d and %d files, want format %d and 1 file", c.Format(), len(files), want)
		}
	}
}

func some(rows int) *series.Samples {
	s := &series.Samples{}
	for i := range rows {
		s.Times, s.Values = append(s.Times, day*series.DayMillis+int64(i)*1000), append(s.Values, 1)
	}
	return s
}

func (r *rig) aggregates(key string, minute, rows int) string {
	r.t.Helper()
	return r.downsampled(key, 300_000, minute, rows, "a")
}

func (r *rig) downsampled(key string, resolution int64, minute, rows int, metrics ...string) string {
	r.t.Helper()
	return r.put(manifest.Aggregates(resolution), key, 2, minute, func(w io.Writer) error {
		b, err := block.NewAggregateWriter(w, block.AggregateOptions{Resolution: resolution, Options: block.Options{Level: 2, Sequence: 1 + r.flushes}})
		if err != nil {
			return err
		}
		var buckets aggregate.Buckets
		aggregate.Append(&buckets, some(rows), resolution)
		for _, m := range metrics {
			if err := b.Append(labels.FromStrings("__name__", m, "job", "x"), &buckets); err != nil {
				return err
			}
		}
		_, err = b.Close()
		return err
	})
}

// rebuild makes a catalog at path.
func (r *rig) rebuild(path string) (Report, error) {
	return Run(r.t.Context(), path, Options{
		FS: fsys.OS, Shared: r.shared, AllowMissing: r.allowMissing, Dir: r.dir, Node: "node",
		Templates: func(context.Context, *catalog.Catalog) (map[series.Tenant]series.Template, error) {
			return map[series.Tenant]series.Template{"t": {{Label: "job"}, {Label: "__name__"}}}, nil
		},
		Owner: owner.Options{Bucket: laggingListing{r.bucket, r.unlisted}, Place: "the bucket", Alone: true},
	})
}

// laggingListing omits one object from listings.
type laggingListing struct {
	bucket.Bucket
	name string
}

func (b laggingListing) List(ctx context.Context, prefix string, fn func(bucket.Info) error) error {
	return b.Bucket.List(ctx, prefix, func(i bucket.Info) error {
		if i.Name == b.name {
			return nil
		}
		return fn(i)
	})
}

// run makes the catalog again, and returns its live files in the order of writing.
func (r *rig) run() (Report, *catalog.Catalog, []manifest.File) {
	r.t.Helper()
	path := filepath.Join(r.t.TempDir(), "new.db")
	report, err := r.rebuild(path)
	if err != nil {
		r.t.Fatal(err)
	}
	options := catalog.DefaultOptions()
	if r.receiptBytes > 0 {
		options.MaxReceiptBytes = r.receiptBytes
	}
	c, err := catalog.OpenSQLite(r.t.Context(), path, options, nil)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { c.Close() })
	if found, err := c.Check(r.t.Context()); err != nil || len(found) > 0 {
		r.t.Errorf("check: %v, %v", found, err)
	}
	var files []manifest.File
	for f := range c.Snapshot().All() {
		files = append(files, *f)
	}
	slices.SortFunc(files, func(a, b manifest.File) int { return int(a.Seq - b.Seq) })
	return report, c, files
}

func names(files []manifest.File) (names []string) {
	for _, f := range files {
		names = append(names, f.Name)
	}
	return names
}

// TestFilesAlone: what a listing and the files tell.
func TestFilesAlone(t *testing.T) {
	r := newRig(t)
	input := r.samples("k=1", 0, 1, 0, 5, "a", "b")
	r.samples("k=1", 2, 2, 7, 5, "a", "b", "c") // Replaced by the next one.
	merged := r.samples("k=1", 2, 3, 9, 5, "a", "b", "c")
	beside := r.samples("k=1", 2, 4, 8, 5, "c", "d") // Cut inside c.
	late := []string{r.samples("k=1", 0, 5, 0, 5, "a"), r.samples("k=1", 0, 6, 0, 5, "a")}
	long := strings.Repeat("v", 250)
	r.put(manifest.Samples, series.Template{{Label: "job"}, {Label: "__name__"}}.Key(labels.FromStrings("job", "x", "__name__", long)), 0, 7, func(w io.Writer) error {
		b, err := block.NewWriter(w, block.Options{})
		if err == nil {
			err = b.Append(labels.FromStrings("__name__", long, "job", "x"), some(1))
		}
		if err == nil {
			_, err = b.Close()
		}
		return err
	})
	r.put(manifest.Samples, "k=1", 0, 8, func(w io.Writer) error { _, err := fmt.Fprint(w, "PAR1 is no file"); return err })

	report, c, files := r.run()
	want := append([]string{input, beside, merged}, late...)
	ordinary := slices.DeleteFunc(slices.Clone(files), func(f manifest.File) bool { return f.Partition == "job=x,__name__="+long })
	if diff := cmp.Diff(want, names(ordinary)); diff != "" {
		t.Errorf("files in the order of writing (-want +got):\n%s", diff)
	}
	if report.Added != 6 || report.Left != 1 || len(report.Damaged) != 1 || !report.Kept || !report.Copy.IsZero() {
		t.Errorf("%+v", report)
	}
	if table, ok := c.Snapshot().Table("t", "a"); !ok || !slices.Equal(table.Labels, []string{"job"}) || !c.Snapshot().TablesComplete() {
		t.Errorf("columns of a: %+v", table)
	}
}

// TestAggregatesAlone: aggregates are kept where their samples are gone, also if some came late.
func TestAggregatesAlone(t *testing.T) {
	r := newRig(t)
	r.samples("k=1", 2, 1, 1, 1000, "a")
	r.aggregates("k=1", 2, 1000)
	r.samples("k=2", 0, 3, 0, 10, "a")
	kept := r.aggregates("k=2", 4, 1000)
	report, _, files := r.run()
	var got []string
	for _, f := range files {
		if f.SamplesDropped {
			got = append(got, f.Name)
		}
	}
	if !slices.Equal(got, []string{kept}) || len(report.Uncertain) != 1 || report.Added != 4 {
		t.Errorf("%v, %+v", got, report)
	}
}

// The raw samples of other series in the partition do not make a downsampled file redundant.
func TestAggregatesNextToOtherSeries(t *testing.T) {
	r := newRig(t)
	r.samples("k=1", 2, 1, 1, 1000, "b", "c")
	want := r.aggregates("k=1", 2, 1000)
	_, _, files := r.run()
	if !slices.ContainsFunc(files, func(f manifest.File) bool { return f.Name == want && f.SamplesDropped }) {
		t.Errorf("%s is not among %v", want, names(files))
	}
}

// A metric whose raw samples were dropped keeps its SQL table.
func TestTableOfDownsampledMetric(t *testing.T) {
	r := newRig(t)
	r.aggregates("k=1", 1, 1000)
	_, c, _ := r.run()
	if table, ok := c.Snapshot().Table("t", "a"); !ok || !slices.Equal(table.Labels, []string{"job"}) {
		t.Errorf("table of a: %+v, want the label job", table)
	}
}

// The metric names in a discarded file do not return.
func TestNoTableOfDiscardedFile(t *testing.T) {
	r := newRig(t)
	r.samples("k=1", 2, 1, 1, 5, "a", "b")
	r.samples("k=1", 2, 2, 2, 5, "a", "c")
	_, c, _ := r.run()
	for metric, want := range map[string]bool{"a": true, "b": false, "c": true} {
		if _, ok := c.Snapshot().Table("t", metric); ok != want {
			t.Errorf("table of %s exists: %v, want %v", metric, ok, want)
		}
	}
}

// TestDeletedStaysSo: a flush that was cut off left a file, and was repeated before a delete.
// What is written after the delete is seen.
func TestDeletedStaysSo(t *testing.T) {
	r := newRig(t)
	r.samples("k=1", 0, 1, 0, 5, "a")
	_, c, _ := r.run()
	deleted := manifest.Tombstone{
		ID: id(3), Tenant: "t", Cause: manifest.Deleted, MinT: 0, MaxT: (day + 1) * series.DayMillis, Created: start.Add(3 * time.Minute).UnixMilli(),
		Matchers: []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "__name__", "a")},
	}
	if _, err := c.Commit(t.Context(), manifest.Edit{Token: "delete", Tombstones: []manifest.Tombstone{deleted}}); err != nil {
		t.Fatal(err)
	}
	catalogtest.SaveCopy(t, c, r.bucket)
	left, later := r.samples("k=1", 0, 2, 0, 5, "a"), r.samples("k=1", 0, 4, 0, 5, "a")
	report, c, files := r.run()
	if report.Copied != 1 || report.Added != 2 || len(files) != 3 {
		t.Errorf("%+v", report)
	}
	for i := range files {
		f := &files[i]
		if hidden := len(c.Snapshot().Mask(f)) > 0; hidden != (f.Name != later) {
			t.Errorf("file %s (%s was left, %s came later) is hidden: %t", f.Name, left, later, hidden)
		}
	}
}

// TestDamagedCopy: the copy before the last one does as well.
func TestDamagedCopy(t *testing.T) {
	r := newRig(t)
	r.samples("k=1", 0, 1, 0, 5, "a")
	_, c, _ := r.run()
	for range 2 {
		catalogtest.SaveCopy(t, c, r.bucket)
	}
	list, err := owner.Copies(t.Context(), r.bucket)
	if err != nil || len(list) != 2 {
		t.Fatalf("%v, %v", list, err)
	}
	path, err := r.bucket.Path(list[1].Name)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, list[1].Size/2); err != nil {
		t.Fatal(err)
	}
	report, c, files := r.run()
	if report.Copy.IsZero() || report.Copied != 1 || len(files) != 1 || len(report.Damaged) != 1 {
		t.Errorf("%+v", report)
	}
	o := owner.New(owner.Options{Catalog: c, Bucket: r.bucket, Alone: true})
	if err := errors.Join(o.Check(t.Context()), o.CheckNewest(t.Context())); err != nil {
		t.Errorf("the new catalog may not use the bucket: %v", err)
	}
}

// TestUncommittedFlush: a file left by an interrupted flush neither undoes a delete that compaction has
// completed, nor overwrites a later flush.
func TestUncommittedFlush(t *testing.T) {
	r := newRig(t)
	later := r.samples("k=1", 0, 2, 0, 5, "b")
	_, c, _ := r.run()
	deleted := manifest.Tombstone{
		ID: id(3), Tenant: "t", Cause: manifest.Deleted, MinT: 0, MaxT: (day + 1) * series.DayMillis, Created: start.Add(3 * time.Minute).UnixMilli(),
		Matchers: []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "__name__", "a")},
	}
	for _, e := range []manifest.Edit{{Token: "delete", Tombstones: []manifest.Tombstone{deleted}}, {Token: "lift", Lift: []string{deleted.ID}}} {
		if _, err := c.Commit(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	catalogtest.SaveCopy(t, c, r.bucket)
	left, rewritten := r.samples("k=1", 0, 1, 0, 5, "a", "b"), r.samples("k=1", 0, 4, 0, 5, "a")
	_, c, _ = r.run()
	var order []string
	for _, f := range c.Snapshot().Files("t", manifest.Samples, deleted.MinT, deleted.MaxT) {
		order = append(order, f.Name)
		if hidden := len(c.Snapshot().Mask(f)) > 0; hidden != (f.Name == left) {
			t.Errorf("the delete applies to %s: %t", f.Name, hidden)
		}
	}
	if want := []string{left, later, rewritten}; !slices.Equal(order, want) {
		t.Errorf("order of writes: %q, want %q", order, want)
	}
}
