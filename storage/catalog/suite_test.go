package catalog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/storage/catalog/db"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// This file is what every catalog must do, whatever database it is
// in. It is for tests only.

// runSuite runs the suite. place makes a new, empty database each time.
func runSuite(t *testing.T, place func(t *testing.T) Open) {
	tests := []struct {
		name string
		run  func(t *testing.T, open Open)
	}{
		{"a file comes back as it was committed", roundTrip},
		{"names with any byte", anyByte},
		{"a repeated token changes nothing", repeatedToken},
		{"old tokens are forgotten", forgottenToken},
		{"a conflict leaves nothing", conflict},
		{"a plan that is stale is a conflict", stale},
		{"an impossible edit is refused", invalid},
		{"a cancelled commit can be repeated", cancelled},
		{"files and log position are one", position},
		{"sequences", sequences},
		{"a snapshot never changes", immutable},
		{"any history gives the files of a model", suiteHistory},
		{"pruning never loses an answer", pruning},
		{"pruning leaves out what cannot match", pruned},
		{"removed files are kept until purged", deletion},
		{"two catalogs see each other", together},
		{"a catalog that missed a purge", missedPurge},
		{"what commits change for reads", changed},
		{"invalidation by tombstones is exact", invalidationCase{}.run},
		{"invalidation covers trimmed receipts", invalidationCase{trimReceipts: true}.run},
		{"invalidation covers tombstones that aged out", invalidationCase{ageOut: true}.run},
		{"invalidation covers a corrupt receipt", corruptMissedTombstone},
		{"commits, refreshes and reads at once", concurrent},
		{"metadata stays", metadata},
		{"metadata that changes back", metadataFlips},
		{"metadata beyond the cache", suiteMetadataCache},
		{"check finds overlaps", overlaps},
		{"tables of any history are the union", suiteTables},
		{"tables stay", tablesStay},
		{"metrics with long names", longNames},
		{"check lets files share a metric", overlapNames},
		{"what compaction says of files", compacted},
		{"a tombstone comes back as it was committed", tombstoneRoundTrip},
		{"receipts", receipts},
		{"a conflict over tombstones leaves nothing", tombstoneConflicts},
		{"an impossible tombstone is refused", invalidTombstones},
		{"any history of tombstones is that of a model", tombstoneHistory},
		{"old receipts are forgotten", forgottenReceipts},
		{"receipts are bounded", boundedReceipts},
		{"receipts are kept for a node that is away", unappliedReceipts},
		{"which tombstones hide what", masks},
		{"orphan candidates", orphanCandidates},
		{"quarantine", suiteQuarantine},
		{"access", suiteAccess},
		{"usage", suiteUsage},
		{"rules", suiteRules},
		{"erasing a tenant", suiteErasure},
		{"label fields", suiteFields},
		{"label fields are registered concurrently", suiteConcurrentFields},
		{"metadata is bounded per tenant", suiteMetadataLimit},
		{"totals", totals},
		{"leases", leases},
		{"elections", elections},
		{"who lost a lease commits nothing", fences},
		{"notes of the bucket", bucketNotes},
		{"objects of files", countObjects},
		{"an export is the same catalog", exported},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) { tt.run(t, place(t)) })
	}
}

// Open opens one database; several catalogs may have it open at a time. They
// are closed with the test if not before.
type Open func(t *testing.T, o Options) *Catalog

// random prints its seed.
func random(t *testing.T) *rand.Rand {
	return seed.Rand(t)
}

// file is a valid file of the given name and day.
func file(id string, day int64) File {
	return File{
		ID: id, Tenant: series.DefaultTenant, Kind: manifest.Samples, Day: day, Days: 1, Name: "objects/" + id, Size: 1000,
		Rows: 10, Series: 2, MinT: day * series.DayMillis, MaxT: (day+1)*series.DayMillis - 1, MinName: "a", MaxName: "z",
		Writer: "node",
	}
}

func commit(t *testing.T, c *Catalog, e Edit) *Snapshot {
	t.Helper()
	s, err := c.Commit(t.Context(), e)
	if err != nil {
		t.Fatalf("commit: %v", err)
	}
	return s
}

func add(token string, files ...File) Edit {
	return Edit{Token: token, Add: files}
}

// all copies the live files, by ID.
func all(s *Snapshot) []File {
	files := []File{}
	for f := range s.All() {
		files = append(files, *f)
	}
	slices.SortFunc(files, func(a, b File) int { return cmp.Compare(a.ID, b.ID) })
	return files
}

func ids[F File | *File](files []F) []string {
	out := []string{}
	for _, f := range files {
		switch f := any(f).(type) {
		case File:
			out = append(out, f.ID)
		case *File:
			out = append(out, f.ID)
		}
	}
	slices.Sort(out)
	return out
}

func same(t *testing.T, what string, want, got any) {
	t.Helper()
	if diff := gocmp.Diff(want, got); diff != "" {
		t.Fatalf("%s (-want +got):\n%s", what, diff)
	}
}

func wantPosition(t *testing.T, c *Catalog, node string, want uint64) {
	t.Helper()
	got, err := c.WALPosition(t.Context(), node)
	if err != nil || got != want {
		t.Fatalf("log position of %s is %d, %v; want %d", node, got, err, want)
	}
}

func wantSound(t *testing.T, c *Catalog) {
	t.Helper()
	found, err := c.Check(t.Context())
	if err != nil || len(found) > 0 {
		t.Fatalf("check: %v, %v", found, err)
	}
}

func equal(name, value string) *labels.Matcher {
	return labels.MustNewMatcher(labels.MatchEqual, name, value)
}

func clock(at *time.Time) Options {
	o := DefaultOptions()
	o.Now = func() time.Time { return *at }
	return o
}

func number(prefix string, n int) string { return fmt.Sprintf("%s%06d", prefix, n) }

