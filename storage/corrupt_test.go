package storage

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"herringbone/storage/series"
)

func TestCorruptReadsAreLoggedAndCounted(t *testing.T) {
	for name, corrupt := range map[string]func(file []byte, tail int64) []byte{
		"pages":     func(file []byte, tail int64) []byte { clear(file[:tail]); return file },
		"index":     func(file []byte, tail int64) []byte { clear(file[tail:]); return file },
		"truncated": func(file []byte, tail int64) []byte { return file[:tail] },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil)
			r.append(floats("m", 1000, 2000, 3500))
			r.flush()
			var fileName string
			for f := range r.catalog.Snapshot().All() {
				fileName = f.Name
				path := filepath.Join(r.dir, "objects", f.Name)
				file, err := os.ReadFile(path)
				if err == nil {
					err = os.WriteFile(path, corrupt(file, f.Size-f.Tail), 0o600)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			var log bytes.Buffer
			r.close()
			r.log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}))
			r.open()
			const queries = 30
			for range queries {
				set, err := r.store.Select(t.Context(), tenant, all())
				if err == nil && set.Next() {
					err = errors.Join(set.At().Read(&series.Samples{}), set.Close())
				}
				if !errors.Is(err, series.ErrCorrupt) {
					t.Fatalf("got error %v, want a corrupt file", err)
				}
			}
			if got := testutil.ToFloat64(r.store.metrics.corruptReads); got != queries {
				t.Errorf("%v corrupt reads were counted, want %d", got, queries)
			}
			if lines := strings.Count(log.String(), fileName); lines == 0 || lines >= queries {
				t.Errorf("%d log lines name the file, want a few:\n%s", lines, &log)
			}
		})
	}
}
