package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/fsys"
	"herringbone/internal/seed"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/series"
)

// open returns a store that is ready, and its log.
func open(t *testing.T, change func(*Options)) (*Store, *strings.Builder) {
	t.Helper()
	dir := t.TempDir()
	o := DefaultOptions()
	o.Dir = dir
	change(&o)
	b, err := bucket.Dir(fsys.OS, filepath.Join(dir, "objects"))
	if err != nil {
		t.Fatal(err)
	}
	c, err := catalog.OpenSQLite(context.Background(), catalogtest.In(t, dir), catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	in, err := Open(t.Context(), fsys.OS, b, c, o, prometheus.NewRegistry(), slog.New(slog.NewTextHandler(&text, nil)))
	if err != nil {
		t.Fatal(err)
	}
	if err := in.Replay(context.Background()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := in.Close(); err != nil {
			t.Error(err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return in, &text
}

// samples is a batch of one sample for each of n series.
func samples(n int) *series.Batch {
	b := &series.Batch{}
	for i := range n {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKeyLabel([]byte(nil), "__name__", fmt.Sprintf("m%d", i)), Samples: 1})
		b.Samples = append(b.Samples, series.Sample{T: 1000, V: 1})
	}
	return b
}

// write appends one sample to each of n series.
func write(t *testing.T, in *Store, n int) {
	t.Helper()
	if _, err := in.Append(context.Background(), series.DefaultTenant, samples(n)); err != nil {
		t.Fatal(err)
	}
}

// A generation's limit grows with the series, within what the budget leaves.
func TestGenerationLimit(t *testing.T) {
	const known = 5_000
	for name, tt := range map[string]struct {
		options Options
		want    func(in *Store) int64
	}{
		"fixed":        {Options{GenerationBytes: 50 << 20}, func(*Store) int64 { return 50 << 20 }},
		"by series":    {Options{GenerationBytes: 50 << 20, GenerationBytesPerSeries: 100}, func(*Store) int64 { return 50<<20 + 100*known }},
		"the budget":   {Options{GenerationBytes: 50 << 20, MemoryBytes: 80 << 20}, func(in *Store) int64 { return (80<<20 - in.known.Bytes()) / 2 }},
		"at the least": {Options{GenerationBytes: 50 << 20, MemoryBytes: 5 << 20}, func(*Store) int64 { return minGeneration }},
		"a small one":  {Options{GenerationBytes: 2 << 20, MemoryBytes: 4 << 20}, func(*Store) int64 { return 2 << 20 }},
	} {
		t.Run(name, func(t *testing.T) {
			in, _ := open(t, func(o *Options) {
				o.GenerationBytes, o.GenerationBytesPerSeries, o.MemoryBytes = tt.options.GenerationBytes, tt.options.GenerationBytesPerSeries, tt.options.MemoryBytes
				o.MaxFrozen = 1
			})
			write(t, in, known)
			if got, want := in.generationLimit(), tt.want(in); got != want {
				t.Errorf("limit %d, want %d", got, want)
			}
		})
	}
}

// A budget that is too small for the series is said once, and once when it is over.
func TestPressureIsSaid(t *testing.T) {
	in, log := open(t, func(o *Options) { o.GenerationBytes, o.GenerationBytesPerSeries = 1<<20, 0 })
	write(t, in, 1000)
	in.maintain(t.Context())
	if in.pressure() >= 1 || strings.Contains(log.String(), "too small") {
		t.Errorf("pressure %v with 1000 series; log: %s", in.pressure(), log)
	}
	write(t, in, 5000)
	in.maintain(t.Context())
	in.maintain(t.Context())
	if in.pressure() <= 1 || strings.Count(log.String(), "too many active series for storage.memory") != 1 {
		t.Errorf("pressure %v with 5000 series; log: %s", in.pressure(), log)
	}
	in.tuned().GenerationBytes = 10 << 20
	in.maintain(t.Context())
	in.maintain(t.Context())
	if strings.Count(log.String(), "memory pressure resolved") != 1 {
		t.Errorf("log: %s", log)
	}
}

func TestPressureNamesTheWALLimit(t *testing.T) {
	in, log := open(t, func(o *Options) { o.GenerationBytes, o.MaxLogBytes = 100<<20, 4<<20 })
	write(t, in, 5000)
	in.maintain(t.Context())
	if !strings.Contains(log.String(), "too many active series for storage.max_log") {
		t.Errorf("log: %s", log)
	}
}

// Samples take about as much memory newest first or in no order as in the order of their times, within a
// request and from one to the next.
func TestMemoryOfAnyOrder(t *testing.T) {
	rng := seed.Rand(t)
	const count, day = 320, 86_400_000
	var sorted, reversed, shuffled []series.Sample
	for i := range int64(count) {
		sorted = append(sorted, series.Sample{T: i * day, V: float64(i)})
	}
	reversed, shuffled = slices.Clone(sorted), slices.Clone(sorted)
	slices.Reverse(reversed)
	rng.Shuffle(count, func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
	taken := func(order []series.Sample, requests int) int64 {
		in, _ := open(t, func(*Options) {})
		for part := range slices.Chunk(order, count/requests) {
			b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKeyLabel(nil, "__name__", "m"), Samples: int32(len(part))}}, Samples: part}
			if _, err := in.Append(context.Background(), series.DefaultTenant, b); err != nil {
				t.Fatal(err)
			}
		}
		return in.MemoryBytes()
	}
	want := taken(sorted, 1)
	for name, got := range map[string]int64{"newest first": taken(reversed, 1), "shuffled": taken(shuffled, 1), "newest request first": taken(reversed, count)} {
		if got > want*3/2 { // Unsorted chunks are shorter.
			t.Errorf("%s: %d bytes, and %d in order", name, got, want)
		}
	}
}