// Of notes made at once by several catalogs of one database none is lost.
func bucketNotes(t *testing.T, open Open) {
	catalogs := []*Catalog{open(t, DefaultOptions()), open(t, DefaultOptions())}
	var writers sync.WaitGroup
	for _, c := range catalogs {
		writers.Go(func() {
			for range 10 {
				if _, err := c.UpdateBucketProperty(t.Context(), "copies", func(old string) string { return old + "'" }); err != nil {
					t.Error(err)
				}
			}
		})
	}
	writers.Wait()
	for name, want := range map[string]string{"copies": "''''''''''''''''''''", "y": ""} {
		if got, err := catalogs[0].BucketProperty(t.Context(), name); err != nil || got != want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func countObjects(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	commit(t, c, add("1", file("live", 1), file("removed", 1), file("other", 1)))
	commit(t, c, Edit{Token: "2", Remove: []string{"removed"}})
	for want, names := range [][]string{nil, {"objects/live", "objects/x"}, {"objects/live", "objects/removed"}} {
		if n, err := c.CountObjects(t.Context(), names); err != nil || n != want {
			t.Errorf("%d of %v, %v", n, names, err)
		}
	}
}

// An export has all that there is: files live and removed, tombstones, what metrics mean.
// A part of one makes no catalog.
func exported(t *testing.T, open Open) {
	now := time.UnixMilli(1_700_000_000_000)
	c := open(t, clock(&now))
	commit(t, c, Edit{
		Token: "1", Add: []File{file("live", 1), file("removed", 1)}, WAL: &WALPosition{Node: "node", Segment: 17},
		Tables: []Table{{Tenant: "t", Metric: "m\x00", Labels: []string{"a", "ü"}}}, Tombstones: []Tombstone{tombstone("hides", "m")},
	})
	commit(t, c, Edit{Token: "2", Remove: []string{"removed"}})
	if _, err := c.TakeSlot(t.Context(), "replica/0", "a"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Acquire(t.Context(), "node/a", "a", time.Hour); err != nil { // Unlike the slot, it is not exported.
		t.Fatal(err)
	}
	err := c.putMetadata(t.Context(), "t", []series.Metadata{{Metric: "m", Help: "<help>\n"}}, now)
	_, noteErr := c.UpdateBucketProperty(t.Context(), "copies", func(string) string { return "noted" })
	if err := errors.Join(err, noteErr); err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	version, err := c.Export(t.Context(), func() (io.Writer, error) { text.Reset(); return &text, nil })
	if err != nil || version != c.Snapshot().Version() {
		t.Fatalf("version %d, %v", version, err)
	}
	path := filepath.Join(t.TempDir(), "new.db")
	if at, err := Import(t.Context(), bytes.NewReader(text.Bytes()), path); err != nil || at != now.UnixMilli() {
		t.Fatalf("of %d, %v", at, err)
	}
	read, err := OpenSQLite(t.Context(), path, clock(&now), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer read.Close()
	wantSound(t, read)
	wantPosition(t, read, "node", 17)
	same(t, "files", all(c.Snapshot()), all(read.Snapshot()))
	same(t, "tombstones", c.Snapshot().TombstonesState(), read.Snapshot().TombstonesState())
	same(t, "tables", c.Snapshot().TablesState(), read.Snapshot().TablesState())
	for what, ask := range map[string]func(*Catalog) (any, error){
		"removed":  func(c *Catalog) (any, error) { return c.Deleted(t.Context(), now.Add(time.Hour), 10) },
		"metadata": func(c *Catalog) (any, error) { return c.MetadataHistory(t.Context(), "t", "") },
		"places":   func(c *Catalog) (any, error) { return c.Slots(t.Context()) },
		"note":     func(c *Catalog) (any, error) { return c.BucketProperty(t.Context(), "copies") },
	} {
		want, err := ask(c)
		got, readErr := ask(read)
		if err := errors.Join(err, readErr); err != nil {
			t.Fatal(err)
		}
		same(t, what, want, got)
	}
	if all, err := read.Leases(t.Context(), ""); err != nil || len(all) != 0 {
		t.Errorf("leases %v, %v", all, err)
	}
	for i, cut := range []int{0, 10, text.Len() / 2, text.Len() - 5} {
		if _, err := Import(t.Context(), bytes.NewReader(text.Bytes()[:cut]), filepath.Join(t.TempDir(), fmt.Sprint(i))); !errors.Is(err, series.ErrCorrupt) {
			t.Errorf("cut at %d: %v", cut, err)
		}
	}
}

// changed: commits tell the times at which reads may find something else, and no others.
func changed(t *testing.T, open Open) {
	a, b := open(t, DefaultOptions()), open(t, DefaultOptions())
	const far = 1000 * series.DayMillis
	since := func(c *Catalog, version int64) string {
		return fmt.Sprint(c.Snapshot().ChangedSince(version, series.DefaultTenant, 0, far))
	}
	day := func(first, last int64) string {
		return fmt.Sprint([]series.TimeRange{{MinT: first * series.DayMillis, MaxT: (last+1)*series.DayMillis - 1}})
	}
	const nothing, everything = "[]", "[{0 86400000000}]"

	first := commit(t, a, add("1", file("a", 1), file("b", 2))).Version()
	same(t, "files of somebody else", day(1, 1), fmt.Sprint(a.Snapshot().ChangedSince(first-1, series.DefaultTenant, 0, 2*series.DayMillis-1)))
	same(t, "another tenant", nothing, fmt.Sprint(a.Snapshot().ChangedSince(first-1, "other", 0, far)))
	same(t, "seen before", nothing, since(a, first))

	flush := add("2", file("c", 3))
	flush.WAL = &WALPosition{Node: "node", Segment: 1}
	flushed := commit(t, a, flush).Version()
	same(t, "a flush of what was in memory", nothing, since(a, first))

	merged := file("m", 2)
	merged.Level, merged.Seq = 1, flushed
	commit(t, a, Edit{Token: "3", Add: []File{merged}, Remove: []string{"b", "c"}})
	same(t, "a merge", nothing, since(a, first))

	if err := b.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	known := b.Snapshot().Version()
	same(t, "before the catalog was read", everything, since(b, known-1))
	foreign := add("4", file("d", 5))
	foreign.WAL = &WALPosition{Node: "other", Segment: 1}
	added := commit(t, a, foreign).Version()
	merged = file("e", 5)
	merged.Level, merged.Seq = 1, added
	commit(t, a, Edit{Token: "5", Add: []File{merged}, Remove: []string{"d"}})
	if err := b.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	same(t, "what another node flushed and merged meanwhile", day(5, 5), since(b, known))

	deleted := tombstone("t", "up")
	deleted.MinT, deleted.MaxT = 7*series.DayMillis, 8*series.DayMillis-1
	before := a.Snapshot().Version()
	laid := commit(t, a, lay("6", deleted)).Version()
	same(t, "a delete", day(7, 7), since(a, before))
	commit(t, a, Edit{Token: "7", Purged: []Purge{{Tombstone: "t", Rows: 1, Files: 1}}})
	same(t, "a receipt", nothing, since(a, laid))
	commit(t, a, Edit{Token: "8", Lift: []string{"t"}})
	same(t, "a delete that ends", day(7, 7), since(a, laid))
	known = b.Snapshot().Version()
	if err := b.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	same(t, "deletes of another node", day(7, 7), since(b, known))

	for i := range 11 { // More changes than are remembered.
		files := make([]File, 100)
		for k := range files {
			files[k] = file(fmt.Sprint("many", i, "-", k), 9)
		}
		commit(t, a, add(fmt.Sprint("many", i), files...))
	}
	same(t, "long ago", everything, since(a, first))
}

func roundTrip(t *testing.T, open Open) {
	f := File{
		ID: "01", Tenant: "t-1", Kind: manifest.Exemplars, Day: -7, Days: 7, Partition: "__name__~8=3,zone=eu%2C1", Level: 2,
		Name: "t-1/exemplars/ö.parquet", Size: 1 << 40, SHA256: [32]byte{0: 1, 31: 255}, Tail: 1 << 33, TailCRC: math.MaxUint32,
		Rows: 1 << 41, Series: 1 << 35, MinT: -7 * series.DayMillis, MaxT: -1, MinName: "a'\"?$1", MaxName: "ü\x01",
		Seq: 99, Writer: "node-1", Created: 1700000000123,
	}
	c := open(t, DefaultOptions())
	if v := c.Snapshot().Version(); v != 0 {
		t.Fatalf("a new catalog has version %d", v)
	}
	commit(t, c, add("1", f))
	same(t, "after commit", []File{f}, all(c.Snapshot()))
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	c = open(t, DefaultOptions())
	same(t, "after reopening", []File{f}, all(c.Snapshot()))
	same(t, "tenants", []series.Tenant{"t-1"}, c.Snapshot().Tenants())
	wantSound(t, c)
}

// anyByte: remote-write takes names with NUL bytes, which not every database has.
func anyByte(t *testing.T, open Open) {
	f := file("f", 1)
	f.Seq, f.MinName, f.MaxName = 1, "a\x00\x010", "a\x01\x00"
	table := Table{Tenant: f.Tenant, Metric: f.MinName, Labels: []string{"l\x00"}}
	about := series.Metadata{Metric: f.MinName, Type: "gauge", Help: "\x001\x01", Unit: "\x00"}
	c := open(t, DefaultOptions())
	e := add("1", f)
	e.Tables = []Table{table}
	commit(t, c, e)
	put(t, c, f.Tenant, time.UnixMilli(1), about)
	c.Close()
	c = open(t, DefaultOptions())
	same(t, "files", []File{f}, all(c.Snapshot()))
	if got, ok := c.Snapshot().Table(f.Tenant, f.MinName); !ok || len(got.Labels) != 1 || got.Labels[0] != "l\x00" {
		t.Errorf("the table is %+v", got)
	}
	wantMetadata(t, c, f.Tenant, f.MinName, about)
	wantMetadata(t, c, f.Tenant, "", about)
	wantSound(t, c)
}

func repeatedToken(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	commit(t, c, add("0", file("old", 1)))
	e := Edit{Token: "1", Add: []File{file("new", 1)}, Remove: []string{"old"}, WAL: &WALPosition{Node: "n", Segment: 3}}
	first := commit(t, c, e)
	same(t, "version", first.Version(), commit(t, c, e).Version())
	other := add("1", file("other", 1))
	other.WAL = &WALPosition{Node: "n", Segment: 9}
	same(t, "files", []string{"new"}, ids(all(commit(t, c, other))))
	c.Close()

	c = open(t, DefaultOptions())
	again := commit(t, c, e)
	same(t, "files after reopening", all(first), all(again))
	same(t, "version after reopening", first.Version(), again.Version())
	wantPosition(t, c, "n", 3)
	wantSound(t, c)
}

func forgottenToken(t *testing.T, open Open) {
	now := time.UnixMilli(1_700_000_000_000)
	o := clock(&now)
	c := open(t, o)
	commit(t, c, add("1", file("a", 1)))
	now = now.Add(o.TokenAge)
	commit(t, c, add("2", file("b", 1)))
	commit(t, c, add("1", file("a", 1))) // Just in time.
	now = now.Add(time.Millisecond)
	commit(t, c, add("3", file("c", 1)))
	if _, err := c.Commit(t.Context(), add("1", file("a", 1))); !errors.Is(err, manifest.ErrConflict) {
		t.Fatalf("a forgotten edit was committed again: %v", err)
	}
}

func conflict(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	first := add("0", file("a", 1), file("b", 1), file("removed", 1))
	first.WAL = &WALPosition{Node: "n", Segment: 5}
	commit(t, c, first)
	before := commit(t, c, Edit{Token: "1", Remove: []string{"removed"}})
	sameName := file("x", 1)
	sameName.Name = "objects/a"
	at := func(segment uint64) *WALPosition { return &WALPosition{Node: "n", Segment: segment} }
	tests := map[string]Edit{
		"a file to remove was never there": {Remove: []string{"a", "never"}, Add: []File{file("x", 1)}, WAL: at(6)},
		"a file to remove is removed":      {Remove: []string{"a", "removed"}, Add: []File{file("x", 1)}, WAL: at(6)},
		"an id is known":                   {Remove: []string{"a"}, Add: []File{file("x", 1), file("b", 2)}, WAL: at(6)},
		"an id was known":                  {Remove: []string{"a"}, Add: []File{file("x", 1), file("removed", 2)}, WAL: at(6)},
		"a name is known":                  {Remove: []string{"a"}, Add: []File{sameName}, WAL: at(6)},
		"the log went back":                {Remove: []string{"a"}, Add: []File{file("x", 1)}, WAL: at(4)},
	}
	for name, e := range tests {
		t.Run(name, func(t *testing.T) {
			e.Token = "token"
			_, err := c.Commit(t.Context(), e)
			if !errors.Is(err, manifest.ErrConflict) || !errors.Is(err, series.ErrInvalid) {
				t.Fatalf("got %v", err)
			}
			wantPosition(t, c, "n", 5)
			for _, c := range []*Catalog{c, open(t, DefaultOptions())} {
				same(t, "files", all(before), all(c.Snapshot()))
				same(t, "version", before.Version(), c.Snapshot().Version())
				wantSound(t, c)
			}
		})
	}
	commit(t, c, add("token", file("x", 1))) // The conflicts did not use the token up.
	same(t, "files", []string{"a", "b", "x"}, ids(all(c.Snapshot())))
}

func invalid(t *testing.T, open Open) {
	with := func(change func(*File)) Edit {
		f := file("x", 3)
		change(&f)
		return add("t", file("good", 3), f)
	}
	tests := map[string]Edit{
		"no token":          add("", file("x", 1)),
		"added twice":       add("t", file("x", 1), file("x", 1)),
		"one name twice":    with(func(f *File) { f.Name = "objects/good" }),
		"added and removed": {Token: "t", Add: []File{file("x", 1)}, Remove: []string{"x"}},
		"removed twice":     {Token: "t", Remove: []string{"x", "x"}},
		"log of nobody":     {Token: "t", WAL: &WALPosition{Segment: 1}},
		"log beyond reason": {Token: "t", WAL: &WALPosition{Node: "n", Segment: math.MaxUint64}},
		"no id":             with(func(f *File) { f.ID = "" }),
		"no name":           with(func(f *File) { f.Name = "" }),
		"bad tenant":        with(func(f *File) { f.Tenant = "../x" }),
		"bad kind":          with(func(f *File) { f.Kind = "" }),
		"no bytes":          with(func(f *File) { f.Size = 0 }),
		"tail too long":     with(func(f *File) { f.Tail = f.Size + 1 }),
		"no rows":           with(func(f *File) { f.Rows = 0 }),
		"more series":       with(func(f *File) { f.Series = f.Rows + 1 }),
		"no days":           with(func(f *File) { f.Days = 0 }),
		"before its day":    with(func(f *File) { f.MinT-- }),
		"after its day":     with(func(f *File) { f.MaxT++ }),
		"times reversed":    with(func(f *File) { f.MinT, f.MaxT = f.MaxT, f.MinT }),
		"names reversed":    with(func(f *File) { f.MinName, f.MaxName = f.MaxName, f.MinName }),
		"level":             with(func(f *File) { f.Level = -1 }),
		"sequence":          with(func(f *File) { f.Seq = -1 }),
	}
	c := open(t, DefaultOptions())
	for name, e := range tests {
		t.Run(name, func(t *testing.T) {
			_, err := c.Commit(t.Context(), e)
			if !errors.Is(err, series.ErrInvalid) || errors.Is(err, manifest.ErrConflict) {
				t.Fatalf("got %v", err)
			}
			same(t, "version", int64(0), c.Snapshot().Version())
		})
	}
	commit(t, c, with(func(*File) {})) // What the rows change is what is wrong with them.
}

func cancelled(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	e := add("1", file("a", 1))
	if _, err := c.Commit(ctx, e); err == nil || errors.Is(err, manifest.ErrConflict) {
		t.Fatalf("got %v", err)
	}
	same(t, "files", []string{"a"}, ids(all(commit(t, c, e))))
	wantSound(t, c)
}

func position(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	wantPosition(t, c, "n", 0)
	for _, step := range []struct {
		node    string
		segment uint64
	}{{"n", 1}, {"m", 7}, {"n", 2}, {"n", 2}, {"n", math.MaxInt64}} {
		token := number(step.node, int(step.segment%1000)) + number("-", int(c.Snapshot().Version()))
		e := add(token, file(token, 1))
		e.WAL = &WALPosition{Node: step.node, Segment: step.segment}
		commit(t, c, e)
		wantPosition(t, c, step.node, step.segment)
	}
	c.Close()
	c = open(t, DefaultOptions())
	wantPosition(t, c, "n", math.MaxInt64)
	wantPosition(t, c, "m", 7)
	wantPosition(t, c, "o", 0)
}

func sequences(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	seqs := func() map[string]int64 {
		m := map[string]int64{}
		for f := range c.Snapshot().All() {
			m[f.ID] = f.Seq
		}
		return m
	}
	commit(t, c, add("1", file("a", 1), file("b", 2)))
	commit(t, c, add("2", file("c", 1)))
	same(t, "one edit, one sequence; later is higher", map[string]int64{"a": 1, "b": 1, "c": 2}, seqs())

	merged := file("ac", 1)
	merged.Seq = 2
	commit(t, c, Edit{Token: "3", Add: []File{merged}, Remove: []string{"a", "c"}})
	far := file("far", 1)
	far.Seq = 100
	commit(t, c, add("4", far))
	commit(t, c, add("5", file("last", 1)))
	same(t, "given ones are kept and never overtaken", map[string]int64{"ac": 2, "b": 1, "far": 100, "last": 101}, seqs())
	wantSound(t, c)
}

// leases: one holder at a time, and who lost one is told.
func leases(t *testing.T, open Open) {
	a, b := open(t, DefaultOptions()), open(t, DefaultOptions())
	take := func(c *Catalog, holder string, term time.Duration) Lease {
		t.Helper()
		l, err := c.Acquire(t.Context(), "node/x", holder, term)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	first := take(a, "a", time.Hour)
	if _, err := b.Acquire(t.Context(), "node/x", "b", time.Hour); !errors.Is(err, ErrHeld) {
		t.Errorf("a second holder: %v", err)
	}
	if list, err := b.Leases(t.Context(), "node/"); err != nil || len(list) != 1 || list[0] != first {
		t.Errorf("leases %v, %v; want %v", list, err, first)
	}
	if err := a.Describe(t.Context(), first, "{}"); err != nil {
		t.Fatal(err)
	}
	if list, err := b.Descriptions(t.Context(), "node/", 0); err != nil || len(list) != 1 || list[0].About != "{}" || list[0].Left.Round(time.Minute) != time.Hour {
		t.Errorf("descriptions %v, %v", list, err)
	}
	again := take(a, "a", time.Hour) // Its process was started anew.
	if _, err := a.Renew(t.Context(), first, time.Hour); !errors.Is(err, ErrLost) {
		t.Errorf("renewed by the process before: %v", err)
	}
	if same, err := a.Renew(t.Context(), again, time.Hour); err != nil || same != again {
		t.Errorf("renewed: %v, %v; want %v", same, err, again)
	}
	if err := a.Release(t.Context(), again); err != nil {
		t.Fatal(err)
	}
	if list, err := b.Leases(t.Context(), ""); err != nil || len(list) != 0 {
		t.Errorf("after its release there are %v, %v", list, err)
	}
	back, err := a.Renew(t.Context(), again, 0)
	if err != nil || back.Fence <= again.Fence {
		t.Errorf("an expired one that nobody took: %v, %v", back, err)
	}
	taken := take(b, "b", time.Hour)
	if _, err := a.Renew(t.Context(), back, time.Hour); !errors.Is(err, ErrLost) {
		t.Errorf("renewed after another took it: %v", err)
	}
	if _, err := b.Renew(t.Context(), taken, time.Hour); err != nil {
		t.Error(err)
	}
}

// elections: all nodes hear of the same candidate, until it has been silent for too long.
func elections(t *testing.T, open Open) {
	a, b := open(t, DefaultOptions()), open(t, DefaultOptions())
	elect := func(c *Catalog, name, candidate string, silence time.Duration, want string) {
		t.Helper()
		got, err := c.Elect(t.Context(), name, Candidate{Name: candidate, Silence: silence})
		if err != nil || got.Elected != want || got.Report != (Report{}) || got.Silent < 0 || got.Elected == candidate && got.Silent != 0 {
			t.Errorf("%s asks for %s: %+v, %v; want %q", candidate, name, got, err, want)
		}
	}
	elect(a, "eu", "one", time.Hour, "one")
	elect(b, "eu", "two", time.Hour, "one")
	elect(b, "us", "two", time.Hour, "two")
	elect(b, "eu", "one", time.Hour, "one")
	elect(b, "eu", "two", 0, "two") // Any silence is enough.
	elect(a, "eu", "one", 100*365*24*time.Hour, "two")
	for _, report := range []Report{{Outcome: "pending", RetryAfter: time.Minute, Progress: 1 << 60}, {}} {
		if _, err := b.Elect(t.Context(), "eu", Candidate{Name: "two", Report: report}); err != nil {
			t.Fatal(err)
		}
		report.Progress = 1 << 60 // It never goes back.
		if got, err := a.Elect(t.Context(), "eu", Candidate{Name: "one", Silence: time.Hour, Report: Report{Outcome: "other"}}); err != nil || got.Report != report {
			t.Errorf("the elected candidate reported %+v, another node sees %+v, %v", report, got, err)
		}
	}
	if got, err := a.Elect(t.Context(), "eu", Candidate{Name: "two", Report: Report{Progress: 5}}); err != nil || got.Previous != "one" || got.Start != 1<<60 {
		t.Errorf("the previous candidate and the first progress: %+v, %v", got, err)
	}
	if list, err := a.Leases(t.Context(), ""); err != nil || len(list) != 0 {
		t.Errorf("candidates are taken for running nodes: %v, %v", list, err)
	}
	change := func(statement string) {
		t.Helper()
		if err := a.journal.ForTests().Database().Write(t.Context(), db.Direct, func(tx *transaction) error { _, err := tx.Exec(t.Context(), statement); return err }); err != nil {
			t.Fatal(err)
		}
	}
	change(`UPDATE leases SET expires_at = expires_at - 90000000 WHERE name = 'elected/eu'`) // More than a day.
	elect(b, "new", "one", time.Hour, "one")
	var names int
	if err := a.journal.ForTests().Database().Read(t.Context(), func(tx *transaction) error {
		return tx.QueryRow(t.Context(), `SELECT count(*) FROM leases WHERE name LIKE 'elected/%'`).Scan(&names)
	}); err != nil || names != 2 {
		t.Errorf("%d names are remembered, %v; want us and new", names, err)
	}
	elect(a, "t/eu", "one", time.Hour, "one")
	elect(a, "t2/eu", "one", time.Hour, "one")
	if err := a.ForgetElections(t.Context(), "t/"); err != nil {
		t.Fatal(err)
	}
	elect(b, "t/eu", "two", time.Hour, "two")
	elect(b, "t2/eu", "two", time.Hour, "one")
}

// fences: whoever has lost a lease commits nothing under it any more, of any kind.
func fences(t *testing.T, open Open) {
	a, b := open(t, DefaultOptions()), open(t, DefaultOptions())
	commit(t, a, Edit{Token: "1", Add: []File{file("a", 1), file("b", 1)}})
	commit(t, a, Edit{Token: "2", Remove: []string{"b"}})
	l, err := a.Acquire(t.Context(), "duty/work", "a", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	under := UnderLease(t.Context(), l)
	if _, err := a.Commit(under, Edit{Token: "3", Add: []File{file("c", 1)}}); err != nil {
		t.Fatalf("while the lease holds: %v", err)
	}
	work := map[string]func() error{
		"commit": func() error {
			_, err := a.Commit(under, Edit{Token: "4", Remove: []string{"a"}})
			return err
		},
		"purge":                    func() error { return a.Purge(under, []string{"b"}) },
		"quarantine":               func() error { return a.Quarantine(under, "a", "damaged") },
		"acquit":                   func() error { return a.Acquit(under, "a") },
		"forget orphan candidates": func() error { return a.ForgetOrphanCandidates(under, []string{"x"}) },
		"add orphan candidates": func() error {
			_, err := a.AddOrphanCandidates(under, []string{"x"})
			return err
		},
	}
	refused := func(when string) {
		t.Helper()
		for what, do := range work {
			if err := do(); !errors.Is(err, ErrLost) || !errors.Is(err, manifest.ErrConflict) {
				t.Errorf("%s, %s: %v", when, what, err)
			}
		}
	}
	if err := a.Release(t.Context(), l); err != nil { // As when it expires.
		t.Fatal(err)
	}
	refused("expired")
	if _, err := a.Renew(t.Context(), l, time.Hour); err != nil {
		t.Fatal(err)
	}
	refused("held again, but not without a break")
	if _, err := a.Commit(under, Edit{Token: "3", Add: []File{file("c", 1)}}); err != nil {
		t.Errorf("what was committed before is repeated: %v", err)
	}
	if err := b.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := b.Snapshot().Len(); n != 2 {
		t.Errorf("%d files are live, want 2", n)
	}
}

// longNames: a metric's name may have as many bytes as a label's value. They are random here,
// because databases compress others.
func longNames(t *testing.T, open Open) {
	r := random(t)
	c := open(t, DefaultOptions())
	at := time.UnixMilli(1_700_000_000_000)
	beginning := randomName(r, 1990)
	model := map[string]Table{}
	var metadata []series.Metadata
	for i, n := range []int{1, 9, 10, 11, 700, 14_394, 14_394} {
		table := Table{Tenant: "t1", Metric: beginning + randomName(r, n), Labels: []string{"job"}}
		if i == 6 { // They are written as two bytes each.
			table.Metric = string(make([]byte, 16_384))
		}
		model["t1/"+table.Metric] = table
		commit(t, c, Edit{Token: number("", i), Tables: []Table{table}})
		metadata = append(metadata, series.Metadata{Metric: table.Metric, Type: "gauge"})
	}
	put(t, c, "t1", at, metadata...)
	put(t, c, "t1", at.Add(2*time.Hour), metadata...)
	wantTables(t, model, c.Snapshot())
	c.Close()
	c = open(t, DefaultOptions())
	wantTables(t, model, c.Snapshot())
	wantSound(t, c)
	for _, m := range metadata {
		history, err := c.MetadataHistory(t.Context(), "t1", m.Metric)
		if err != nil {
			t.Fatal(err)
		}
		same(t, "metadata", []Sighting{{Metadata: m, First: at.UnixMilli(), Last: at.Add(2 * time.Hour).UnixMilli()}}, history)
	}
}

func randomName(r *rand.Rand, n int) string {
	name := make([]byte, n)
	for i := range name {
		name[i] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_:"[r.IntN(64)]
	}
	return string(name)
}

// masks: which tombstones may hide rows of which file.
func masks(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	commit(t, c, add("1", file("old", 10)))
	narrow := tombstone("narrow", "m")
	narrow.MinT, narrow.MaxT = 10*series.DayMillis, 10*series.DayMillis+5
	foreign := tombstone("foreign", "m")
	foreign.Tenant = "other"
	commit(t, c, lay("2", narrow, foreign))
	commit(t, c, lay("3", tombstone("wide", "zz")))
	merged := func(change func(*File)) File {
		f := file("merged", 10)
		f.Seq = 1
		change(&f)
		return f
	}
	tests := map[string]struct {
		file File
		want []string
	}{
		"written before both":         {merged(func(f *File) { f.MaxName = "zzz" }), []string{"narrow", "wide"}},
		"its names exclude one":       {merged(func(*File) {}), []string{"narrow"}},
		"written with the first":      {merged(func(f *File) { f.Seq, f.MaxName = 2, "zzz" }), []string{"wide"}},
		"written after both":          {merged(func(f *File) { f.Seq, f.MaxName = 3, "zzz" }), nil},
		"cleaned of the first":        {merged(func(f *File) { f.Clean, f.MaxName = 2, "zzz" }), []string{"wide"}},
		"cleaned of both":             {merged(func(f *File) { f.Clean, f.MaxName = 3, "zzz" }), nil},
		"begins after the first ends": {merged(func(f *File) { f.MinT += 6 }), nil},
		"touches the first's end":     {merged(func(f *File) { f.MinT += 5 }), []string{"narrow"}},
		"its tags exclude the first":  {merged(func(f *File) { f.Partition = "__name__=n" }), nil},
		"of another tenant":           {merged(func(f *File) { f.Tenant = "other" }), []string{"foreign"}},
		"of a tenant that has none":   {merged(func(f *File) { f.Tenant = "third" }), nil},
		"aggregates are files too":    {merged(func(f *File) { f.Kind = manifest.Aggregates(300_000) }), []string{"narrow"}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			var got []string
			mask := c.Snapshot().Mask(&tt.file)
			for _, one := range mask {
				got = append(got, one.ID)
			}
			same(t, "mask", tt.want, got)
			if (mask == nil) != (len(got) == 0) {
				t.Error("an empty mask is not nil")
			}
		})
	}
	s := commit(t, c, Edit{Token: "4", Lift: []string{"narrow"}})
	for f := range s.All() {
		same(t, "mask after it was lifted", 0, len(s.Mask(f)))
	}
}

// compacted: what compaction says of files comes back, and what it cannot say is
// refused.
func compacted(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	commit(t, c, add("1", file("old", 1)))
	of := func(id string, kind Kind, clean int64, dropped bool) File {
		f := file(id, 1)
		f.Kind, f.Seq, f.Clean, f.SamplesDropped = kind, 1, clean, dropped
		return f
	}
	files := []File{
		of("a", manifest.Samples, 1, false), of("b", manifest.Aggregates(300_000), 1, true),
		of("c", manifest.Aggregates(3_600_000), 0, true), of("d", manifest.Exemplars, 0, false),
	}
	commit(t, c, Edit{Token: "2", Add: files, Remove: []string{"old"}})
	for _, c := range []*Catalog{c, open(t, DefaultOptions())} {
		s := c.Snapshot()
		same(t, "files", files, all(s))
		same(t, "kinds", []Kind{"aggregates-1h", "aggregates-5m", "exemplars", "samples"}, s.Kinds(series.DefaultTenant))
		same(t, "kinds of nobody", 0, len(s.Kinds("other")))
		same(t, "by kind", []string{"b"}, ids(s.Files(series.DefaultTenant, "aggregates-5m", math.MinInt64, math.MaxInt64)))
		wantSound(t, c)
	}
	tests := map[string]File{
		"clean below 0":            of("x", manifest.Samples, -1, false),
		"clean beyond the version": of("x", manifest.Samples, 3, false),
		"samples dropped":          of("x", manifest.Samples, 0, true),
		"exemplars alone":          of("x", manifest.Exemplars, 0, true),
		"not whole seconds":        of("x", manifest.Aggregates(1500), 0, false),
		"does not divide the day":  of("x", manifest.Aggregates(7*60_000), 0, false),
		"longer than a day":        of("x", manifest.Aggregates(2*series.DayMillis), 0, false),
		"another name for 5m":      of("x", "aggregates-300s", 0, false),
		"nothing of a resolution":  of("x", "aggregates-0s", 0, false),
		"no resolution":            of("x", "aggregates-", 0, false),
	}
	for name, f := range tests {
		t.Run(name, func(t *testing.T) {
			if _, err := c.Commit(t.Context(), add("x", f)); !errors.Is(err, series.ErrInvalid) || errors.Is(err, manifest.ErrConflict) {
				t.Fatalf("got %v", err)
			}
		})
	}
}

// overlapNames: outputs of one unit are cut in the order of series, at any one.
func overlapNames(t *testing.T, open Open) {
	tests := map[string]struct {
		names [][2]string // First and last of each file.
		want  int
	}{
		"one metric's series are in two files":   {[][2]string{{"a", "m"}, {"m", "z"}}, 0},
		"one metric's series are in many":        {[][2]string{{"a", "m"}, {"m", "m"}, {"m", "m"}, {"m", "z"}}, 0},
		"the only metric of both":                {[][2]string{{"m", "m"}, {"m", "m"}}, 0},
		"the last metric begins the other":       {[][2]string{{"a", "b"}, {"b", "b"}}, 0},
		"two names in common":                    {[][2]string{{"a", "m"}, {"l", "z"}}, 1},
		"one inside the other":                   {[][2]string{{"a", "z"}, {"m", "m"}}, 1},
		"the same two names":                     {[][2]string{{"a", "b"}, {"a", "b"}}, 1},
		"the names of one are not known":         {[][2]string{{"a", "b"}, {"", ""}}, 1},
		"all begin with the same and go further": {[][2]string{{"a", "b"}, {"a", "c"}}, 1},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			c := open(t, DefaultOptions())
			e := Edit{Token: name}
			for i, names := range tt.names {
				f := file(name+number("-", i), 1)
				f.Level, f.MinName, f.MaxName, f.Partition = 2, names[0], names[1], labels.FromStrings("test", name).String()
				e.Add = append(e.Add, f)
			}
			for f := range c.Snapshot().All() {
				e.Remove = append(e.Remove, f.ID)
			}
			commit(t, c, e)
			found, err := c.Check(t.Context())
			if err != nil || len(found) != tt.want {
				t.Errorf("found %v, %v; want %d", found, err, tt.want)
			}
		})
	}
}

// putMetadata stores the entries of list that are new or due for a refresh, without applying the limits of NewMetadata.
func (c *Catalog) putMetadata(ctx context.Context, tenant series.Tenant, list []series.Metadata, now time.Time) error {
	c.RememberMetadata(tenant, c.metadata.News(tenant, list, now.UnixMilli()), now.UnixMilli())
	return c.StoreMetadata(ctx)
}

func put(t *testing.T, c *Catalog, tenant series.Tenant, at time.Time, metadata ...series.Metadata) {
	t.Helper()
	if err := c.putMetadata(t.Context(), tenant, metadata, at); err != nil {
		t.Fatal(err)
	}
}

func wantMetadata(t *testing.T, c *Catalog, tenant series.Tenant, metric string, want ...series.Metadata) {
	t.Helper()
	got, err := c.Metadata(t.Context(), tenant, metric, 0)
	if err != nil {
		t.Fatal(err)
	}
	same(t, "metadata of "+metric, want, got)
}

func metadata(t *testing.T, open Open) {
	at := time.UnixMilli(1_700_000_000_000)
	up := series.Metadata{Metric: "up", Type: "gauge", Help: "1 if 'up'?", Unit: ""}
	cpu := series.Metadata{Metric: "cpu", Type: "counter", Help: "ö\n" + strings.Repeat("long ", 5000), Unit: "seconds"}
	other := series.Metadata{Metric: "up", Type: "unknown"}
	c := open(t, DefaultOptions())
	wantMetadata(t, c, "t1", "")
	put(t, c, "t1", at, up, cpu, up, up, series.Metadata{Type: "gauge"})
	put(t, c, "t2", at, other)
	check := func() {
		t.Helper()
		wantMetadata(t, c, "t1", "", cpu, up)
		wantMetadata(t, c, "t1", "up", up)
		wantMetadata(t, c, "t1", "absent")
		wantMetadata(t, c, "t2", "", other)
	}
	check()
	c.Close()
	c = open(t, DefaultOptions())
	check()
	metadataLimits(t, c, at)
}

// A limit counts metrics, and each has its newest variant, whether that is stored or waiting.
func metadataLimits(t *testing.T, c *Catalog, at time.Time) {
	const stored = 8
	for i := range stored {
		for age, help := range []string{"newest", "older", "oldest"} {
			put(t, c, "limited", at.Add(-time.Duration(age)*time.Hour), series.Metadata{Metric: fmt.Sprint("m", i), Help: help})
		}
	}
	for i := range stored + 2 {
		c.RememberMetadata("limited", []series.Metadata{{Metric: fmt.Sprint("m", i), Help: "waiting"}}, at.UnixMilli()+int64(i%2*2-1))
	}
	all, err := c.Metadata(t.Context(), "limited", "", 0)
	if err != nil || len(all) != stored+2 {
		t.Fatalf("%v: %v", all, err)
	}
	for limit := 1; limit <= len(all)+1; limit++ {
		got, err := c.Metadata(t.Context(), "limited", "", limit)
		isWrong := func(m series.Metadata) bool { return !slices.Contains(all, m) }
		stoppedEarly := len(got) <= 2*limit
		if err != nil || len(got) < min(limit, len(all)) || !stoppedEarly || slices.ContainsFunc(got, isWrong) {
			t.Errorf("limit %d: %v: %v", limit, got, err)
		}
	}
}

func metadataFlips(t *testing.T, open Open) {
	start := time.UnixMilli(1_700_000_000_000)
	one := series.Metadata{Metric: "m", Type: "counter", Help: "one"}
	two := series.Metadata{Metric: "m", Type: "counter", Help: "two"}
	c := open(t, DefaultOptions())
	put(t, c, "t", start, one)
	wantMetadata(t, c, "t", "", one)
	put(t, c, "t", start.Add(time.Minute), two)
	wantMetadata(t, c, "t", "", two)
	put(t, c, "t", start.Add(2*time.Minute), one)
	wantMetadata(t, c, "t", "", one) // Back at once, although nothing was written.
	put(t, c, "t", start.Add(3*time.Hour), one)
	put(t, c, "t", start, two) // Late: not the newest.
	c.Close()

	c = open(t, DefaultOptions())
	history, err := c.MetadataHistory(t.Context(), "t", "m")
	if err != nil {
		t.Fatal(err)
	}
	same(t, "history", []Sighting{
		{Metadata: one, First: start.UnixMilli(), Last: start.Add(3 * time.Hour).UnixMilli()},
		{Metadata: two, First: start.Add(time.Minute).UnixMilli(), Last: start.Add(time.Minute).UnixMilli()},
	}, history)
}

func suiteMetadataCache(t *testing.T, open Open) {
	o := DefaultOptions()
	o.MetadataCacheBytes = 2000 // About ten.
	c := open(t, o)
	at := time.UnixMilli(1_700_000_000_000)
	var want []series.Metadata
	for i := range 100 {
		want = append(want, series.Metadata{Metric: fmt.Sprintf("m%02d", i), Type: "gauge"})
	}
	put(t, c, "t", at, want...)
	put(t, c, "t", at.Add(time.Second), want...)
	wantMetadata(t, c, "t", "", want...)
}

func orphanCandidates(t *testing.T, open Open) {
	start := time.UnixMilli(1_700_000_000_000)
	now := start
	c := open(t, clock(&now))
	commit(t, c, add("1", file("live", 1), file("removed", 1)))
	commit(t, c, Edit{Token: "2", Remove: []string{"removed"}})
	list := func(before time.Time, limit int) (names []string) {
		t.Helper()
		found, err := open(t, clock(&now)).OrphanCandidates(t.Context(), before, limit)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range found {
			names = append(names, s.Name+" "+time.UnixMilli(s.At).Sub(start).String())
		}
		return names
	}
	candidates := func(want int, names ...string) {
		t.Helper()
		if n, err := c.AddOrphanCandidates(t.Context(), names); err != nil || n != want {
			t.Fatalf("%d candidates, %v; want %d", n, err, want)
		}
	}
	candidates(1, "objects/live", "objects/removed", "objects/b")
	now = start.Add(time.Hour)
	candidates(2, "objects/b", "objects/a")
	same(t, "both", []string{"objects/b 0s", "objects/a 1h0m0s"}, list(now.Add(time.Millisecond), 10))
	same(t, "the oldest candidate", []string{"objects/b 0s"}, list(now.Add(time.Hour), 1))
	same(t, "before an hour", []string{"objects/b 0s"}, list(now, 10))

	e := add("3", file("c", 1), file("b", 1))
	if _, err := c.Commit(t.Context(), e); !errors.Is(err, manifest.ErrConflict) {
		t.Fatalf("a candidate was added: %v", err)
	}
	same(t, "files", []string{"live"}, ids(all(c.Snapshot())))
	for range 2 {
		if err := c.ForgetOrphanCandidates(t.Context(), []string{"objects/b", "objects/never"}); err != nil {
			t.Fatal(err)
		}
	}
	same(t, "one is left", []string{"objects/a 1h0m0s"}, list(now.Add(time.Hour), 10))
	commit(t, c, e) // The name could be anybody's again.
	candidates(0, "objects/b")
	if err := c.Purge(t.Context(), []string{"removed"}); err != nil {
		t.Fatal(err)
	}
	candidates(1, "objects/removed")
	wantSound(t, c)
}

func suiteQuarantine(t *testing.T, open Open) {
	now := time.UnixMilli(1_700_000_000_000)
	c := open(t, clock(&now))
	commit(t, c, add("1", file("a", 1), file("b", 1), file("c", 1)))
	put := func(id, what string) {
		t.Helper()
		if err := c.Quarantine(t.Context(), id, what); err != nil {
			t.Fatal(err)
		}
	}
	want := func(want ...Quarantined) {
		t.Helper()
		for _, c := range []*Catalog{c, open(t, DefaultOptions())} {
			got, err := c.Quarantined(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			same(t, "quarantined", want, got)
			wantSound(t, c)
		}
	}
	want()
	put("b", "first")
	inB := Quarantined{ID: "b", Name: "objects/b", What: "first", At: now.UnixMilli()}
	now = now.Add(time.Hour)
	put("b", "second")
	put("a", "its ' \x01 \x00\xff page")
	inA := Quarantined{ID: "a", Name: "objects/a", What: "its ' \x01 \uFFFD\uFFFD page", At: now.UnixMilli()}
	want(inB, inA)
	if err := c.Quarantine(t.Context(), "nobody", "x"); !errors.Is(err, ErrUnknown) {
		t.Errorf("a file that was never there: %v", err)
	}
	commit(t, c, Edit{Token: "2", Remove: []string{"b", "c"}})
	put("c", "too late")
	want(inA)
	for range 2 {
		if err := c.Acquit(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
	}
	want()
}

func totals(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	want := func(want Totals) {
		t.Helper()
		got, err := c.Totals(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		same(t, "totals", want, got)
	}
	want(Totals{})
	large := file("large", 1)
	large.Size = 1 << 50
	commit(t, c, add("1", file("a", 1), file("b", 2), large))
	want(Totals{LiveFiles: 3, LiveBytes: 1<<50 + 2000})
	commit(t, c, Edit{Token: "2", Remove: []string{"a", "large"}})
	want(Totals{LiveFiles: 1, LiveBytes: 1000, RemovedFiles: 2, RemovedBytes: 1<<50 + 1000})
	if err := c.Purge(t.Context(), []string{"large"}); err != nil {
		t.Fatal(err)
	}
	want(Totals{LiveFiles: 1, LiveBytes: 1000, RemovedFiles: 1, RemovedBytes: 1000})
}

// held is a file and the series in it, each with a time.
type held struct {
	file   File
	series []labels.Labels
	times  []int64
}

func randomSeries(r *rand.Rand) labels.Labels {
	names := []string{"up", "Up", "node_cpu", "node_cpu_seconds", "node_memory", "go_gc", "http_requests", "ü"}
	b := labels.NewScratchBuilder(3)
	b.Add(labels.MetricName, names[r.IntN(len(names))])
	if zone := r.IntN(4); zone > 0 {
		b.Add("zone", []string{"", "eu,1", "a=b~c", "us"}[zone])
	}
	b.Add("job", fmt.Sprint(r.IntN(3)))
	b.Sort()
	return b.Labels()
}

func randomHeld(r *rand.Rand, id string) held {
	templates := []series.Template{
		series.DefaultTemplate(),
		{{Label: labels.MetricName, Buckets: 3}, {Label: "zone"}},
		{{Label: "zone", Buckets: 2}, {Label: "job"}},
		{},
	}
	template := templates[r.IntN(len(templates))]
	h := held{file: randomFile(r, id)}
	f := &h.file
	f.Tenant, f.Kind, f.SamplesDropped, f.MinT, f.MaxT = series.DefaultTenant, manifest.Samples, false, 1<<62, -1<<62
	for len(h.series) < 1+r.IntN(3) {
		ls := randomSeries(r)
		if len(h.series) == 0 {
			f.Partition, f.MinName, f.MaxName = template.Key(ls), ls.Get(labels.MetricName), ls.Get(labels.MetricName)
		}
		if template.Key(ls) != f.Partition {
			continue
		}
		t := f.Day*series.DayMillis + r.Int64N(int64(f.Days)*series.DayMillis)
		h.series, h.times = append(h.series, ls), append(h.times, t)
		f.MinT, f.MaxT = min(f.MinT, t), max(f.MaxT, t)
		f.MinName, f.MaxName = min(f.MinName, ls.Get(labels.MetricName)), max(f.MaxName, ls.Get(labels.MetricName))
	}
	return h
}

func randomMatchers(r *rand.Rand) []*labels.Matcher {
	values := map[string][]string{
		labels.MetricName: {"up", "node_cpu", "node_.*", "node_cpu|up", "(?i)UP", "", ".*", "go_.+|up", "ü", "absent", "node_cpu_?.*", "[nu].*"},
		"zone":            {"", "eu,1", "a=b~c", "eu.*", "us|", "us|eu,1", ".+", "absent"},
		"job":             {"", "0", "0|1", "[12]"},
		"other":           {"", "x"},
	}
	var matchers []*labels.Matcher
	for _, name := range []string{labels.MetricName, "zone", "job", "other"} {
		if r.IntN(2) == 0 {
			value := values[name][r.IntN(len(values[name]))]
			matchers = append(matchers, labels.MustNewMatcher(labels.MatchType(r.IntN(4)), name, value))
		}
	}
	return matchers
}

func pruning(t *testing.T, open Open) {
	r := random(t)
	c := open(t, DefaultOptions())
	e := Edit{Token: "1"}
	holds := make([]held, 400)
	for i := range holds {
		holds[i] = randomHeld(r, number("", i))
		e.Add = append(e.Add, holds[i].file)
	}
	s := commit(t, c, e)
	kept, needed := 0, 0
	for range 1000 {
		matchers := randomMatchers(r)
		question := randomFile(r, "question")
		found := ids(s.Files(series.DefaultTenant, manifest.Samples, question.MinT, question.MaxT, matchers...))
		kept += len(found)
		p := s.Explain(series.DefaultTenant, manifest.Samples, question.MinT, question.MaxT, matchers...)
		if p.Left != len(found) || p.Known != len(holds) || p.Time+p.Tags+p.Names+p.Left != p.Known {
			t.Fatalf("%v in %d … %d: %d files are left; explained by %+v", matchers, question.MinT, question.MaxT, len(found), p)
		}
		stone := Tombstone{Tenant: series.DefaultTenant, Matchers: matchers, MinT: question.MinT, MaxT: question.MaxT, Seq: s.Version() + 1}
		for _, h := range holds {
			if stone.Hides(&h.file) != slices.Contains(found, h.file.ID) {
				t.Fatalf("%v in %d … %d: %+v is found, but hidden by no tombstone, or the other way", matchers, question.MinT, question.MaxT, h.file)
			}
			if !h.answers(question.MinT, question.MaxT, matchers) {
				continue
			}
			needed++
			if _, ok := slices.BinarySearch(found, h.file.ID); !ok {
				t.Fatalf("%v in %d … %d: %+v with %v at %v is left out", matchers, question.MinT, question.MaxT, h.file, h.series, h.times)
			}
		}
	}
	t.Logf("%d files kept, %d needed", kept, needed)
	if kept > 4*needed {
		t.Errorf("%d files kept for %d needed: pruning does too little", kept, needed)
	}
}

func (h held) answers(minT, maxT int64, matchers []*labels.Matcher) bool {
	for i, ls := range h.series {
		if h.times[i] >= minT && h.times[i] <= maxT && series.Matches(ls, matchers) {
			return true
		}
	}
	return false
}

func pruned(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	named := func(id, minName, maxName string) File {
		f := file(id, 0)
		f.MinName, f.MaxName = minName, maxName
		return f
	}
	bucketed := file("bucket", 0)
	bucketed.Partition = series.DefaultTemplate().Key(labels.FromStrings(labels.MetricName, "up"))
	zoned := file("zone", 0)
	zoned.Partition = "zone=eu"
	week := file("week", 7)
	week.Days = 7
	week.MaxT = 14*series.DayMillis - 1
	unnamed := named("unnamed", "", "")
	c2 := commit(t, c, add("1", named("go", "go_a", "go_z"), named("node", "node_a", "node_z"), named("one", "up", "up"),
		bucketed, zoned, week, file("later", 14), unnamed))
	const day = series.DayMillis
	regexp := func(name, value string) *labels.Matcher {
		return labels.MustNewMatcher(labels.MatchRegexp, name, value)
	}
	not := labels.MustNewMatcher(labels.MatchNotEqual, labels.MetricName, "up")
	tests := map[string]struct {
		minT, maxT int64
		matchers   []*labels.Matcher
		want       []string
	}{
		"no matcher":                {0, day - 1, nil, []string{"bucket", "go", "node", "one", "unnamed", "zone"}},
		"a metric":                  {0, 0, []*labels.Matcher{equal(labels.MetricName, "up")}, []string{"bucket", "one", "unnamed", "zone"}},
		"a metric of a range":       {0, 0, []*labels.Matcher{equal(labels.MetricName, "node_load1"), equal("zone", "eu")}, []string{"node", "unnamed", "zone"}},
		"a prefix":                  {0, 0, []*labels.Matcher{regexp(labels.MetricName, "node_.*"), equal("zone", "us")}, []string{"bucket", "node", "unnamed"}},
		"some metrics":              {0, 0, []*labels.Matcher{regexp(labels.MetricName, "go_b|up"), equal("zone", "us")}, []string{"bucket", "go", "one", "unnamed"}},
		"not a metric":              {0, 0, []*labels.Matcher{not, equal("zone", "us")}, []string{"bucket", "go", "node", "unnamed"}},
		"a day inside a week":       {9 * day, 9*day + 1, nil, []string{"week"}},
		"a week's last millisecond": {14*day - 1, 14*day - 1, nil, []string{"week"}},
		"the millisecond after":     {14 * day, 14 * day, nil, []string{"later"}},
		"a range without a file":    {day, 7*day - 1, nil, []string{}},
		"a range that is empty":     {5, 4, nil, []string{}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			same(t, "files", tt.want, ids(c2.Files(series.DefaultTenant, manifest.Samples, tt.minT, tt.maxT, tt.matchers...)))
		})
	}
	up := []*labels.Matcher{equal(labels.MetricName, "up"), equal("zone", "eu")}
	same(t, "explained", manifest.Pruning{Known: 8, Time: 2, Names: 2, Left: 4}, c2.Explain(series.DefaultTenant, manifest.Samples, 0, 0, up...))
	up[1] = equal("zone", "us")
	same(t, "explained", manifest.Pruning{Known: 8, Time: 2, Tags: 1, Names: 2, Left: 3}, c2.Explain(series.DefaultTenant, manifest.Samples, 0, 0, up...))
	same(t, "of another tenant", 0, len(c2.Files("other", manifest.Samples, 0, day)))
	same(t, "of another kind", 0, len(c2.Files(series.DefaultTenant, manifest.Exemplars, 0, day)))
}

func immutable(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	commit(t, c, add("1", file("a", 1), file("b", 1), file("c", 2)))
	old := c.Snapshot()
	want := all(old)
	found := old.Files(series.DefaultTenant, manifest.Samples, math.MinInt64, math.MaxInt64)
	same(t, "the whole of time", []string{"a", "b", "c"}, ids(found))
	commit(t, c, Edit{Token: "2", Add: []File{file("d", 1), file("e", 0)}, Remove: []string{"a", "c"}})
	now := commit(t, c, add("3", file("f", 2)))
	same(t, "the old snapshot", want, all(old))
	same(t, "what it found", []string{"a", "b", "c"}, ids(found))
	same(t, "its size", 3, old.Len())
	same(t, "the new snapshot", []string{"b", "d", "e", "f"}, ids(all(now)))
	same(t, "its size", 4, now.Len())
}

// randomFile is a file of a small world, so that many share a partition.
func randomFile(r *rand.Rand, id string) File {
	days := []int{1, 1, 1, 7, 30}[r.IntN(5)]
	f := file(id, int64(r.IntN(12)-6))
	f.Days = days
	f.Tenant = series.Tenant([]string{"default", "t1", "t2"}[r.IntN(3)])
	f.Kind = []Kind{manifest.Samples, manifest.Samples, manifest.Exemplars, manifest.Aggregates(300_000)}[r.IntN(4)]
	f.SamplesDropped = f.Kind.Resolution() > 0 && r.IntN(2) == 0
	f.Partition = fmt.Sprintf("__name__~2=%d", r.IntN(2))
	length := int64(days) * series.DayMillis
	from, to := r.Int64N(length), r.Int64N(length)
	f.MinT, f.MaxT = f.Day*series.DayMillis+min(from, to), f.Day*series.DayMillis+max(from, to)
	return f
}

func suiteHistory(t *testing.T, open Open) {
	r := random(t)
	c := open(t, DefaultOptions())
	watcher := open(t, DefaultOptions())
	model := map[string]File{}
	for step := range 150 {
		e := Edit{Token: number("", step)}
		for i := range r.IntN(6) {
			f := randomFile(r, number("", step)+number("-", i))
			f.Clean = max(0, c.Snapshot().Version()-r.Int64N(4))
			e.Add = append(e.Add, f)
		}
		live := slices.Sorted(maps.Keys(model))
		for range r.IntN(min(len(live), 4) + 1) {
			i := r.IntN(len(live))
			e.Remove = append(e.Remove, live[i])
			live = slices.Delete(live, i, i+1)
		}
		s := commit(t, c, e)
		for _, f := range e.Add {
			f.Seq = s.Version()
			model[f.ID] = f
		}
		for _, id := range e.Remove {
			delete(model, id)
		}
		compareModel(t, r, model, s)
		if r.IntN(10) == 0 {
			if err := watcher.Refresh(t.Context()); err != nil {
				t.Fatal(err)
			}
			compareModel(t, r, model, watcher.Snapshot())
		}
		if r.IntN(50) == 0 {
			c.Close()
			c = open(t, DefaultOptions())
			compareModel(t, r, model, c.Snapshot())
		}
	}
	wantSound(t, c)
	compareModel(t, r, nil, commit(t, c, Edit{Token: "all", Remove: slices.Collect(maps.Keys(model))}))
}

func compareModel(t *testing.T, r *rand.Rand, model map[string]File, s *Snapshot) {
	t.Helper()
	want := []File{}
	for _, id := range slices.Sorted(maps.Keys(model)) {
		want = append(want, model[id])
	}
	same(t, "all files", want, all(s))
	same(t, "number of files", len(want), s.Len())
	tenants := map[series.Tenant]bool{}
	for _, m := range want {
		tenants[m.Tenant] = true
	}
	same(t, "tenants", len(tenants), len(s.Tenants()))
	f := randomFile(r, "question")
	inside := []string{}
	for _, m := range want {
		if m.Tenant == f.Tenant && m.Kind == f.Kind && m.MinT <= f.MaxT && m.MaxT >= f.MinT {
			inside = append(inside, m.ID)
		}
	}
	found := s.Files(f.Tenant, f.Kind, f.MinT, f.MaxT)
	same(t, "files in a range", inside, ids(found))
	if !slices.IsSortedFunc(found, func(a, b *File) int { return int(a.Seq - b.Seq) }) {
		t.Fatal("files are not in the order they were written")
	}
}

func deletion(t *testing.T, open Open) {
	start := time.UnixMilli(1_700_000_000_000)
	now := start
	c := open(t, clock(&now))
	commit(t, c, add("1", file("a", 1), file("b", 1), file("c", 1)))
	now = start.Add(time.Hour)
	commit(t, c, Edit{Token: "2", Remove: []string{"b"}})
	now = start.Add(2 * time.Hour)
	commit(t, c, Edit{Token: "3", Remove: []string{"a"}})
	deleted := func(before time.Time, limit int) []string {
		t.Helper()
		files, err := c.Deleted(t.Context(), before, limit)
		if err != nil {
			t.Fatal(err)
		}
		out := []string{}
		for _, f := range files {
			out = append(out, fmt.Sprintf("%s %v", f.Name, time.UnixMilli(f.At).Sub(start)))
		}
		return out
	}
	same(t, "before", []string{}, deleted(start.Add(time.Hour), 10))
	same(t, "the first", []string{"objects/b 1h0m0s"}, deleted(start.Add(90*time.Minute), 10))
	same(t, "both", []string{"objects/b 1h0m0s", "objects/a 2h0m0s"}, deleted(start.Add(3*time.Hour), 10))
	same(t, "limited", []string{"objects/b 1h0m0s"}, deleted(start.Add(3*time.Hour), 1))

	if err := c.Purge(t.Context(), []string{"b", "c"}); err == nil {
		t.Fatal("a live file was purged")
	}
	same(t, "nothing purged", 2, len(deleted(start.Add(3*time.Hour), 10)))
	for range 2 { // Repeating is harmless.
		if err := c.Purge(t.Context(), []string{"b", "never"}); err != nil {
			t.Fatal(err)
		}
	}
	same(t, "one purged", []string{"objects/a 2h0m0s"}, deleted(start.Add(3*time.Hour), 10))
	wantSound(t, c)
	same(t, "live", []string{"c"}, ids(all(open(t, DefaultOptions()).Snapshot())))
}

func together(t *testing.T, open Open) {
	a, b := open(t, DefaultOptions()), open(t, DefaultOptions())
	commit(t, a, add("1", file("a", 1), file("removed", 1)))
	same(t, "not seen yet", 0, b.Snapshot().Len())
	commit(t, b, Edit{Token: "2", Add: []File{file("b", 1)}, Remove: []string{"removed"}})
	same(t, "seen by the next commit", []string{"a", "b"}, ids(all(b.Snapshot())))
	commit(t, b, add("3", file("c", 1)))
	repeated := commit(t, a, add("3", file("c", 1)))
	same(t, "seen by a repeated commit", []string{"a", "b", "c"}, ids(all(repeated)))
	commit(t, b, add("4", file("d", 1)))
	if err := a.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	same(t, "seen after a refresh", all(b.Snapshot()), all(a.Snapshot()))
	wantSound(t, a)
}

func missedPurge(t *testing.T, open Open) {
	a, b := open(t, DefaultOptions()), open(t, DefaultOptions())
	commit(t, a, add("1", file("a", 1), file("b", 1)))
	if err := b.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	commit(t, a, Edit{Token: "2", Remove: []string{"a"}})
	if err := a.Purge(t.Context(), []string{"a"}); err != nil {
		t.Fatal(err)
	}
	if err := b.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	same(t, "files", []string{"b"}, ids(all(b.Snapshot())))
}

func concurrent(t *testing.T, open Open) {
	const writers, each = 4, 15
	catalogs := []*Catalog{open(t, DefaultOptions()), open(t, DefaultOptions())}
	var writing, reading sync.WaitGroup
	done := make(chan struct{})
	for w := range writers {
		writing.Go(func() { commitMany(t, catalogs[w%2], fmt.Sprint("writer", w), each) })
	}
	for _, c := range catalogs {
		reading.Go(func() { untilDone(done, func() bool { return refreshes(t, c) }) })
		last := int64(0)
		reading.Go(func() { untilDone(done, func() bool { return onlyForward(t, c, &last) }) })
	}
	writing.Wait()
	close(done)
	reading.Wait()
	c := open(t, DefaultOptions())
	same(t, "files", writers*each, c.Snapshot().Len())
	same(t, "version", int64(writers*each), c.Snapshot().Version())
	wantSound(t, c)
}

func untilDone(done <-chan struct{}, more func() bool) {
	for more() {
		select {
		case <-done:
			return
		default:
			runtime.Gosched()
		}
	}
}

func commitMany(t *testing.T, c *Catalog, name string, n int) {
	for i := range n {
		id := fmt.Sprint(name, "-", i)
		s, err := c.Commit(t.Context(), add(id, file(id, int64(i%3))))
		if err != nil {
			t.Errorf("commit %s: %v", id, err)
			return
		}
		if !slices.Contains(ids(all(s)), id) {
			t.Errorf("commit %s: the snapshot does not contain it", id)
		}
	}
}

func refreshes(t *testing.T, c *Catalog) bool {
	if err := c.Refresh(t.Context()); err != nil {
		t.Errorf("refresh: %v", err)
		return false
	}
	return true
}

func onlyForward(t *testing.T, c *Catalog, last *int64) bool {
	s := c.Snapshot()
	n := len(s.Files(series.DefaultTenant, manifest.Samples, 0, math.MaxInt64))
	if n != s.Len() || s.Version() < *last {
		t.Errorf("version %d after %d, %d of %d files", s.Version(), *last, n, s.Len())
		return false
	}
	*last = s.Version()
	return true
}

func overlaps(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	level := func(id string, level int, from, to int64, minName, maxName string) File {
		f := file(id, 0)
		f.Level, f.MinT, f.MaxT, f.MinName, f.MaxName = level, from, to, minName, maxName
		return f
	}
	other := level("f", 1, 0, 100, "a", "z")
	other.Partition = "__name__~8=1"
	commit(t, c, add("1", file("a", 0), file("b", 0), // Level 0 may overlap.
		level("c", 1, 0, 49, "a", "z"), level("d", 1, 50, 100, "a", "z"), // Disjoint in time.
		level("e", 2, 0, 100, "a", "m"), level("e2", 2, 0, 100, "n", "z"), // Disjoint in names.
		other))
	wantSound(t, c)
	commit(t, c, add("2", level("g", 1, 49, 49, "b", "b")))
	found, err := c.Check(t.Context())
	if err != nil || len(found) != 1 || found[0].File != "g" {
		t.Fatalf("got %v, %v", found, err)
	}
}

func stale(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	aggregates := func(id string, day int64) File {
		f := file(id, day)
		f.Kind, f.Level = manifest.Aggregates(300_000), 2
		f.MinName, f.MaxName = id, id
		return f
	}
	commit(t, c, add("1", file("a", 1), file("removed", 1), aggregates("old", 1)))
	planned := commit(t, c, Edit{Token: "2", Remove: []string{"removed"}}).Version()
	before := commit(t, c, add("3", aggregates("theirs", 1), file("b", 1)))
	conflicts := map[string]Edit{
		"a file that is needed is removed":          {Needs: []string{"a", "removed"}, Add: []File{file("x", 1)}},
		"a file that is needed was never there":     {Needs: []string{"never"}, Add: []File{file("x", 1)}},
		"somebody added aggregates of the days":     {Base: planned, Add: []File{aggregates("x", 1)}},
		"and others are removed":                    {Base: planned, Remove: []string{"old"}, Add: []File{aggregates("x", 1)}},
		"the same for one of several added files":   {Base: planned, Add: []File{file("y", 1), aggregates("x", 1)}},
		"what is needed is needed for removals too": {Needs: []string{"removed"}, Remove: []string{"a"}},
	}
	for name, e := range conflicts {
		t.Run(name, func(t *testing.T) {
			e.Token = "token"
			if _, err := c.Commit(t.Context(), e); !errors.Is(err, manifest.ErrConflict) {
				t.Fatalf("got %v", err)
			}
			same(t, "files", all(before), all(c.Snapshot()))
			wantSound(t, c)
		})
	}
	minute := aggregates("minute", 1)
	minute.Kind = manifest.Aggregates(60_000)
	zone := aggregates("zone", 1)
	zone.Partition = "zone=eu"
	fine := map[string]Edit{
		"needed files are live":      {Needs: []string{"a", "b"}, Add: []File{file("4", 1)}},
		"what was added is removed":  {Base: planned, Remove: []string{"theirs"}, Add: []File{aggregates("5", 1)}},
		"another day":                {Base: planned, Add: []File{aggregates("6", 2)}},
		"another resolution, or key": {Base: planned, Add: []File{minute, zone}},
		"samples":                    {Base: planned, Add: []File{file("7", 1)}},
	}
	for name, e := range fine {
		e.Token = name
		commit(t, c, e)
	}
	wantSound(t, c)
}

// randomTable is a table of a small world, so that many are of one metric.
func randomTable(r *rand.Rand) Table {
	t := Table{
		Tenant: series.Tenant([]string{"default", "t1"}[r.IntN(2)]), Metric: []string{"up", "Up", "a:b", "ü", "a\"<b>"}[r.IntN(5)],
		Histograms: r.IntN(8) == 0, Starts: r.IntN(8) == 0,
	}
	for _, l := range []string{"A", "__meta", "b", "c\"d", "é"} {
		if r.IntN(3) == 0 {
			t.Labels = append(t.Labels, l)
		}
	}
	return t
}

// tables: any history of edits, by two catalogs that hear of each other now and
// then, adds up to the union of what was told.
func suiteTables(t *testing.T, open Open) {
	r := random(t)
	writers := []*Catalog{open(t, DefaultOptions()), open(t, DefaultOptions())}
	model := map[string]Table{}
	for step := range 120 {
		e := Edit{Token: number("", step), Add: []File{file(number("f", step), 1)}}
		told := map[string]bool{}
		for range r.IntN(4) {
			table := randomTable(r)
			key := string(table.Tenant) + "/" + table.Metric
			if told[key] {
				continue
			}
			told[key] = true
			e.Tables = append(e.Tables, table)
			if known, ok := model[key]; ok {
				table = known.Union(&table)
			}
			model[key] = table
		}
		s := commit(t, writers[r.IntN(2)], e)
		for _, name := range e.Tables { // The writer's own edit at least.
			got, ok := s.Table(name.Tenant, name.Metric)
			if !ok || !slices.Equal(got.Union(&name).Labels, got.Labels) {
				t.Fatalf("after %+v the table is %+v", name, got)
			}
		}
	}
	wantTables(t, model, open(t, DefaultOptions()).Snapshot())
	for _, c := range writers {
		if err := c.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantTables(t, model, c.Snapshot())
		wantSound(t, c)
	}
}

func wantTables(t *testing.T, model map[string]Table, s *Snapshot) {
	t.Helper()
	got := map[string]Table{}
	for _, tenant := range []series.Tenant{"default", "t1", "none"} {
		list := s.Tables(tenant)
		if !slices.IsSortedFunc(list, func(a, b *Table) int { return slices.Compare([]string{a.Metric}, []string{b.Metric}) }) {
			t.Fatalf("tables of %s are not sorted", tenant)
		}
		for _, table := range list {
			got[string(tenant)+"/"+table.Metric] = *table
			if one, ok := s.Table(tenant, table.Metric); !ok || one != table {
				t.Fatalf("table %s by name is %+v", table.Metric, one)
			}
		}
	}
	for key, want := range model {
		table := got[key]
		if fmt.Sprint(table) != fmt.Sprint(want) {
			t.Fatalf("table %s is %+v, want %+v", key, table, want)
		}
	}
	same(t, "number of tables", len(model), len(got))
	if _, ok := s.Table("default", "absent"); ok {
		t.Fatal("a table that nobody told of")
	}
}

// tablesStay: a snapshot keeps its tables, a removed file does not take its own
// along, and an impossible table is refused.
func tablesStay(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	if !c.Snapshot().TablesComplete() {
		t.Error("the tables of no files are not complete")
	}
	up := Table{Tenant: series.DefaultTenant, Metric: "up", Labels: []string{"job"}}
	labels := []string{"instance"}
	old := commit(t, c, Edit{Token: "1", Add: []File{file("a", 1)}, Tables: []Table{up}})
	commit(t, c, Edit{Token: "2", Remove: []string{"a"}, Tables: []Table{{Tenant: series.DefaultTenant, Metric: "up", Labels: labels, Starts: true}}})
	labels[0] = "changed by its owner"
	was, _ := old.Table(series.DefaultTenant, "up")
	same(t, "old table", up, *was)
	now, _ := c.Snapshot().Table(series.DefaultTenant, "up")
	same(t, "new table", Table{Tenant: series.DefaultTenant, Metric: "up", Labels: []string{"instance", "job"}, Starts: true}, *now)
	for _, bad := range [][]Table{
		{up, up},
		{{Tenant: "..", Metric: "up"}},
		{{Tenant: "t"}},
		{{Tenant: "t", Metric: "up", Labels: []string{"b", "a"}}},
		{{Tenant: "t", Metric: "up", Labels: []string{"__name__"}}},
	} {
		if _, err := c.Commit(t.Context(), Edit{Token: "3", Tables: bad}); err == nil {
			t.Errorf("%+v was committed", bad)
		}
	}
}

// tombstone is a valid one of the given id that hides one metric for ever.
func tombstone(id, metric string) Tombstone {
	return Tombstone{
		ID: id, Tenant: series.DefaultTenant, Cause: manifest.Deleted, Matchers: []*labels.Matcher{equal("__name__", metric)},
		MinT: math.MinInt64, MaxT: math.MaxInt64,
	}
}

// everything is a tombstone with all that one can have, and what is hard to keep.
func everything() Tombstone {
	return Tombstone{
		ID: "01", Tenant: "t-1", Cause: manifest.Expired, Rule: "d\"ö\x01,{}", MinT: math.MinInt64, MaxT: -5, Created: 1700000000123, Hidden: 1 << 60,
		Matchers: []*labels.Matcher{
			equal("__name__", "a'\"<&>?$1\x00"),
			labels.MustNewMatcher(labels.MatchNotEqual, "ü", ""),
			labels.MustNewMatcher(labels.MatchRegexp, "job", "a|b.*\\d"),
			labels.MustNewMatcher(labels.MatchNotRegexp, "job", "[^c]+"),
		},
		Except: [][]*labels.Matcher{{equal("a", "b"), equal("c", "d")}, {labels.MustNewMatcher(labels.MatchRegexp, "x", ".+")}},
	}
}

// text has every field of tombstones.
func text[T Tombstone | *Tombstone](list []T) (lines []string) {
	for _, one := range list {
		var t Tombstone
		switch one := any(one).(type) {
		case Tombstone:
			t = one
		case *Tombstone:
			t = *one
		}
		lines = append(lines, fmt.Sprintf("%s %s %s %q %v except %v, %d to %d, seq %d, created %d, %d hidden, %d purged in %d files, done %d",
			t.ID, t.Tenant, t.Cause, t.Rule, t.Matchers, t.Except, t.MinT, t.MaxT, t.Seq, t.Created, t.Hidden, t.Purged, t.Rewritten, t.Done))
	}
	return lines
}

func lay(token string, list ...Tombstone) Edit {
	return Edit{Token: token, Tombstones: list}
}

func tombstoneRoundTrip(t *testing.T, open Open) {
	c, other := open(t, DefaultOptions()), open(t, DefaultOptions())
	given := everything()
	want := given
	want.Seq = 2
	commit(t, c, add("1", file("a", 1)))
	if v := c.Snapshot().TombstonesVersion(); v != 0 {
		t.Fatalf("tombstones of version %d before there are any", v)
	}
	first := commit(t, c, lay("2", given))
	given.Matchers[0], given.Except[0][0] = equal("its", "owner"), equal("changed", "them")
	want.Matchers, want.Except = everything().Matchers, everything().Except
	same(t, "repeated", first.Version(), commit(t, c, lay("2", tombstone("x", "other"))).Version())
	if err := other.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	commit(t, c, add("3", file("b", 1)))
	for _, c := range []*Catalog{c, other, open(t, DefaultOptions())} {
		s := c.Snapshot()
		same(t, "the tenant's tombstones", text([]Tombstone{want}), text(s.Tombstones("t-1")))
		same(t, "another tenant's", 0, len(s.Tombstones(series.DefaultTenant)))
		same(t, "version", int64(2), s.TombstonesVersion())
		got, err := c.Receipt(t.Context(), "01")
		if err != nil {
			t.Fatal(err)
		}
		same(t, "receipt", text([]Tombstone{want}), text([]Tombstone{got}))
		wantSound(t, c)
	}
	if ls := labels.FromStrings("__name__", "a'\"<&>?$1\x00", "ü", "y", "job", "b12"); other.Snapshot().Tombstones("t-1")[0].HidesSeries(ls) != want.HidesSeries(ls) {
		t.Error("another catalog's tombstone hides other series")
	}
}

func receipts(t *testing.T, open Open) {
	now := time.UnixMilli(1_700_000_000_000)
	c := open(t, clock(&now))
	expired := tombstone("3", "c")
	expired.Cause, expired.Rule = manifest.Expired, "rule"
	b := tombstone("2", "b")
	b.Hidden = 9
	commit(t, c, lay("1", tombstone("1", "a"), b))
	laid := commit(t, c, lay("2", expired))
	purge := Edit{Token: "3", Purged: []Purge{{Tombstone: "2", Rows: 5, Files: 2}, {Tombstone: "2", Rows: 1, Files: 1}}}
	for range 2 { // The second changes nothing.
		s := commit(t, c, purge)
		same(t, "what was purged", int64(6), s.Tombstones(series.DefaultTenant)[1].Purged)
		same(t, "no tombstone more or less", laid.TombstonesVersion(), s.TombstonesVersion())
	}
	same(t, "the old snapshot", int64(0), laid.Tombstones(series.DefaultTenant)[1].Purged)
	commit(t, c, Edit{Token: "4", Lift: []string{"2"}, Purged: []Purge{{Tombstone: "2", Rows: 3, Files: 1}}})
	late := commit(t, c, Edit{Token: "5", Purged: []Purge{{Tombstone: "2", Rows: 100}}}) // Of a job that began before.
	same(t, "lifting is news", int64(4), late.TombstonesVersion())
	same(t, "three lived", 3, len(laid.Tombstones(series.DefaultTenant)))
	same(t, "two live", 2, len(late.Tombstones(series.DefaultTenant)))
	got, err := c.Receipts(t.Context(), "", 10)
	if err != nil {
		t.Fatal(err)
	}
	b.Seq, b.Purged, b.Rewritten, b.Done = 1, 109, 4, now.UnixMilli()
	a := tombstone("1", "a")
	a.Seq = 1
	same(t, "receipts", text([]Tombstone{b, a}), text(got))
	if got, err := c.Receipts(t.Context(), "", 1); err != nil || len(got) != 1 || got[0].ID != "2" {
		t.Errorf("the newest is %v, %v", got, err)
	}
	if _, err := c.Receipt(t.Context(), "nobody"); !errors.Is(err, ErrUnknown) || !errors.Is(err, series.ErrInvalid) {
		t.Errorf("receipt of nobody: %v", err)
	}
	wantSound(t, c)
}

func tombstoneConflicts(t *testing.T, open Open) {
	c := open(t, DefaultOptions())
	commit(t, c, add("0", file("a", 1)))
	commit(t, c, lay("1", tombstone("live", "a"), tombstone("done", "b")))
	before := commit(t, c, Edit{Token: "2", Lift: []string{"done"}})
	tests := map[string]Edit{
		"an unknown one is lifted":         {Lift: []string{"live", "never"}},
		"a lifted one is lifted":           {Lift: []string{"live", "done"}},
		"an unknown one is purged":         {Purged: []Purge{{Tombstone: "live", Rows: 1}, {Tombstone: "never"}}},
		"an id is known":                   {Tombstones: []Tombstone{tombstone("new", "c"), tombstone("live", "c")}},
		"an id was known":                  {Tombstones: []Tombstone{tombstone("new", "c"), tombstone("done", "c")}},
		"a file to remove was never there": {Tombstones: []Tombstone{tombstone("new", "c")}, Lift: []string{"live"}, Remove: []string{"a", "never"}},
	}
	for name, e := range tests {
		t.Run(name, func(t *testing.T) {
			e.Token = "token"
			e.Add = []File{file("x", 1)}
			if _, err := c.Commit(t.Context(), e); !errors.Is(err, manifest.ErrConflict) {
				t.Fatalf("got %v", err)
			}
			for _, c := range []*Catalog{c, open(t, DefaultOptions())} {
				same(t, "tombstones", text(before.Tombstones(series.DefaultTenant)), text(c.Snapshot().Tombstones(series.DefaultTenant)))
				same(t, "files", all(before), all(c.Snapshot()))
				wantSound(t, c)
			}
		})
	}
}

func invalidTombstones(t *testing.T, open Open) {
	with := func(change func(*Tombstone)) Edit {
		bad := everything()
		change(&bad)
		return lay("t", tombstone("good", "a"), bad)
	}
	good := tombstone("good", "a")
	tests := map[string]Edit{
		"no id":                 with(func(b *Tombstone) { b.ID = "" }),
		"bad tenant":            with(func(b *Tombstone) { b.Tenant = "" }),
		"no cause":              with(func(b *Tombstone) { b.Cause = "" }),
		"unknown cause":         with(func(b *Tombstone) { b.Cause = "whim" }),
		"expired by no rule":    with(func(b *Tombstone) { b.Rule = "" }),
		"bad rule":              with(func(b *Tombstone) { b.Rule = "\xff" }),
		"times reversed":        with(func(b *Tombstone) { b.MinT, b.MaxT = 2, 1 }),
		"hides less than none":  with(func(b *Tombstone) { b.Hidden = -1 }),
		"purged already":        with(func(b *Tombstone) { b.Purged = 1 }),
		"rewritten already":     with(func(b *Tombstone) { b.Rewritten = 1 }),
		"done already":          with(func(b *Tombstone) { b.Done = 1 }),
		"no matcher":            with(func(b *Tombstone) { b.Matchers[1] = nil }),
		"no exception":          with(func(b *Tombstone) { b.Except[1] = nil }),
		"no matcher to except":  with(func(b *Tombstone) { b.Except[1][0] = nil }),
		"matcher of no type":    with(func(b *Tombstone) { b.Matchers[0] = &labels.Matcher{Type: 7, Name: "a"} }),
		"matcher of bad text":   with(func(b *Tombstone) { b.Matchers[0] = equal("a", "\xff") }),
		"added twice":           lay("t", good, good),
		"added and purged":      {Token: "t", Tombstones: []Tombstone{good}, Purged: []Purge{{Tombstone: "good"}}},
		"added and lifted":      {Token: "t", Tombstones: []Tombstone{good}, Lift: []string{"good"}},
		"lifted twice":          {Token: "t", Lift: []string{"a", "a"}},
		"nobody lifted":         {Token: "t", Lift: []string{""}},
		"nobody purged":         {Token: "t", Purged: []Purge{{Rows: 1}}},
		"less than none purged": {Token: "t", Purged: []Purge{{Tombstone: "a", Rows: -1}}},
		"less than no files":    {Token: "t", Purged: []Purge{{Tombstone: "a", Files: -1}}},
	}
	c := open(t, DefaultOptions())
	for name, e := range tests {
		t.Run(name, func(t *testing.T) {
			if _, err := c.Commit(t.Context(), e); !errors.Is(err, series.ErrInvalid) || errors.Is(err, manifest.ErrConflict) {
				t.Fatalf("got %v", err)
			}
			same(t, "version", int64(0), c.Snapshot().Version())
		})
	}
	commit(t, c, with(func(*Tombstone) {}))
}

// tombstoneModel is a model of all tombstones.
type tombstoneModel struct {
	known map[string]Tombstone
	next  int
}

// pick returns up to n ids of those that fit, in no order but the generator's.
func (b *tombstoneModel) pick(r *rand.Rand, n int, fits func(Tombstone) bool) (ids []string) {
	for id, t := range b.known {
		if fits(t) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	r.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids[:min(n, len(ids))]
}

func (b *tombstoneModel) edit(r *rand.Rand, token string) Edit {
	e := Edit{Token: token}
	for range r.IntN(3) {
		b.next++
		one := tombstone(number("t", r.IntN(1000))+number("-", b.next), "a")
		one.Tenant, one.Hidden = series.Tenant([]string{"default", "t1"}[r.IntN(2)]), r.Int64N(100)
		if r.IntN(2) == 0 {
			one.Cause, one.Rule = manifest.Expired, "rule"
		}
		e.Tombstones = append(e.Tombstones, one)
	}
	for _, id := range b.pick(r, r.IntN(3), func(Tombstone) bool { return true }) {
		e.Purged = append(e.Purged, Purge{Tombstone: id, Rows: r.Int64N(10), Files: 1})
	}
	e.Lift = b.pick(r, r.IntN(3), func(t Tombstone) bool { return t.Done == 0 })
	return e
}

// apply is what a commit at a time must do.
func (b *tombstoneModel) apply(e Edit, version int64, now time.Time, age time.Duration) {
	if len(e.Tombstones)+len(e.Purged)+len(e.Lift) == 0 {
		return
	}
	for _, p := range e.Purged {
		t := b.known[p.Tombstone]
		t.Purged, t.Rewritten = t.Purged+p.Rows, t.Rewritten+p.Files
		b.known[p.Tombstone] = t
	}
	for _, id := range e.Lift {
		t := b.known[id]
		t.Done = now.UnixMilli()
		b.known[id] = t
	}
	for _, t := range e.Tombstones {
		t.Seq = version
		b.known[t.ID] = t
	}
	for id, t := range b.known {
		past := now.UnixMilli() - t.Done
		if t.Done > 0 && (past > age.Milliseconds() || t.Cause == manifest.Expired && past > 7*series.DayMillis) {
			delete(b.known, id)
		}
	}
}

func (b *tombstoneModel) want(t *testing.T, c *Catalog) {
	t.Helper()
	var live, done []Tombstone
	for _, one := range b.known {
		if one.Done == 0 {
			live = append(live, one)
		}
		if one.Cause == manifest.Deleted {
			done = append(done, one)
		}
	}
	order := func(a, b Tombstone) int {
		return slices.Compare([]string{number("", int(a.Seq)), a.ID}, []string{number("", int(b.Seq)), b.ID})
	}
	slices.SortFunc(live, order)
	slices.SortFunc(done, order)
	slices.Reverse(done)
	for _, tenant := range []series.Tenant{"default", "t1"} {
		own := slices.DeleteFunc(slices.Clone(live), func(t Tombstone) bool { return t.Tenant != tenant })
		same(t, "live tombstones", text(own), text(c.Snapshot().Tombstones(tenant)))
	}
	got, err := c.Receipts(t.Context(), "", 1_000_000)
	if err != nil {
		t.Fatal(err)
	}
	same(t, "receipts", text(done), text(got))
}

// tombstoneHistory: any history of edits, by two catalogs that hear of each other
// now and then while others watch, is that of a model.
func tombstoneHistory(t *testing.T, open Open) {
	r := random(t)
	now := time.UnixMilli(1_700_000_000_000)
	o := clock(&now)
	o.ReceiptAge = 20 * 24 * time.Hour
	writers := []*Catalog{open(t, o), open(t, o)}
	watcher := open(t, o)
	model := tombstoneModel{known: map[string]Tombstone{}}
	for step := range 150 {
		now = now.Add(time.Duration(r.IntN(48)) * time.Hour)
		e := model.edit(r, number("", step))
		e.Add = []File{file(number("f", step), 1)}
		w := writers[r.IntN(2)]
		model.apply(e, commit(t, w, e).Version(), now, o.ReceiptAge)
		model.want(t, w)
		if r.IntN(10) == 0 {
			if err := watcher.Refresh(t.Context()); err != nil {
				t.Fatal(err)
			}
			model.want(t, watcher)
			same(t, "version", w.Snapshot().TombstonesVersion(), watcher.Snapshot().TombstonesVersion())
		}
	}
	model.want(t, open(t, o))
	wantSound(t, writers[0])
}

func boundedReceipts(t *testing.T, open Open) {
	o := DefaultOptions()
	o.MaxReceiptBytes = 8 << 10
	c := open(t, o)
	effective, other := tombstone("effective", "m"), tombstone("other", "m")
	effective.Hidden, other.Tenant = 1, "other"
	commit(t, c, lay("first", effective, other, tombstone("pending", "m")))
	commit(t, c, Edit{Token: "second", Lift: []string{"effective", "other"}})
	for _, id := range []string{"1", "2", "3", "4"} {
		request := tombstone(id, strings.Repeat("x", o.MaxReceiptBytes/2))
		request.Created = 1000
		commit(t, c, lay("add"+id, request))
		commit(t, c, Edit{Token: "lift" + id, Lift: []string{id}})
	}
	for id, want := range map[string]error{"effective": nil, "other": nil, "pending": nil, "1": ErrUnknown, "2": ErrUnknown, "3": nil, "4": nil} {
		if _, err := c.Receipt(t.Context(), id); !errors.Is(err, want) {
			t.Errorf("request %s: %v, want %v", id, err, want)
		}
	}
	third, err := c.Receipt(t.Context(), "3")
	if err != nil {
		t.Fatal(err)
	}
	lastDropped, at := third.Seq-2, third.Created
	for name, test := range map[string]struct {
		tenant   series.Tenant
		position manifest.DeletePosition
		complete bool
	}{
		"unknown position":                   {"default", manifest.DeletePosition{}, false},
		"another tenant":                     {"other", manifest.DeletePosition{}, true},
		"before the dropped request":         {"default", manifest.DeletePosition{Version: lastDropped - 1, Time: at}, false},
		"after the dropped request":          {"default", manifest.DeletePosition{Version: lastDropped, Time: at}, true},
		"taken while no request was listed":  {"default", manifest.DeletePosition{Version: lastDropped}, true},
		"from before a catalog restore":      {"default", manifest.DeletePosition{Version: 1000, Time: 1}, false},
		"written before the dropped request": {"default", manifest.DeletePosition{Time: 1, Exact: true}, false},
		"written later, without the catalog": {"default", manifest.DeletePosition{Time: at + 1, Exact: true}, true},
		"written later, with a slow clock":   {"default", manifest.DeletePosition{Version: lastDropped, Time: 1, Exact: true}, true},
	} {
		missed, err := c.DeletesAfter(t.Context(), test.tenant, test.position)
		if complete := len(missed.Incomplete) == 0; complete != test.complete || err != nil {
			t.Errorf("%s: complete is %t, want %t: %v", name, complete, test.complete, err)
		}
	}
	wantSound(t, c)
}

// Requests that a node has not applied stay listed up to a limit, until it applies them or its report expires.
func unappliedReceipts(t *testing.T, open Open) {
	now, ctx := time.UnixMilli(1_700_000_000_000), t.Context()
	o := clock(&now)
	o.MaxReceiptBytes, o.MaxUnappliedBytes = 8<<10, 128<<10
	c := open(t, o)
	requests := 0
	add := func(size int) {
		requests++
		id := number("", requests)
		commit(t, c, lay("add"+id, tombstone(id, strings.Repeat("x", size))))
		commit(t, c, Edit{Token: "lift" + id, Lift: []string{id}})
	}
	report := func(node string, version int64) {
		t.Helper()
		if err := c.ReportAppliedDeletes(ctx, node, version); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(listed int, limit error) {
		t.Helper()
		list, err := c.Receipts(ctx, "default", 100)
		if got := c.CheckUnapplied(ctx, "default"); len(list) != listed || err != nil || !errors.Is(got, limit) {
			t.Fatalf("%d requests are listed, want %d (%v); the limit is %v, want %v", len(list), listed, err, got, limit)
		}
	}
	report("away", 0)
	report("slow", 0)
	for range 4 {
		expect(requests, nil)
		add(o.MaxUnappliedBytes / 4)
	}
	now = now.Add(MaxAbsence)
	report("slow", 0)
	expect(4, series.ErrLimit)
	if err := c.CheckUnapplied(ctx, "other"); err != nil {
		t.Errorf("another tenant: %v", err)
	}
	now = now.Add(AppliedReportInterval + time.Millisecond)
	expect(4, series.ErrLimit)
	report("slow", c.Snapshot().Version())
	report("slow", 0)
	add(1)
	expect(2, nil)
	if text, err := c.BucketProperty(ctx, appliedPrefix+"away"); text != "" || err != nil {
		t.Errorf("the expired report is %q: %v", text, err)
	}
	add(o.MaxUnappliedBytes)
	expect(3, series.ErrLimit)
	if absent, err := c.AnyAbsent(ctx); !absent || err != nil {
		t.Errorf("a node without a lease is absent: %t, %v", absent, err)
	}
	for _, node := range []string{"slo", "\x00", "slow"} {
		if found, err := c.ForgetAppliedDeletes(ctx, node); found != (node == "slow") || err != nil {
			t.Errorf("node %s was found: %t, %v", node, found, err)
		}
	}
	expect(3, nil)
	report("gone", 0)
	now = now.Add(2 * MaxAbsence)
	if absent, err := c.AnyAbsent(ctx); absent || err != nil {
		t.Errorf("a node whose report has expired is absent: %t, %v", absent, err)
	}
}

func forgottenReceipts(t *testing.T, open Open) {
	now := time.UnixMilli(1_700_000_000_000)
	o := clock(&now)
	c, behind := open(t, o), open(t, o)
	commit(t, c, lay("1", tombstone("a", "a"), tombstone("b", "b")))
	if err := behind.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	commit(t, c, Edit{Token: "2", Lift: []string{"a"}})
	now = now.Add(400 * 24 * time.Hour)
	commit(t, c, lay("3", tombstone("c", "c")))
	if _, err := c.Receipt(t.Context(), "a"); err != nil {
		t.Fatalf("a receipt of 400 days: %v", err)
	}
	now = now.Add(time.Millisecond)
	commit(t, c, lay("4", tombstone("d", "d")))
	if _, err := c.Receipt(t.Context(), "a"); !errors.Is(err, ErrUnknown) {
		t.Fatalf("an older one: %v", err)
	}
	if missed, err := c.DeletesAfter(t.Context(), "default", manifest.DeletePosition{}); !missed.Incomplete["default"] || err != nil {
		t.Errorf("the dropped request was not recorded: %v", err)
	}
	flushed := map[string]time.Time{"b": now, "c": now, "d": now}
	if err := c.CheckDeletes(t.Context(), &KnownDeletes{Flushed: flushed}); !errors.Is(err, ErrUnknownDelete) {
		t.Errorf("a node that knows all requests but the dropped one: %v", err)
	}
	if err := behind.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	same(t, "what lives", text(c.Snapshot().Tombstones("default")), text(behind.Snapshot().Tombstones("default")))
	wantSound(t, behind)
}

// suiteAccess: what is noted of tenants and tokens is the same for all that have the catalog open, and damage
// is seen.
func suiteAccess(t *testing.T, open Open) {
	a, b := open(t, DefaultOptions()), open(t, DefaultOptions())
	ctx := t.Context()
	note := func(c *Catalog, name, value string) {
		t.Helper()
		if err := c.UpdateAccess(ctx, name, func(string) (string, error) { return value, nil }); err != nil {
			t.Fatal(err)
		}
	}
	want := func(c *Catalog, version int64, notes map[string]string) {
		t.Helper()
		got, err := c.Access(ctx, -1)
		if diff := gocmp.Diff(Access{Version: version, Notes: notes}, got); err != nil || diff != "" {
			t.Errorf("%v (-want +got):\n%s", err, diff)
		}
	}
	want(a, 0, map[string]string{})
	note(a, "tenant/x", "1")
	note(b, "token/y", "2")
	note(a, "tenant/x", "3")
	note(b, "tenant/x", "3") // Nothing new.
	want(b, 3, map[string]string{"tenant/x": "3", "token/y": "2"})
	note(b, "token/y", "")
	want(a, 4, map[string]string{"tenant/x": "3"})
	if same, err := a.Access(ctx, 4); err != nil || same.Notes != nil {
		t.Errorf("what is known is read again: %v, %v", same, err)
	}
	refusal := errors.New("no")
	if err := a.UpdateAccess(ctx, "tenant/x", func(old string) (string, error) { return old + "4", refusal }); !errors.Is(err, refusal) {
		t.Errorf("got %v", err)
	}
	want(b, 4, map[string]string{"tenant/x": "3"})
	if found, err := a.Check(ctx); err != nil || len(found) > 0 {
		t.Errorf("check: %v, %v", found, err)
	}
	if _, err := writePool(a).Exec(`DELETE FROM access`); err != nil {
		t.Fatal(err)
	}
	if _, err := a.Access(ctx, -1); !errors.Is(err, series.ErrCorrupt) {
		t.Errorf("a row is missing: %v", err)
	}
	if found, err := a.Check(ctx); err != nil || len(found) != 1 {
		t.Errorf("check: %v, %v", found, err)
	}
}

// suiteUsage: figures are added once a token, by whoever has counted them, and damage does not stop counting.
func suiteUsage(t *testing.T, open Open) {
	ctx := t.Context()
	a := open(t, DefaultOptions())
	day := func(tenant series.Tenant, n int64) usage.Day {
		d := usage.Day{Tenant: tenant, Day: 7}
		f := usage.Figures{usage.Samples: n}
		d.All.Add(&f, 1)
		d.AddMetric("m\x00", &f)
		return d
	}
	want := func(incomplete bool, samples ...int64) {
		t.Helper()
		list, flushed, err := a.Usage(ctx, UsageSelection{}, 7, "node")
		if err != nil || flushed != 3 || len(list) != len(samples) {
			t.Fatalf("flushed up to %d, %v, %v", flushed, list, err)
		}
		for i, n := range samples {
			if d := list[i]; d.All[usage.Samples] != n || d.Incomplete != incomplete || !incomplete && d.Metric["m\x00"][usage.Samples] != n {
				t.Errorf("got %+v, want %d samples", d, n)
			}
		}
	}
	flush := Edit{Token: "flush", Usage: []usage.Day{day("t", 5)}, WAL: &WALPosition{Node: "node", Segment: 3}}
	for range 2 {
		if _, err := a.Commit(ctx, flush); err != nil {
			t.Fatal(err)
		}
		if err := a.AddUsage(ctx, "x", "1", []usage.Day{day("t", 10), day("u", 1)}); err != nil {
			t.Fatal(err)
		}
	}
	want(false, 15, 1)
	if err := a.AddUsage(ctx, "x", "2", []usage.Day{day("t", 100)}); err != nil {
		t.Fatal(err)
	}
	if err := a.AddUsage(ctx, "y", "1", []usage.Day{day("t", 1000)}); err != nil {
		t.Fatal(err)
	}
	want(false, 1115, 1)
	if found, err := a.Check(ctx); err != nil || len(found) > 0 {
		t.Errorf("check: %v, %v", found, err)
	}
	if _, err := writePool(a).Exec(`UPDATE usage SET value = '{}'`); err != nil {
		t.Fatal(err)
	}
	if found, err := a.Check(ctx); err != nil || len(found) != 4 {
		t.Errorf("check of damaged rows: %v, %v", found, err)
	}
	if err := a.AddUsage(ctx, "x", "3", []usage.Day{day("t", 1), day("u", 2)}); err != nil {
		t.Fatal(err)
	}
	want(true, 1, 2)
	if err := a.SetUsage(ctx, RetiredUsage{}, nil, 8); err != nil {
		t.Fatal(err)
	}
	want(false)
}
