package rebuild

import (
	"context"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"herringbone/storage/manifest"
	"herringbone/storage/read"
)

// tables is what files hold, by tenant and metric.
type tables map[string]manifest.Table

func (u tables) add(t manifest.Table) {
	key := string(t.Tenant) + "/" + t.Metric
	if known, ok := u[key]; ok {
		t = known.Union(&t)
	}
	u[strings.Clone(key)] = t.Shared()
}

// readTables derives the SQL tables from the files that were chosen. Discarded files may hold the names of deleted data.
func (w *rebuilder) readTables(ctx context.Context) error {
	var mu sync.Mutex // Guards the tables.
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for _, f := range w.found {
		if f.Kind == manifest.Exemplars {
			continue
		}
		g.Go(func() error {
			return w.withFile(ctx, f, func(opened *read.OpenFile) error {
				metrics, err := opened.Metrics(ctx)
				mu.Lock()
				defer mu.Unlock()
				for _, m := range metrics {
					w.tables.add(manifest.Table{Tenant: f.Tenant, Metric: m.Name, Labels: m.Labels, Histograms: m.Histograms, Starts: m.Starts})
				}
				return err
			})
		})
	}
	return g.Wait()
}
