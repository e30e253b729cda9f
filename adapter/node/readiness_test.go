package node

import (
	"errors"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/fsys"
	"herringbone/ring"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// After a start with more in the log than memory holds, the node is not ready for queries until
// that is in files.
func TestNotReadyForQueriesWhileSamplesAreOnlyInTheLog(t *testing.T) {
	o := storage.DefaultOptions()
	o.Dir, o.GenerationBytes, o.GenerationBytesPerSeries, o.MaxFrozen = t.TempDir(), 1<<16, 0, 9
	objects, err := bucket.Dir(fsys.OS, filepath.Join(o.Dir, "objects"))
	if err != nil {
		t.Fatal(err)
	}
	c, err := catalog.OpenSQLite(t.Context(), filepath.Join(o.Dir, "catalog.db"), catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	open := func() *storage.Store {
		s, err := storage.Open(t.Context(), fsys.OS, objects, c, o, prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
		if err == nil {
			err = s.Replay(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := open()
	for n := range int64(8) {
		b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKeyLabel(nil, "__name__", "m"), Samples: 5000}}}
		for i := range int64(5000) {
			b.Samples = append(b.Samples, series.Sample{T: n*5000 + i})
		}
		if _, err := s.Append(t.Context(), series.DefaultTenant, b); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	o.MaxFrozen = 1
	s = open()
	defer s.Close()
	n := &node{store: s}
	if n.ring, err = ring.Open(t.Context(), ring.Options{Catalog: c}); err != nil {
		t.Fatal(err)
	}
	if err := n.canQuery(t.Context()); !errors.Is(err, series.ErrNotReady) {
		t.Errorf("before a flush: %v", err)
	}
	if err := s.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := n.canQuery(t.Context()); err != nil {
		t.Errorf("after a flush: %v", err)
	}
}
