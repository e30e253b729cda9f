package node

import (
	"context"
	"errors"
	"log/slog"
	"math"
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

// unknownPosition is a catalog that cannot tell which WAL segments have been flushed.
type unknownPosition struct{ storage.Catalog }

func (unknownPosition) WALPosition(context.Context, string) (uint64, error) {
	return 0, catalog.ErrUnavailable
}

// After a start with more in the WAL than memory holds, the node is ready for queries if it knows the times of those samples.
func TestReadinessWhileSamplesAreOnlyInTheWAL(t *testing.T) {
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
	open := func(c storage.Catalog) *storage.Store {
		s, err := storage.Open(t.Context(), fsys.OS, objects, c, o, prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
		if err == nil {
			err = s.Replay(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := open(c)
	for n := range int64(8) {
		b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKeyLabel(nil, "__name__", "m"), Samples: 5000}}}
		for i := range int64(5000) {
			b.Samples = append(b.Samples, series.Sample{T: n*5000 + i, V: math.Sin(float64(i))})
		}
		if _, err := s.Append(t.Context(), series.DefaultTenant, b); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	o.MaxFrozen = 1
	s = open(unknownPosition{c})
	n := &node{store: s}
	if n.ring, err = ring.Open(t.Context(), ring.Options{Catalog: c}); err != nil {
		t.Fatal(err)
	}
	if err := n.canQuery(t.Context()); !errors.Is(err, series.ErrNotReady) {
		t.Errorf("without the catalog: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = open(c)
	defer s.Close()
	n.store = s
	if _, err := s.View(); err == nil {
		t.Fatal("all samples fit in memory")
	}
	if err := n.canQuery(t.Context()); err != nil {
		t.Errorf("with the catalog: %v", err)
	}
}
