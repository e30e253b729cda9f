package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"herringbone/storage/catalog/db"
)

func TestFormatListsEveryKind(t *testing.T) {
	text, err := os.ReadFile("FORMAT.md")
	if err != nil {
		t.Fatal(err)
	}
	firstColumns := regexp.MustCompile("(?m)^\\| `[^|]*\\|[^|]*\\|[^|]*\\|")
	for table, kinds := range kindsByTable {
		_, section, _ := strings.Cut(string(text), "\n## "+table+"\n")
		section, _, _ = strings.Cut(section, "\n#")
		var want []string
		for _, k := range kinds {
			want = append(want, fmt.Sprintf("| `%s` | %s | %s |", k.name, k.value, k.durability))
		}
		if diff := cmp.Diff(want, firstColumns.FindAllString(section, -1)); diff != "" {
			t.Errorf("table %s (-declared +FORMAT.md):\n%s", table, diff)
		}
	}
}

func TestKindsDoNotOverlap(t *testing.T) {
	for _, kinds := range kindsByTable {
		for i, k := range kinds {
			for _, other := range slices.Delete(slices.Clone(kinds), i, i+1) {
				if other.matches(k.name) {
					t.Errorf("%s is also of the kind %s", k.name, other.name)
				}
			}
		}
	}
}

func TestRowsNeedTheirDeclaredDurability(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	ctx := t.Context()
	slot, err := c.TakeSlot(ctx, "replica/0", "a")
	r.must(err)
	before := r.durable(c)
	set := func(name string) error {
		return errorOf(c.UpdateBucketProperty(ctx, name, func(string) string { return "1" }))
	}
	unlogged := func(statement string) error {
		return c.journal.Write(ctx, db.NotLogged, func(tx *transaction) error { return errorOf(tx.Exec(ctx, statement)) })
	}
	for name, err := range map[string]error{
		"undeclared property":               set("other"),
		"declared name used as a prefix":    set("epoch/1"),
		"property of commits":               set(retentionStateProperty),
		"undeclared lease":                  errorOf(c.Acquire(ctx, "other", "a", time.Hour)),
		"undeclared report":                 c.Report(ctx, "other", "a", "", time.Hour),
		"slot acquired as a lease":          errorOf(c.Acquire(ctx, "replica/1", "a", time.Hour)),
		"slot renewed as a lease":           errorOf(c.Renew(ctx, *slot.lease(), time.Hour)),
		"slot deleted without the log":      unlogged(`DELETE FROM leases`),
		"property inserted without the log": unlogged(`INSERT INTO bucket (name, value) VALUES ('epoch', '1')`),
	} {
		if !errors.Is(err, db.ErrRejected) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if diff := cmp.Diff(before, r.durable(c)); diff != "" {
		t.Errorf("rows changed (-before +after):\n%s", diff)
	}
}

// TestUndeclaredRowsAreCarried writes properties as a later release would, before a checkpoint and in a log entry.
func TestUndeclaredRowsAreCarried(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	ctx := t.Context()
	c.journal.ForTests().Database().RowDurability = func(string, string, bool) db.Durability { return db.NotLogged }
	names := []string{"future/in-checkpoint", "future/in-entry"}
	for _, name := range names {
		r.must(r.checkpoint(c))
		r.must(errorOf(c.UpdateBucketProperty(ctx, name, func(string) string { return name })))
	}

	r.database = sqlitePath(t)
	recovered, err := r.open(r.database, r.options())
	r.must(err)
	var dump bytes.Buffer
	r.must(errorOf(recovered.Export(ctx, func() (io.Writer, error) { dump.Reset(); return &dump, nil })))
	imported, copied := place{path: sqlitePath(t), node: "a"}, place{path: sqlitePath(t), node: "a"}
	r.must(errorOf(Import(ctx, &dump, imported.path)))
	_, _, err = Copy(ctx, imported.open(t), copied.open(t), new(CopyProgress))
	r.must(err)

	last := copied.mustCatalog(t)
	for _, name := range names {
		if got, err := last.BucketProperty(ctx, name); got != name || err != nil {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
	r.must(last.DeleteBucketProperties(ctx, "future/"))
}