// When memory is full of series, new ones are refused and the others are written, those of the
// same request as well, until there is more of it.
func TestNewSeriesAreRefused(t *testing.T) {
	in, _ := open(t, func(o *Options) { o.GenerationBytes, o.MemoryBytes = 1<<20, 4<<20 })
	n := 0
	for ; n < 100_000; n += 1000 {
		if _, err := in.Append(context.Background(), series.DefaultTenant, samples(n)); errors.Is(err, series.ErrOverload) {
			if !strings.Contains(err.Error(), "storage.memory") {
				t.Errorf("the limit is not named: %v", err)
			}
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if err := in.Flush(context.Background()); err != nil {
			t.Fatal(err)
		}
	}
	known := int(in.known.Len())
	if used := in.known.Bytes() + in.MemoryBytes(); used > 4<<20 || known < 2000 {
		t.Errorf("%d series, %d bytes", known, used)
	}
	b := samples(known + 10)
	for i := range b.Samples {
		b.Samples[i].T = 2000
	}
	result, err := in.Append(context.Background(), series.DefaultTenant, b)
	if !errors.Is(err, series.ErrOverload) || !strings.Contains(err.Error(), "no memory for new series") {
		t.Errorf("with ten new ones: %v", err)
	}
	if result.Samples != known || len(result.FailedKeys) != 10 {
		t.Errorf("the result has %d stored samples and %d failed series, want %d and 10", result.Samples, len(result.FailedKeys), known)
	}
	view, err := in.View()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	written := 0
	for _, s := range view.Generations[len(view.Generations)-1].Tenant(series.DefaultTenant).All() {
		if s.Holds(2000, 2000) {
			written++
		}
	}
	if written != known {
		t.Errorf("%d of %d known series were written", written, known)
	}
	if err := in.Flush(context.Background()); err != nil {
		t.Fatal(err)
	}
	o := *in.tuned()
	o.MemoryBytes *= 2
	if err := in.Tune(o); err != nil {
		t.Fatal(err)
	}
	write(t, in, known+10)
}

// A write that waits for memory gets it when limits are raised, though nothing can be flushed.
func TestRaisedLimitsWakeWriters(t *testing.T) {
	in, _ := open(t, func(o *Options) {
		o.GenerationBytes, o.GenerationBytesPerSeries, o.AppendWait = 1<<16, 0, time.Minute
	})
	for in.writable() {
		write(t, in, 100)
	}
	select {
	case <-in.woken:
	default:
	}
	done := make(chan error, 1)
	go func() {
		_, err := in.Append(context.Background(), series.DefaultTenant, samples(1))
		done <- err
	}()
	<-in.woken // It has found memory full.
	o := *in.tuned()
	o.GenerationBytes = 1 << 20
	if err := in.Tune(o); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func (in *Store) writable() bool {
	in.mu.RLock()
	defer in.mu.RUnlock()
	return in.writableLocked()
}

// A request with very many samples is written in parts: generations end in between, and none is far
// above its limit.
func TestOneLargeRequest(t *testing.T) {
	const count, perSeries = 2*maxAppendSamples + 10, 1000
	in, _ := open(t, func(o *Options) { o.GenerationBytes, o.GenerationBytesPerSeries, o.MaxFrozen = 1<<16, 0, 3 })
	b := &series.Batch{}
	for i := range count {
		if i%perSeries == 0 {
			b.Entries = append(b.Entries, series.Entry{Key: series.AppendKeyLabel(nil, "__name__", fmt.Sprint("m", i))})
		}
		b.Entries[len(b.Entries)-1].Samples++
		b.Samples = append(b.Samples, series.Sample{T: int64(i) * 1000, V: 1})
	}
	written, err := in.Append(context.Background(), series.DefaultTenant, b)
	if err != nil || written.Samples != count {
		t.Errorf("%d of %d samples are written: %v", written.Samples, count, err)
	}
	if len(in.frozen) != 2 {
		t.Errorf("%d generations ended, want 2", len(in.frozen))
	}
}
