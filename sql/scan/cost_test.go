package scan

import (
	"os"
	"path/filepath"
	"testing"
)

// These tests count what a statement's worker gets.

func TestNamedMetricsCopyOnlyTheirUnflushedRows(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for _, metric := range []string{"a", "b", "c"} {
		r.write(11_000, "__name__", metric)
	}
	for _, c := range []struct {
		names []string
		rows  int64
		files int
	}{
		{[]string{"a", "b"}, 22_000, 2},
		{[]string{"a", "b"}, 22_000, 2}, // The files exist now.
		{[]string{"", "b", "c", "missing"}, 22_000, 2},
		{[]string{"a", "missing"}, 11_000, 0},
	} {
		st, session := r.begin(Env{})
		_, err := show(st, r.ref("samples", in("__name__", c.names...)), nil)
		r.must(err)
		if rows, files := st.Report().UnflushedRows, len(session.files()); rows != c.rows || files != c.files {
			t.Errorf("%q: got %d rows in %d files, want %d in %d", c.names, rows, files, c.rows, c.files)
		}
	}
	if written, err := os.ReadDir(filepath.Join(r.opts.Dir, "unflushed")); len(written) != 3 {
		t.Errorf("the statements wrote %d files, want one for each metric: %v", len(written), err)
	}
}
