package storage

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"herringbone/internal/fsys"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// The logs of released versions that only one node has tell by their order which of two samples was
// written later. testdata has what each wrote of one series before it was killed, with several samples
// at some of its times, the greater ones first, and staleness markers.
func TestLogsOfReleasedVersions(t *testing.T) {
	const first = 1_790_000_000_000
	written := map[int64]float64{first - 5000: 0.5, first: 0, first + 1000: 7, first + 2000: -1, first + 3000: 25, first + 4000: 4, first + 9000: 4}
	logs, err := filepath.Glob("testdata/released-*.wal")
	if err != nil || len(logs) != 2 {
		t.Fatal(logs, err)
	}
	for _, log := range logs {
		text, err := os.ReadFile(log)
		if err != nil {
			t.Fatal(err)
		}
		dir, want := t.TempDir(), maps.Clone(written)
		if err := os.MkdirAll(filepath.Join(dir, "wal"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "wal", wal.Name(1)), text, 0o600); err != nil {
			t.Fatal(err)
		}
		for i := range 3 { // What is written since then counts as later, also in a log that is read again.
			in := alone(t, fsys.OS, dir)
			if got := seenInMemory(t, in); !maps.Equal(got, want) {
				t.Errorf("%s, start %d: %v, want %v", log, i, got, want)
			}
			want[first+3000] = float64(i)
			b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKeyLabel(nil, "__name__", "m"), Samples: 1}}, Samples: []series.Sample{{T: first + 3000, V: float64(i)}}}
			if _, err := in.Append(t.Context(), series.DefaultTenant, b); err != nil {
				t.Fatal(err)
			}
		}
	}
}
