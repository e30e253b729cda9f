package storage

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"

	"herringbone/storage/head"
	"herringbone/storage/series"
)

// podBatch has one sample of that age for each of count series.
func podBatch(metric string, count int, origin series.Origin, age time.Duration) *series.Batch {
	b := &series.Batch{Origin: origin}
	for i := range count {
		key := series.AppendKeyLabel(series.AppendKeyLabel(nil, "__name__", metric), "pod", fmt.Sprint(metric, i))
		b.Entries = append(b.Entries, series.Entry{Key: key, Samples: 1})
		b.Samples = append(b.Samples, series.Sample{T: time.Now().Add(-age).UnixMilli(), V: 1})
	}
	return b
}

func TestImportLargerThanSeriesMemory(t *testing.T) {
	const imported, importers = 5000, 3
	r := newRig(t, func(o *Options) { o.MemoryBytes, o.AppendWait = 4<<20, time.Minute })
	ctx, stop := context.WithCancel(t.Context())
	var flusher, imports errgroup.Group
	flusher.Go(func() error { return r.store.Run(ctx) })
	for i := range importers {
		imports.Go(func() error {
			_, err := r.store.Append(ctx, tenant, podBatch(fmt.Sprint("old", i), imported, series.OriginImport, 48*time.Hour))
			return err
		})
	}
	for i := range 10 {
		r.append(podBatch(fmt.Sprint("live", i), 100, series.OriginLive, 0))
	}
	err := imports.Wait()
	r.append(podBatch("after", 1000, series.OriginLive, 0))
	err = errors.Join(err, r.store.Flush(ctx))
	stop()
	if err := errors.Join(err, flusher.Wait()); err != nil {
		t.Fatal(err)
	}
	var rows int64
	for f := range r.catalog.Snapshot().All() {
		rows += f.Rows
	}
	if rows != importers*imported+2000 || r.store.known.Len() != 2000 {
		t.Errorf("%d samples in files, %d series in memory", rows, r.store.known.Len())
	}
}

func TestOnlyHistoryLeavesMemoryAtFlush(t *testing.T) {
	for _, replayed := range []bool{false, true} {
		r := newRig(t, nil)
		r.append(podBatch("a", 1, series.OriginLive, 0))
		r.append(podBatch("a", 100, series.OriginImport, time.Hour))
		r.append(podBatch("a", 2, series.OriginLive, 0))
		r.append(podBatch("pushed", 1, series.OriginImport, 0))
		if replayed {
			r.close()
			r.open()
		}
		for range 2 { // The second time, active series have only old samples in memory.
			if err := r.store.Flush(t.Context()); err != nil || r.store.known.Len() != 3 {
				t.Fatalf("replayed %v: %d series in memory, %v", replayed, r.store.known.Len(), err)
			}
			r.append(podBatch("a", 100, series.OriginImport, 2*time.Hour))
		}
	}
}

func TestHistoryLeavesSeriesLimitToLiveWrites(t *testing.T) {
	r := newRig(t, func(o *Options) {
		o.MayAdd = func(_ series.Tenant, _ promlabels.Labels, has head.Counts) error {
			if has.All() >= 10 {
				return series.Errorf(series.ErrLimit, "too many series")
			}
			return nil
		}
	})
	imported, live := r.append(podBatch("old", 20, series.OriginImport, time.Hour)), r.append(podBatch("live", 20, series.OriginLive, 0))
	if imported.Samples != 10 || live.Samples != 10 {
		t.Errorf("stored %d imported and %d live series", imported.Samples, live.Samples)
	}
}
