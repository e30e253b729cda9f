package catalog

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"herringbone/storage/catalog/db"
	"herringbone/storage/manifest"
	"herringbone/storage/storagetest"
)

// TestCopyReusesAWALName: a catalog that was restored or rebuilt under another node name still knows the
// position and the flushes of the old name. A migration back to that name must not apply them to the new WAL.
func TestCopyReusesAWALName(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	flush := func(c *Catalog, node string, segment uint64) {
		t.Helper()
		_, err := c.Commit(t.Context(), Edit{Token: fmt.Sprintf("flush/%s/%d", node, segment), WAL: &WALPosition{Node: node, Segment: segment}})
		check(err)
	}
	for _, flushed := range []uint64{0, 1} {
		source, target := filepath.Join(t.TempDir(), "a.db"), filepath.Join(t.TempDir(), "b.db")
		c, err := OpenSQLite(t.Context(), source, DefaultOptions(), nil)
		check(err)
		for segment := range uint64(3) {
			flush(c, "old", segment+1)
		}
		if flushed > 0 {
			flush(c, "new", flushed)
		}
		check(c.Close())
		for _, wantDone := range []bool{false, true} {
			from, err := OpenSQLiteCopy(t.Context(), source, "new")
			check(err)
			to, err := OpenSQLiteCopy(t.Context(), target, "old")
			check(err)
			_, done, err := Copy(t.Context(), from, to, &CopyProgress{})
			if check(errors.Join(err, from.Close(), to.Close())); done != wantDone {
				t.Errorf("done is %v, want %v", done, wantDone)
			}
		}
		c, err = OpenSQLite(t.Context(), target, DefaultOptions(), nil)
		check(err)
		for want := flushed; want < 3; want++ {
			if got, err := c.WALPosition(t.Context(), "old"); err != nil || got != want {
				t.Errorf("position %d, want %d; error %v", got, want, err)
			}
			flush(c, "old", want+1)
		}
		check(c.Close())
	}
}

// A migration takes the position from a WAL's name but leaves its tokens. They must not swallow the flushes of a later WAL of that name.
func TestFlushWithTheTokenOfAnEarlierWAL(t *testing.T) {
	for name, database := range map[string]func(testing.TB) string{"SQLite": sqlitePath, "PostgreSQL": storagetest.Database} {
		t.Run(name, func(t *testing.T) {
			r, c := newLogRig(t, database(t))
			flush := func(file string, segment, position uint64) {
				t.Helper()
				r.clock.Add(1)
				commitAll(t, c, r.upload(Edit{
					Token: fmt.Sprint("flush/node/", segment), Add: []File{sampleFile(file, 1)},
					WAL: &WALPosition{Node: "node", Segment: position}, Flush: &manifest.Flush{Segment: segment},
				}))
			}
			flush("a", 1, 1)
			flush("b", 2, 2)
			r.must(c.journal.Write(t.Context(), db.LogFirst, func(tx *transaction) error { return rename(t.Context(), tx, "node", "shared") }))
			flush("c", 1, 1)
			flush("d", 2, 2)
			wantFiles(t, c, 4)

			flush("repeated", 2, 2)
			flush("repeated-later", 2, 5)
			wantFiles(t, c, 4)

			recovered, err := r.open(database(t), r.options())
			r.must(err)
			if got, want := r.durable(recovered), r.durable(c); !slices.Equal(got, want) {
				t.Errorf("the log gives\n%q, want\n%q", got, want)
			}
		})
	}
}
