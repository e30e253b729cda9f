package iceberg

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/fsys"
	"herringbone/internal/seed"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/iceberg/icebergtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

const (
	location = "s3://bucket/prefix"
	dayStart = compacttest.Day * series.DayMillis
)

var marker = math.Float64frombits(value.StaleNaN)

// fixture is a store with one tenant. It implements Store.
type fixture struct {
	*compacttest.Rig
	t           *testing.T
	dir         string
	service     *Service
	publisher   *publisher
	disabled    bool
	incarnation string
	opened      atomic.Int64 // Counts the files that were opened.
}

func newFixture(t *testing.T) *fixture {
	dir := filepath.Join(catalogtest.Dir(t), "objects")
	f := &fixture{t: t, dir: dir, Rig: compacttest.New(t, fsys.OS, dir)}
	f.start()
	return f
}

func (f *fixture) start() {
	f.service = New(Options{
		Catalog: f.Catalog, Bucket: f.Bucket, Store: f, Location: location, Log: slog.New(slog.DiscardHandler),
		Incarnation: func(series.Tenant) string { return f.incarnation }, Publishes: func(context.Context) bool { return true },
	})
	f.service.turn = time.Hour
	f.publisher = &publisher{Service: f.service, attempts: map[string]*attempt{}}
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) Iceberg(series.Tenant) bool { return !f.disabled }

func (f *fixture) IcebergTenants() []series.Tenant {
	if f.disabled {
		return nil
	}
	return []series.Tenant{compacttest.Tenant}
}

func (f *fixture) OpenFile(_ context.Context, file *manifest.File) (*block.Reader, func(), error) {
	f.opened.Add(1)
	r, err := block.Open(bytes.NewReader(f.get(file.Name)), file.Size, file.Name, file.Size-file.Tail, file.TailCRC)
	return r, func() {}, err
}

func (f *fixture) OpenAggregates(_ context.Context, file *manifest.File) (*block.AggregateReader, func(), error) {
	r, err := block.OpenAggregates(bytes.NewReader(f.get(file.Name)), file.Size, file.Name, file.Size-file.Tail, file.TailCRC)
	return r, func() {}, err
}

func (f *fixture) get(path string) []byte {
	return []byte(storagetest.Get(f.t, f.Bucket, strings.TrimPrefix(path, location+"/")))
}

func (f *fixture) objects() int { return len(storagetest.List(f.t, f.Bucket, "")) }

// points are the samples of the series m{a=…}, by label value and by milliseconds since dayStart.
type points map[string]map[int64]float64

// add commits a file of samples, or of intervals if resolution is not 0.
func (f *fixture) add(p points, resolution int64) *manifest.File {
	fields, err := f.Catalog.Snapshot().Fields(compacttest.Tenant).Register(f.t.Context(), f.Catalog, compacttest.Tenant, []string{"a"})
	f.must(err)
	o := block.Options{Labels: []string{"a"}, Iceberg: true, Fields: fields.List(), BlockSeries: 1}
	each := func(add func(labels.Labels, *series.Samples) error) {
		for _, a := range slices.Sorted(maps.Keys(p)) {
			var s series.Samples
			for _, at := range slices.Sorted(maps.Keys(p[a])) {
				s.AppendFloat(dayStart+at, p[a][at], 0)
			}
			f.must(add(labels.FromStrings("__name__", "m", "a", a), &s))
		}
	}
	kind := manifest.Samples
	if resolution > 0 {
		kind = manifest.Aggregates(resolution)
	}
	file := f.Write(plan.Unit{Day: compacttest.Day, Days: 1}, 0, kind, func(out *bytes.Buffer) (block.Meta, error) {
		if resolution == 0 {
			w, err := block.NewWriter(out, o)
			f.must(err)
			each(w.Append)
			return w.Close()
		}
		w, err := block.NewAggregateWriter(out, block.AggregateOptions{Options: o, Resolution: resolution})
		f.must(err)
		each(func(ls labels.Labels, s *series.Samples) error {
			var b aggregate.Buckets
			aggregate.Append(&b, s, resolution)
			return w.Append(ls, &b)
		})
		return w.Close()
	})
	file.Day, file.FieldSet = series.Day(file.MinT), fields.Set()
	return f.Commit(file)
}

