package backup_test

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/packagetest"
	"herringbone/internal/tier"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
)

// A store keeps its size by replacing its only file every hour. However short keep is, its backup grows for a day, because a running
// backup or restore may need any object that is younger. Then it stops growing.
func TestContinuousBackupLevelsOff(t *testing.T) {
	if !packagetest.InChild(t, nil) { // Pooled zstd encoders have channels, which must not leave a synctest bubble.
		return
	}
	const levelAfter, window = 25, 3 // Hours. The window includes a whole cycle of expiry.
	every, hours := tier.Size(time.Hour, 30*time.Minute, time.Minute), tier.Size(31, 52, 52)
	synctest.Test(t, func(t *testing.T) {
		o := catalog.DefaultOptions()
		o.TokenAge = time.Hour // Otherwise the catalog itself, and so each copy of it, grows for 30 days.
		n, l := openWith(t, t.TempDir(), o), newLocation(t)
		replaceFile := func() {
			if f := onlyFile(n); f != nil {
				_, err := n.catalog.Commit(t.Context(), manifest.Edit{Token: f.ID, Remove: []string{f.ID}})
				must(t, err)
				must(t, n.catalog.Purge(t.Context(), []string{f.ID}))
			}
			n.flush()
		}
		for range tier.Size(0, 32, 32) { // This fills the catalog's list of recent flushes.
			n.write("a", time.Now().UnixMilli(), 1)
			replaceFile()
			time.Sleep(time.Hour)
		}
		dir, name := n.Log()
		c := backup.NewContinuous(backup.Options{
			Catalog: n.catalog, Files: n.bucket, Node: name, Directory: n.dir, WALDir: dir, WALName: name,
			Open:  func(context.Context) (bucket.Bucket, func() error, error) { return l.Bucket, nil, nil },
			Leads: func() bool { return true }, Resign: func() { t.Error("a backup failed") },
			Every: every, Keep: time.Hour, Metrics: backup.NewMetrics(prometheus.NewRegistry()), Log: slog.New(slog.DiscardHandler),
		})
		var running sync.WaitGroup
		defer running.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		running.Go(func() { c.Run(ctx) })
		synctest.Wait()

		objects, bytes := make([]int64, hours), make([]int64, hours)
		for hour := range hours {
			replaceFile()
			for range time.Hour / every {
				n.write("a", time.Now().UnixMilli(), 1)
				time.Sleep(every)
				synctest.Wait()
			}
			must(t, l.List(ctx, "", func(o bucket.Info) error {
				objects[hour]++
				bytes[hour] += o.Size
				return nil
			}))
		}
		for unit, sizes := range map[string][]int64{"objects": objects, "bytes": bytes} {
			t.Logf("%s after each hour: %v", unit, sizes)
			level, last := slices.Max(sizes[levelAfter:levelAfter+window]), slices.Max(sizes[hours-window:])
			if last > level*105/100 {
				t.Errorf("the backup grew from %d to %d %s after the first day", level, last, unit)
			}
		}
		l.wantRestored(newest, n.everything())
	})
}
