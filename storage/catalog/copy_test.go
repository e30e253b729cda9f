package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

// place is where a catalog is.
type place struct {
	path, url string // One of them.
	node      string
}

func (p place) open(t *testing.T) *CopyEnd {
	t.Helper()
	var d *CopyEnd
	var err error
	if p.url != "" {
		d, err = OpenPostgresCopy(t.Context(), p.url, p.node)
	} else {
		d, err = OpenSQLiteCopy(t.Context(), p.path, p.node)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

func (p place) catalog(t *testing.T) (*Catalog, error) {
	o := DefaultOptions()
	if p.url != "" {
		return OpenPostgres(t.Context(), p.url, o, nil)
	}
	return OpenSQLite(t.Context(), p.path, o, nil)
}

func (p place) mustCatalog(t *testing.T) *Catalog {
	t.Helper()
	c, err := p.catalog(t)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// fill commits something of each kind, more files than a page has.
func fill(t *testing.T, p place) {
	t.Helper()
	c := p.mustCatalog(t)
	var files []File
	for i := range pageRows*2 + 7 {
		files = append(files, sampleFile(fmt.Sprintf("f%05d", i), int64(i%9)))
	}
	for _, e := range []Edit{
		{Token: "files", Add: files, WAL: &WALPosition{Node: p.node, Segment: 17}},
		{Token: "removed", Remove: []string{files[3].ID}},
		{Token: "hidden", Tombstones: []Tombstone{sampleTombstone("x"), sampleTombstone("y")}},
	} {
		if _, err := c.Commit(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
}

// TestPlaces: nodes of a cluster that are stopped have their places in the copy.
func TestPlaces(t *testing.T) {
	dir := t.TempDir()
	from, to := place{path: filepath.Join(dir, "a.db"), node: "a"}, place{path: filepath.Join(dir, "b.db"), node: "a"}
	fill(t, from)
	c := from.mustCatalog(t)
	for _, node := range []string{"x", "x", "x"} { // Each time with a higher number.
		l, err := c.TakeSlot(t.Context(), "replica/1", node)
		if err == nil {
			err = c.DescribeSlot(t.Context(), l, "about x")
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	mustCopy(t, from, to)
	want, err := c.Slots(t.Context())
	if err != nil || len(want) != 1 || want[0].Fence != 3 {
		t.Fatalf("%v, %v", want, err)
	}
	if got, err := to.mustCatalog(t).Slots(t.Context()); err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v; want %v", got, err, want)
	}
}

// files returns what a catalog lists, and fails the test if anything in it is damaged.
func files(t *testing.T, p place) []File {
	t.Helper()
	c := p.mustCatalog(t)
	if found, err := c.Check(t.Context()); err != nil || len(found) > 0 {
		t.Errorf("check: %v, %v", found, err)
	}
	if segment, err := c.WALPosition(t.Context(), p.node); err != nil || segment != 17 {
		t.Errorf("log position of %s: %d, %v", p.node, segment, err)
	}
	var all []File
	for f := range c.Snapshot().All() {
		all = append(all, *f)
	}
	slices.SortFunc(all, func(a, b File) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

func mustCopy(t *testing.T, from, to place) (done bool) {
	t.Helper()
	var p CopyProgress
	n, done, err := Copy(t.Context(), from.open(t), to.open(t), &p)
	if err != nil {
		t.Fatal(err)
	}
	if is, total := p.Of(); n < pageRows || total != 3*n || !done && is != total {
		t.Errorf("%d rows, progress %d of %d", n, is, total)
	}
	return done
}

// TestThereAndBack: a catalog is the same in the other database, and back again.
func TestThereAndBack(t *testing.T) {
	dir := t.TempDir()
	first := place{path: filepath.Join(dir, "catalog.db"), node: "local"}
	server := place{url: storagetest.Database(t), node: "a-1234"}
	back := place{path: filepath.Join(dir, "back.db"), node: "local"}
	fill(t, first)
	want := files(t, first)
	for _, step := range [][2]place{{first, server}, {server, back}} {
		if mustCopy(t, step[0], step[1]) {
			t.Error("nothing was to be done in an empty database")
		}
		if diff := gocmp.Diff(want, files(t, step[1])); diff != "" {
			t.Fatalf("(-want +got):\n%s", diff)
		}
		if !mustCopy(t, step[0], step[1]) {
			t.Error("it was copied again")
		}
	}
}

// TestGoesOn: no node starts on a catalog that was copied in part. Copy goes on with it,
// also if the source has changed since.
func TestGoesOn(t *testing.T) {
	dir := t.TempDir()
	from, to := place{path: filepath.Join(dir, "a.db"), node: "a"}, place{path: filepath.Join(dir, "b.db"), node: "b"}
	fill(t, from)
	source, target := from.open(t), to.open(t)
	is, err := source.contents(t.Context(), func(int) {})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := target.begin(t.Context(), is); err != nil {
		t.Fatal(err)
	}
	cut := errors.New("cut off")
	_, err = source.pages(t.Context(), copiedTables[0], func(columns []string, page [][]any) error {
		return errors.Join(target.db.Write(t.Context(), db.Direct, func(tx *transaction) error {
			return journal.WriteRows(t.Context(), tx, db.RowsOf(copiedTables[0].Name, columns, page))
		}), cut)
	})
	if !errors.Is(err, cut) {
		t.Fatal(err)
	}
	if _, err := to.catalog(t); !errors.Is(err, series.ErrCorrupt) {
		t.Errorf("opened as a catalog: %v", err)
	}
	if _, err := from.mustCatalog(t).Commit(t.Context(), Edit{Token: "later", Remove: []string{"f00001"}}); err != nil {
		t.Fatal(err)
	}
	mustCopy(t, from, to)
	if diff := gocmp.Diff(files(t, from), files(t, to)); diff != "" {
		t.Errorf("(-from +to):\n%s", diff)
	}
}

// TestSameDatabase: two addresses of one database are no place to move to.
func TestSameDatabase(t *testing.T) {
	url := storagetest.Database(t)
	from := place{url: url, node: "a"}
	from.mustCatalog(t)
	to := place{url: strings.Replace(url, "127.0.0.1", "localhost", 1), node: "b"}
	if to.url == from.url {
		t.Fatalf("no other name for %s", url)
	}
	if _, _, err := Copy(t.Context(), from.open(t), to.open(t), new(CopyProgress)); !errors.Is(err, ErrSame) {
		t.Errorf("from a database to itself: %v", err)
	}
}

// TestRefusals: another catalog is not written to, and one that a node uses is not touched.
func TestRefusals(t *testing.T) {
	dir := t.TempDir()
	a, b := place{path: filepath.Join(dir, "a.db"), node: "a"}, place{path: filepath.Join(dir, "b.db"), node: "b"}
	fill(t, a)
	other := b.mustCatalog(t)
	if _, err := other.Commit(t.Context(), Edit{Token: "x", Add: []File{sampleFile("other", 1)}}); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Copy(t.Context(), a.open(t), b.open(t), &CopyProgress{}); !errors.Is(err, ErrOccupied) {
		t.Errorf("into another catalog: %v", err)
	}
	if _, err := other.Acquire(t.Context(), "node/b", "b", 1<<40); err != nil {
		t.Fatal(err)
	}
	for _, pair := range [][2]place{{a, b}, {b, a}} {
		if _, _, err := Copy(t.Context(), pair[0].open(t), pair[1].open(t), &CopyProgress{}); !errors.Is(err, ErrRunning) {
			t.Errorf("while a node runs: %v", err)
		}
	}
}