func (f *fixture) delete(a string, from, to int64) {
	f.AddTombstone(dayStart+from, dayStart+to, labels.MustNewMatcher(labels.MatchEqual, "a", a))
}

func (f *fixture) table(name string) Table {
	n, _ := f.service.Namespace(compacttest.Tenant)
	tables, err := f.service.Tables(f.t.Context(), n)
	f.must(err)
	return tables[slices.IndexFunc(tables, func(t Table) bool { return t.Name == name })]
}

func (f *fixture) load(name string) icebergtest.Table {
	f.t.Helper()
	s, err := f.service.Load(f.t.Context(), f.table(name))
	f.must(err)
	return icebergtest.Read(f.t, s.Metadata, f.get)
}

func (f *fixture) publish(name string) icebergtest.Table {
	f.t.Helper()
	f.must(f.publisher.round(f.t.Context(), true))
	row, err := f.Catalog.IcebergTable(f.t.Context(), f.table(name).id())
	if err != nil || row.Status != "" {
		f.t.Fatalf("status %q, %v", row.Status, err)
	}
	return f.load(name)
}

// run starts the publisher's loop.
func (f *fixture) run() {
	done := make(chan error)
	go func() { done <- f.service.Run(f.t.Context()) }()
	f.t.Cleanup(func() { <-done })
}

func text(table icebergtest.Table, columns ...string) (rows []string) {
	for _, r := range table.Rows {
		row := fmt.Sprint(r["a"], " ", r["time"].(int64)-dayStart)
		for _, c := range columns {
			row += fmt.Sprint(" ", r[c])
		}
		rows = append(rows, row)
	}
	slices.Sort(rows)
	return rows
}

func (f *fixture) want(got []string, want ...string) {
	f.t.Helper()
	slices.Sort(want)
	if diff := cmp.Diff(want, got); diff != "" {
		f.t.Fatalf("rows (-want +got):\n%s", diff)
	}
}

func TestRowsMatchAModel(t *testing.T) {
	f, rng := newFixture(t), seed.Rand(t)
	f.want(text(f.publish("samples")))
	model := points{"x": {}, "y": {}, "z": {}}
	for step := range 25 {
		a, from := string(rune('x'+rng.IntN(3))), rng.Int64N(100)
		if to := from + rng.Int64N(60); rng.IntN(4) == 0 {
			f.delete(a, from, to)
			maps.DeleteFunc(model[a], func(at int64, _ float64) bool { return from <= at && at <= to })
		} else {
			p := points{a: {}, "y": {}}
			for _, a := range slices.Sorted(maps.Keys(p)) {
				for range 1 + rng.IntN(12) {
					p[a][from+rng.Int64N(20)] = []float64{float64(step), float64(step), float64(step), marker}[rng.IntN(4)]
				}
				for at, v := range p[a] {
					if !value.IsStaleNaN(v) {
						model[a][at] = v
					}
				}
			}
			f.add(p, 0)
		}
		var want []string
		for a, samples := range model {
			for at, v := range samples {
				want = append(want, fmt.Sprint(a, " ", at, " ", v))
			}
		}
		f.want(text(f.publish("samples"), "value"), want...)
	}
}

