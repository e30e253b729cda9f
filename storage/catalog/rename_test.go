package catalog

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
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
