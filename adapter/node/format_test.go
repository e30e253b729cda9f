package node

import (
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/datadir"
	"herringbone/ring"
	"herringbone/ring/member"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

func TestFormatWaitsForAllNodes(t *testing.T) {
	t.Parallel()
	c, err := catalog.OpenSQLite(t.Context(), filepath.Join(t.TempDir(), datadir.CatalogName), catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	log := slog.New(slog.DiscardHandler)
	join := func(name string, format series.StoreFormat) *ring.Ring {
		r, err := ring.Open(t.Context(), ring.Options{
			Catalog: c, Shared: true, Self: ring.Node{ID: name, Name: name, Size: 1}, About: member.About{StoreFormat: format, AllowedFormat: format},
			Registerer: prometheus.NewRegistry(), Logger: log,
		})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	n := &node{ring: join("a", series.LatestFormat), dir: &datadir.Dir{Catalog: c}, log: log}
	var connected time.Duration
	raise := func(allowed, want series.StoreFormat, waitingFor ...string) {
		t.Helper()
		if got, err := n.raiseFormat(t.Context(), allowed, connected); err != nil || c.Format() != want || !slices.Equal(got, waitingFor) {
			t.Fatalf("format %d, waiting for %v, error %v; want format %d, waiting for %v", c.Format(), got, err, want, waitingFor)
		}
	}
	raise(series.BaseFormat, series.BaseFormat)
	join("b", 0) // Release 0.4.0.
	raise(series.LatestFormat, series.BaseFormat, "b")
	join("b", series.BaseFormat)
	raise(series.LatestFormat, series.BaseFormat, "b")
	if err := n.ring.ExcludeOlder(t.Context(), series.LatestFormat); !errors.Is(err, catalog.ErrHeld) {
		t.Fatalf("excluding a running node returned %v", err)
	}
	join("b", series.LatestFormat)
	cutOff, err := c.Acquire(t.Context(), "node/c", "c", -48*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	raise(series.LatestFormat, series.BaseFormat, "c")
	connected = formatPatience
	raise(series.LatestFormat, series.LatestFormat)
	if _, err := c.Renew(t.Context(), cutOff, time.Minute); !errors.Is(err, catalog.ErrLost) {
		t.Errorf("an old node that was cut off renewed its name: %v", err)
	}
	raise(series.BaseFormat, series.LatestFormat)
}

func TestStoppedNodeHoldsTheFormatForAWhile(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		silent, connected time.Duration
		want              series.StoreFormat
	}{
		{formatPatience / 2, 2 * formatPatience, series.BaseFormat},
		{2 * formatPatience, formatPatience / 2, series.BaseFormat},
		{2 * formatPatience, 2 * formatPatience, series.LatestFormat},
	} {
		if got, _ := commonFormat([]member.Status{{Heartbeat: time.Now().Add(-tt.silent)}}, series.LatestFormat, tt.connected); got != tt.want {
			t.Errorf("%+v: got format %d", tt, got)
		}
	}
}