func TestLongSeriesAreReadInWindows(t *testing.T) {
	f := newFixture(t)
	const rows = windowRows + 10
	first, second := make(map[int64]float64, rows), make(map[int64]float64, rows)
	for i := range int64(rows) {
		first[2*i], second[2*i+1] = 1, 2
	}
	first[2*(rows-5)], second[0], second[2*(rows-2)] = marker, 2, 2
	older, newer := f.add(points{"x": first}, 0), f.add(points{"x": second}, 0)
	b := &builder{Service: f.service, contents: f.service.newContents(f.table("samples"), catalog.Position{}, catalog.IcebergTable{})}
	hidden, err := b.hiddenSamples(t.Context(), older, []*manifest.File{newer})
	f.must(err)
	if got, want := slices.Collect(hidden.all), []int64{0, rows - 5, rows - 2}; !slices.Equal(got, want) {
		t.Errorf("hidden rows %v, want %v", got, want)
	}
}

func TestDownsampledTable(t *testing.T) {
	f := newFixture(t)
	const minute, day = 60_000, series.DayMillis
	f.add(points{
		"both": {day - 7*minute: 1, day - 2*minute: 5, day - minute: 9}, "before": {day - minute: 1},
		"deleted": {day - minute: 1}, "marker": {minute: 1, 6 * minute: marker},
	}, 5*minute)
	f.add(points{"both": {day: 2, day + minute: 3}, "after": {day: 4}, "deleted": {day: 7}}, 5*minute)
	f.delete("deleted", day-minute, day-1)
	f.want(text(f.publish("samples_5m"), "count", "sum", "first", "last", "increase"),
		"after 86400000 1 4 4 4 0", "before 86400000 1 1 1 1 0", "deleted 86400000 1 7 7 7 0", "marker 300000 1 1 1 1 0",
		"both 86100000 1 1 1 1 0", "both 86400000 3 16 5 2 6", "both 86700000 1 3 3 3 0")
	f.delete("both", day, day)
	if rows := text(f.publish("samples_5m"), "count"); !slices.Contains(rows, "both 86400000 2") {
		t.Errorf("after the later part of an interval was deleted: %q", rows)
	}
}

func TestEarlierWorkIsReused(t *testing.T) {
	f := newFixture(t)
	f.add(points{"x": {1: 1, 2: marker, 9: 1}}, 0)
	before := f.publish("samples")
	f.start() // As after a restart, or on another node.
	f.opened.Store(0)
	f.add(points{"x": {100: 1}}, 0)
	if after := f.publish("samples"); f.opened.Load() != 1 || !slices.Equal(after.DeleteFiles, before.DeleteFiles) {
		t.Errorf("opened %d files, and the delete files changed from %v to %v", f.opened.Load(), before.DeleteFiles, after.DeleteFiles)
	}
	f.add(points{"x": {5: 1}}, 0) // It overlaps the first file, but overwrites nothing.
	if after := f.publish("samples"); !slices.Equal(after.DeleteFiles, before.DeleteFiles) {
		t.Errorf("the delete files changed from %v to %v", before.DeleteFiles, after.DeleteFiles)
	}
	objects := f.objects()
	if f.publish("samples"); f.objects() != objects {
		t.Error("a snapshot was published although nothing has changed")
	}
	f.must(f.Catalog.StartEpoch(t.Context()))
	if after := f.publish("samples"); slices.Equal(after.DeleteFiles, before.DeleteFiles) {
		t.Error("a delete file of an earlier epoch was reused")
	}
}

func TestTombstonesCostOnlyWhereHiddenRowsChange(t *testing.T) {
	f := newFixture(t)
	f.add(points{"dev": {1: 1}, "x": {2: 1}}, 0)
	f.add(points{"x": {11: 1}}, 0)
	f.add(points{"dev": {101: 1, 105: 1}, "y": {109: 1}}, 0)
	var rule []string
	expireUpTo := func(cutoff int64) {
		id := fmt.Sprint("rule-", cutoff)
		f.Edit(manifest.Edit{Lift: rule, Tombstones: []manifest.Tombstone{{
			ID: id, Tenant: compacttest.Tenant, Cause: manifest.Expired, Rule: "dev", Matchers: compacttest.Selector(t, "a", "dev"),
			MinT: math.MinInt64, MaxT: dayStart + cutoff, Created: 1,
		}}})
		rule = []string{id}
	}
	// A file is opened once to look up its tombstones, and again if its hidden rows must be found.
	step := func(what string, opens int64, rows ...string) {
		t.Helper()
		f.opened.Store(0)
		f.want(text(f.publish("samples")), rows...)
		if got := f.opened.Load(); got != opens {
			t.Errorf("%s: opened files %d times, want %d", what, got, opens)
		}
	}
	step("no tombstone", 3, "dev 1", "x 2", "x 11", "dev 101", "dev 105", "y 109")
	expireUpTo(50)
	step("a rule that matches one of two files", 3, "x 2", "x 11", "dev 101", "dev 105", "y 109")
	expireUpTo(60)
	f.start()
	step("a step between files, after a restart", 0, "x 2", "x 11", "dev 101", "dev 105", "y 109")
	expireUpTo(102)
	step("a step into a file", 2, "x 2", "x 11", "dev 105", "y 109")
	expireUpTo(106)
	step("a step within that file", 2, "x 2", "x 11", "y 109")
	f.delete("y", 0, 1000)
	step("a delete that matches one of three files", 4, "x 2", "x 11")
	f.Edit(manifest.Edit{Lift: rule})
	step("without the rule", 5, "dev 1", "x 2", "x 11", "dev 101", "dev 105")
}

func TestLoadWaitsForACurrentSnapshot(t *testing.T) {
	f := newFixture(t)
	f.service.turn = 0 // One file per turn.
	f.run()
	for i := range int64(3) {
		f.add(points{"x": {i: 1}}, 0)
	}
	f.want(text(f.load("samples")), "x 0", "x 1", "x 2")
	f.delete("x", 1, 1)
	f.want(text(f.load("samples")), "x 0", "x 2")

	for _, name := range storagetest.List(t, f.Bucket, "default/iceberg/") {
		if !series.IsIcebergName(name) || series.IsObjectName(name) {
			t.Errorf("garbage collection would not recognize %s", name)
		}
		f.must(f.Bucket.Delete(t.Context(), name))
	}
	f.want(text(f.load("samples")), "x 0", "x 2")

	f.Add(plan.Unit{Day: compacttest.Day, Days: 1}, 0, []compacttest.Series{{
		Labels: labels.FromStrings("__name__", "m"), Samples: &series.Samples{Times: []int64{dayStart}, Values: []float64{1}},
	}})
	if _, err := f.service.Load(t.Context(), f.table("samples")); !errors.Is(err, series.ErrNotReady) || !strings.Contains(err.Error(), "% done, 1 file left") {
		t.Errorf("with a file that is not converted: %v", err)
	}
}

func TestCorruptFileIsReported(t *testing.T) {
	f := newFixture(t)
	file := f.add(points{"x": {1: 1}}, 0)
	f.must(f.Bucket.Delete(t.Context(), file.Name))
	f.Put(file.Name, make([]byte, file.Size))
	f.must(f.publisher.round(t.Context(), true))
	if row, err := f.Catalog.IcebergTable(t.Context(), f.table("samples").id()); err != nil || row.Metadata != "" || !strings.Contains(row.Status, file.Name) {
		t.Errorf("%+v, %v", row, err)
	}
}

func TestQuarantinedFileFailsTheLoad(t *testing.T) {
	f := newFixture(t)
	file := f.add(points{"x": {1: 1}}, 0)
	f.publish("samples")
	f.must(f.Catalog.Quarantine(t.Context(), file.ID, "checksum mismatch"))
	if _, err := f.service.Load(t.Context(), f.table("samples")); !errors.Is(err, series.ErrCorrupt) || !strings.Contains(err.Error(), file.Name) {
		t.Errorf("got %v, want an error that names %s", err, file.Name)
	}
}

func TestRemovedDirectoryIsPublishedAgain(t *testing.T) {
	f := newFixture(t)
	f.add(points{"x": {1: 1, 2: marker}}, 0)
	f.publish("samples")
	f.must(os.RemoveAll(filepath.Join(f.dir, "default", "iceberg")))
	f.add(points{"x": {100: 1}}, 0)
	f.want(text(f.publish("samples")), "x 1", "x 100")
}

func TestOnlyObjectsOfSnapshotsAreOpened(t *testing.T) {
	f := newFixture(t)
	opens := func(name string) bool {
		o, err := f.service.Open(t.Context(), f.table("samples").Namespace, name)
		if errors.Is(err, bucket.ErrNotFound) {
			return false
		}
		f.must(err)
		defer o.Close()
		_, err = io.Copy(io.Discard, io.NewSectionReader(o, 0, o.Size()))
		return err == nil
	}
	file := f.add(points{"x": {1: 1}}, 0)
	if opens(file.Name) {
		t.Error("a file that no snapshot includes was opened")
	}
	first := f.publish("samples")
	f.Edit(manifest.Edit{Remove: []string{file.ID}})
	if f.publish("samples"); !opens(file.Name) {
		t.Error("a file of a held snapshot was not opened")
	}
	f.incarnation = "next"
	if next := f.publish("samples"); opens(file.Name) || next.UUID == first.UUID {
		t.Error("the next tenant of the same name has the previous tenant's file or table")
	}
	f.disabled = true
	f.must(f.publisher.round(t.Context(), true))
	retired, err := f.Catalog.RetiredIcebergObjects(t.Context(), time.Now().Add(time.Hour), 100)
	f.must(err)
	if tables, err := f.Catalog.IcebergTables(t.Context()); err != nil || len(tables) > 0 || len(retired) != f.objects() || len(f.service.metrics.ages) > 0 {
		t.Errorf("after disabling: tables %v, %v, %d of %d objects retired", tables, err, len(retired), f.objects())
	}
}

func TestSnapshotAge(t *testing.T) {
	m, table := newMetrics(nil), Table{Name: "samples"}
	for minute, step := range []struct {
		current  bool
		metadata string
		since    int64
	}{{false, "", 0}, {false, "", 0}, {true, "a", 2}, {false, "a", 2}, {false, "a", 2}, {false, "b", 4}, {true, "b", 6}} {
		m.observe(table, step.current, step.metadata, time.Unix(int64(minute)*60, 0))
		if got := m.ages[table.id()].since.Unix() / 60; got != step.since {
			t.Errorf("minute %d: up to date at minute %d, want %d", minute, got, step.since)
		}
	}
}

func TestRowSet(t *testing.T) {
	rng, want := seed.Rand(t), map[int64]bool{}
	var s rowSet
	for range 300 {
		from := rng.Int64N(5 * chunkRows)
		to := from + rng.Int64N(200)
		s.add(from, to)
		for ; from < to; from++ {
			want[from] = true
		}
	}
	if got := slices.Collect(s.all); !slices.Equal(got, slices.Sorted(maps.Keys(want))) || s.count != int64(len(want)) {
		t.Errorf("%d rows and a count of %d, want %d", len(got), s.count, len(want))
	}
}

func TestOnlyNewTablesMoveToTheStoresDirectory(t *testing.T) {
	f := newFixture(t)
	publish := func(at int64) string {
		f.add(points{"x": {at: 1}}, 0)
		f.must(f.publisher.round(t.Context(), true))
		s, err := f.service.Load(t.Context(), f.table("samples"))
		f.must(err)
		return s.Location
	}
	publish(1) // Without the store's directory, like the tables of 0.4.0.
	f.service.opts.SharedLocation = true
	if got := publish(2); strings.Contains(got, storeMark) {
		t.Errorf("an existing table moved to %s", got)
	}
	f.must(f.Catalog.DropIcebergTable(t.Context(), f.table("samples").id()))
	for at := range int64(2) {
		if got := publish(3 + at); !strings.Contains(got, storeMark) || !strings.Contains(filepath.Base(got), "-") {
			t.Errorf("a new table is at %s", got)
		}
	}
}
