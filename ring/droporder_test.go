package ring

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/compactor"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/remote/pipeline"
	"herringbone/storage"
	"herringbone/storage/aggregate"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// These tests run the protocol of compactor/droporder.go with the job on one node, and the writes and deletes on another.

const (
	dropMinute = int64(60_000)
	dropHour   = 60 * dropMinute
)

// dropRig has one day of one series at a time, with a sample every minute except for a gap from 10:10 to 10:50.
type dropRig struct {
	*cluster
	writer    *node
	pipeline  *pipeline.Pipeline
	compactor *compactor.Compactor
	options   compactor.Options

	metric   string
	name     string
	midnight int64
	base     []series.Sample

	pauses   map[string]func() // Each is called once, when its step is reached.
	requests int               // By the pipeline, to the catalog or the bucket.
	outage   error
}

// The steps at which a dropRig can pause.
const (
	beforeAnnouncing = "before the announcement"
	beforeLooking    = "before the look for unflushed samples"
	afterLooking     = "after the look for unflushed samples"
	beforeCommit     = "before the commit"
	afterCommit      = "after the commit"
	beforeAppend     = "before a write's append"
)

func (r *dropRig) reach(step string) {
	if pause := r.pauses[step]; pause != nil {
		delete(r.pauses, step)
		pause()
	}
}

// pausedCatalog is the catalog of a dropRig's compactor.
type pausedCatalog struct {
	*catalog.Catalog
	rig       *dropRig
	announced atomic.Bool // A pause of writes renews its announcement while the job runs.
}

func (c *pausedCatalog) AnnounceDrop(ctx context.Context, d manifest.Drop) error {
	c.rig.reach(beforeAnnouncing)
	c.announced.Store(true)
	return c.Catalog.AnnounceDrop(ctx, d)
}

func (c *pausedCatalog) Commit(ctx context.Context, e manifest.Edit) (*manifest.Snapshot, error) {
	if !e.DropsSamples() {
		return c.Catalog.Commit(ctx, e)
	}
	c.rig.reach(beforeCommit)
	defer c.rig.reach(afterCommit)
	return c.Catalog.Commit(ctx, e)
}

// Append implements the pipeline's store.
func (r *dropRig) Append(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	r.reach(beforeAppend)
	return r.writer.router.Append(ctx, t, b)
}

func newDropRig(c *cluster) *dropRig {
	r := &dropRig{cluster: c, writer: c.nodes[len(c.nodes)-1], metric: "m", pauses: map[string]func(){}}
	r.midnight = (series.Day(time.Now().UnixMilli()) - 60) * series.DayMillis
	worker := c.nodes[0]
	paused := &pausedCatalog{Catalog: worker.catalog, rig: r}
	o := compactor.DefaultOptions()
	o.Catalog, o.Bucket, o.Node, o.Log = paused, c.objects, "compactor", slog.New(slog.DiscardHandler)
	o.RetentionDelay, o.Levels.Settle, o.Levels.LateAge, o.Levels.Level0Age, o.DutyUnderLoad = 0, 0, 0, 0, 1
	o.Rules = []plan.Rule{{Tenant: series.DefaultTenant, Resolution: dropHour, After: series.DayMillis}}
	o.HasUnflushed = func(ctx context.Context, t series.Tenant, partition string, minT, maxT int64) (bool, error) {
		if paused.announced.Swap(false) {
			r.reach(beforeLooking)
			defer r.reach(afterLooking)
		}
		return worker.store.HasUnflushed(ctx, t, partition, minT, maxT)
	}
	r.options = o
	var err error
	r.compactor, err = compactor.New(o)
	c.must(err)
	c.must(r.compactor.RunOnce(c.t.Context(), compactor.OnceOptions{Expire: true})) // It accepts the rule.

	o.Catalog = r.writer.catalog
	admission := retention.NewAdmission(o.RetentionOptions())
	admission.SetRules(o.Rules)
	cancelDrops := func(ctx context.Context, t series.Tenant, minT, maxT int64) (*manifest.Snapshot, error) {
		r.requests++
		if r.outage != nil {
			return nil, r.outage
		}
		return r.writer.catalog.CancelDrops(ctx, t, minT, maxT)
	}
	r.pipeline = pipeline.New(pipeline.Options{
		Store: r, Downsampled: &pipeline.Downsampled{Horizon: admission.DropHorizon, CancelDrops: cancelDrops, EachDropped: r.writer.store.EachDropped},
	})
	return r
}

// nextDay writes and flushes a new series in another month. Its values are not round, so that sums depend on their order.
func (r *dropRig) nextDay(name string) {
	r.name, r.midnight, r.base = name, r.midnight-40*series.DayMillis, nil
	for i := range int64(24 * 60) {
		if t := i * dropMinute; t <= 10*dropHour+10*dropMinute || t >= 10*dropHour+50*dropMinute {
			r.base = append(r.base, series.Sample{T: r.midnight + t, V: 0.1 * float64(i%7)})
		}
	}
	r.wantStored(r.base...)
	r.flushAll()
}

func (r *dropRig) flushAll() { r.must(r.writer.store.FlushAll(r.t.Context())) }

func (r *dropRig) compact() { r.must(r.compactor.Settle(r.t.Context())) }

// dropAll completes the drop, and checks how many samples are left.
func (r *dropRig) dropAll(want int) {
	r.t.Helper()
	r.flushAll()
	r.compact()
	if raw, aggregated := r.count(); raw != 0 || aggregated != want {
		r.t.Errorf("%s: %d raw and %d downsampled samples are left, want 0 and %d", r.name, raw, aggregated, want)
	}
}

func (r *dropRig) inGap() series.Sample {
	return series.Sample{T: r.midnight + 10*dropHour + 30*dropMinute, V: 100}
}

func (r *dropRig) selector() []*labels.Matcher {
	return []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", r.name)}
}

// send returns how many samples were acknowledged, and how many were rejected as downsampled.
func (r *dropRig) send(samples ...series.Sample) (acknowledged, rejected int, err error) {
	key := series.AppendKeyLabel(series.AppendKeyLabel(nil, "series", r.name), labels.MetricName, r.metric) // Not in the stored order.
	batch := &series.Batch{Entries: []series.Entry{{Key: key, Samples: int32(len(samples))}}, Samples: samples}
	w, err := r.pipeline.Append(r.t.Context(), series.DefaultTenant, batch)
	for _, one := range w.Rejected {
		if one.Reason == series.ReasonDownsampled {
			rejected += one.Count
		}
	}
	return w.Acknowledged().Samples, rejected, err
}

func (r *dropRig) wantRejected(n int, samples ...series.Sample) {
	r.t.Helper()
	if acknowledged, rejected, err := r.send(samples...); err != nil || rejected != n || acknowledged != len(samples)-n {
		r.t.Errorf("%s: %d of %d samples were acknowledged and %d rejected, want %d rejected; error %v", r.name, acknowledged, len(samples), rejected, n, err)
	}
}

func (r *dropRig) wantStored(samples ...series.Sample) {
	r.t.Helper()
	r.wantRejected(0, samples...)
}

func (r *dropRig) delete(from, to int64) error {
	_, err := r.writer.store.Delete(r.t.Context(), series.DefaultTenant, r.midnight+from, r.midnight+to, r.selector())
	return err
}

// count returns the samples that a query sees.
func (r *dropRig) count() (raw, aggregated int) {
	q := series.Query{Matchers: r.selector(), MinT: r.midnight - series.DayMillis, MaxT: r.midnight + 3*series.DayMillis}
	set, err := r.writer.store.SelectAggregates(r.t.Context(), series.DefaultTenant, aggregate.Query{Query: q, Resolution: dropHour, OnlyDropped: true})
	r.must(err)
	defer set.Close()
	for set.Next() {
		var samples series.Samples
		var rows aggregate.Buckets
		r.must(set.At().Read(&samples, &rows))
		raw += samples.Len()
		for _, n := range rows.Counts {
			aggregated += int(n)
		}
	}
	r.must(set.Err())
	return raw, aggregated
}

func TestDropIsOrderedWithWritesAndDeletes(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *cluster{
		"one node":       func(t *testing.T) *cluster { return newCluster(t, 1) },
		"three replicas": func(t *testing.T) *cluster { return newCluster(t, 3) },
		"the job runs on another shard": func(t *testing.T) *cluster {
			c := newShards(t, 3, 2)
			c.connected()
			c.must(c.nodes[0].ring.SetShardCount(t.Context(), 2))
			c.must(c.nodes[0].ring.Pin(t.Context(), series.DefaultTenant, manifest.Placement{Shards: []int{1}}))
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				c := start(t)
				c.connected()
				r := newDropRig(c)
				for _, step := range []string{beforeAnnouncing, beforeLooking, afterLooking, beforeCommit} {
					r.interrupt(step, "write", 1, func() { r.wantStored(r.inGap()) })
					r.interrupt(step, "write and flush", 1, func() { r.wantStored(r.inGap()); r.flushAll() })
					r.interrupt(step, "delete", -3, func() { r.must(r.delete(3*dropHour-dropMinute, 3*dropHour+dropMinute)) })
				}
				r.interrupt(afterCommit, "write and delete", 0, func() {
					r.wantRejected(1, r.inGap())
					if err := r.delete(3*dropHour-dropMinute, 3*dropHour+dropMinute); !errors.Is(err, manifest.ErrDropped) {
						t.Errorf("a delete of parts of two intervals: %v", err)
					}
				})
				r.dropDuringWrite()
				r.crashAfterAnnouncing()
			})
		})
	}
}

// interrupt pauses the drop of a new day for an action that changes its number of samples.
func (r *dropRig) interrupt(step, what string, change int, action func()) {
	r.nextDay(what + " " + step)
	r.pauses[step] = action
	r.compact()
	if len(r.pauses) > 0 {
		r.t.Fatalf("%s: the step was not reached", r.name)
	}
	r.dropAll(len(r.base) + change)
}

func (r *dropRig) dropDuringWrite() {
	r.nextDay("a drop between the check of a write and its append")
	r.pauses[beforeAppend] = func() { r.dropAll(len(r.base)) }
	if _, _, err := r.send(r.inGap()); !errors.Is(err, series.ErrBackfillPaused) {
		r.t.Errorf("%s: got %v, want a retryable error", r.name, err)
	}
	r.wantRejected(1, r.inGap())
	r.flushAll()
}

func (r *dropRig) crashAfterAnnouncing() {
	r.nextDay("the announcement of a job that has stalled")
	ctx, c := r.t.Context(), r.nodes[0].catalog
	stalled := manifest.Drop{ID: "stalled", Tenant: series.DefaultTenant, MinT: r.midnight, MaxT: r.midnight + series.DayMillis - 1}
	r.must(c.AnnounceDrop(ctx, stalled))
	r.wantStored(r.inGap())
	if _, err := c.Commit(ctx, manifest.Edit{Token: "stalled", Drop: &stalled}); !errors.Is(err, catalog.ErrDropCancelled) {
		r.t.Errorf("%s: its commit returned %v", r.name, err)
	}
	r.must(c.AnnounceDrop(ctx, stalled))
	r.dropAll(len(r.base) + 1)
}

func TestWritesToDownsampledDays(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newDropRig(newCluster(t, 1))
		r.nextDay("m")
		marker := series.Sample{T: r.midnight + series.DayMillis - 1000, V: math.Float64frombits(value.StaleNaN)}
		r.wantStored(marker)
		r.dropAll(len(r.base))

		r.wantStored(append(slices.Clone(r.base), marker)...)
		for block := range slices.Chunk(r.base[:600], 120) { // As in a TSDB, each ends just before the last sample of an interval.
			r.wantStored(block...)
		}
		hour := slices.Clone(r.base[1:61])
		r.wantRejected(28, hour[:29]...) // Only the first one is known.
		hour[30].V += 1e-6
		r.wantRejected(58, hour...)
		r.wantRejected(1, series.Sample{T: hour[0].T, V: 5})
		r.wantRejected(1, series.Sample{T: marker.T - 1, V: 5})
		r.dropAll(len(r.base))

		between := series.Sample{T: r.midnight + dropHour + 1, V: 5}
		r.wantRejected(1, between, r.inGap())
		r.dropAll(len(r.base) + 1)
		r.must(r.delete(10*dropHour+1, 11*dropHour))
		r.wantStored(r.inGap())
		r.dropAll(len(r.base) + 1 - 21 + 1)

		r.requests, r.outage = 0, series.Errorf(series.ErrCorrupt, "no catalog")
		now := time.Now().UnixMilli()
		r.wantStored(series.Sample{T: now, V: 1}, series.Sample{T: now - 22*dropHour, V: 1})
		if r.requests > 0 {
			t.Errorf("a write of recent samples made %d requests", r.requests)
		}
		if _, _, err := r.send(between); !errors.Is(err, series.ErrOverload) || errors.Is(err, series.ErrCorrupt) {
			t.Errorf("an old sample without a catalog: got %v, want a retryable error", err)
		}
	})
}

// inOtherPartition calls send with a metric of another partition, and another value of the label that the rig selects by.
func (r *dropRig) inOtherPartition(send func()) {
	metric, name := r.metric, r.name
	defer func() { r.metric, r.name = metric, name }()
	keyOf := func(metric string) string {
		return series.DefaultTemplate().Key(labels.FromStrings(labels.MetricName, metric))
	}
	for r.name = "other"; keyOf(r.metric) == keyOf(metric); {
		r.metric += "x"
	}
	send()
}

func TestDropWaitsOnlyForWritesToItsPartition(t *testing.T) {
	t.Parallel()
	for _, replicas := range []int{1, 3} {
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			simulate(t, func(t *testing.T) { checkDropWaitsForItsPartition(t, replicas) })
		})
	}
}

func newPartitionedDropRig(t *testing.T, replicas int) *dropRig {
	c := &cluster{t: t, size: replicas, url: sqlitePath(t), silent: true}
	c.tune = func(o *storage.Options) { // A small tenant would have one partition.
		o.Templates = map[series.Tenant]series.Template{series.DefaultTenant: series.DefaultTemplate()}
	}
	c.begin(replicas)
	c.connected()
	return newDropRig(c)
}

func checkDropWaitsForItsPartition(t *testing.T, replicas int) {
	r := newPartitionedDropRig(t, replicas)
	wantRaw := func(when string, want int, waitingDays ...string) {
		t.Helper()
		r.compact()
		var days []string
		for _, o := range r.compactor.Status().Overdue {
			if o.Reason == plan.RawWritten && o.Bytes > 0 {
				days = append(days, o.Days...)
			}
		}
		if raw, _ := r.count(); raw != want || !slices.Equal(days, waitingDays) {
			t.Errorf("%d replicas, %s: %d raw samples and a wait for %v, want %d and %v", replicas, when, raw, days, want, waitingDays)
		}
	}
	r.nextDay("stuck sender")
	r.wantStored(r.base[0])
	wantRaw("with an unflushed sample", len(r.base), time.UnixMilli(r.midnight).UTC().Format(time.DateOnly))
	r.flushAll()
	wantRaw("after its flush", 0)

	r.nextDay("other writers")
	r.wantStored(series.Sample{T: r.midnight - 100*series.DayMillis}, series.Sample{T: time.Now().UnixMilli()})
	r.inOtherPartition(func() { r.wantStored(r.inGap()) })
	wantRaw("with unflushed samples of other periods and partitions", 0)

	r.flushAll()
	r.compact()
	r.nextDay("a flush during the job")
	r.pauses[beforeAnnouncing] = func() {
		r.inOtherPartition(func() { r.wantStored(r.inGap()) })
		r.flushAll()
	}
	lostRaces := r.lostRaces()
	wantRaw("with a flush of another partition", 0)
	if r.lostRaces() != lostRaces {
		t.Errorf("%d replicas: the job gave way to a flush of another partition", replicas)
	}
}

// nearSizeLimit writes a day, and returns the options of a compactor whose size limit needs its drop. The bulk of the day
// makes its file large compared with later flushes.
func (r *dropRig) nearSizeLimit() (o compactor.Options, bulk []series.Sample) {
	r.nextDay("m")
	for i := range int64(40_000) {
		bulk = append(bulk, series.Sample{T: r.midnight + 1 + 10*i, V: math.Sin(float64(i))})
	}
	r.wantStored(bulk...)
	r.flushAll()
	var size int64
	for f := range r.writer.catalog.Snapshot().All() {
		size += f.Size
	}
	o = r.options
	o.SizeLimits, o.Flush = map[series.Tenant]int64{series.DefaultTenant: size * 100 / 82}, r.writer.store.FlushAll
	return o, bulk
}

func TestPauseThatEndsWithoutItsDropIsLogged(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newDropRig(newCluster(t, 1))
		o, _ := r.nearSizeLimit()
		var log strings.Builder
		o.Log = slog.New(slog.NewTextHandler(&log, nil))
		o.HasUnflushed = func(ctx context.Context, tenant series.Tenant, partition string, minT, maxT int64) (bool, error) {
			isAnnounced := false // Every announced drop finds new samples.
			r.pauses[beforeLooking] = func() { isAnnounced = true }
			_, err := r.options.HasUnflushed(ctx, tenant, partition, minT, maxT)
			return isAnnounced, err
		}
		var err error
		r.compactor, err = compactor.New(o)
		r.must(err)
		r.must(r.compactor.RunOnce(t.Context(), compactor.OnceOptions{Expire: true}))
		r.compact()
		if !strings.Contains(log.String(), "could not be dropped during the pause") {
			t.Errorf("the log has no warning:\n%s", &log)
		}
	})
}

func TestSizeLimitDropsDespiteASteadyWriter(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newDropRig(newCluster(t, 1))
		o, bulk := r.nearSizeLimit()
		paused := 0
		o.HasUnflushed = func(ctx context.Context, tenant series.Tenant, partition string, minT, maxT int64) (bool, error) {
			time.Sleep(2 * time.Minute) // Longer than a pause lasts without renewal.
			if _, _, err := r.send(r.inGap()); errors.Is(err, series.ErrBackfillPaused) {
				paused++
			} else if err != nil {
				t.Error(err)
			}
			return r.options.HasUnflushed(ctx, tenant, partition, minT, maxT)
		}
		var err error
		r.compactor, err = compactor.New(o)
		r.must(err)
		r.must(r.compactor.RunOnce(t.Context(), compactor.OnceOptions{Expire: true}))
		r.compact()
		if raw, aggregated := r.count(); raw != 0 || aggregated != len(r.base)+len(bulk)+1 || paused == 0 {
			t.Errorf("%d raw and %d downsampled samples after %d paused writes, want 0 and %d", raw, aggregated, paused, len(r.base)+len(bulk)+1)
		}
		r.wantStored(series.Sample{T: r.midnight + dropHour + 1})
	})
}

// limitWithSteadyWriter fills 82% of a size limit with recent samples. A sender adds old series to two partitions whenever a job
// looks for unflushed samples. It stops in the end, so that a chain of pauses does too.
func (r *dropRig) limitWithSteadyWriter(change func(*compactor.Options)) {
	var bulk []series.Sample
	for i := range int64(200_000) {
		bulk = append(bulk, series.Sample{T: time.Now().UnixMilli() - 200_000 + i, V: math.Sin(float64(i))})
	}
	r.wantStored(bulk...)
	r.flushAll()
	var size int64
	for f := range r.writer.catalog.Snapshot().All() {
		size += f.Size
	}
	o, looks := r.options, 0
	o.SizeLimits, o.Concurrency = map[series.Tenant]int64{series.DefaultTenant: size * 100 / 82}, 1
	write := func() {
		r.name = fmt.Sprint("late ", looks)
		if _, _, err := r.send(r.inGap()); err != nil && !errors.Is(err, series.ErrBackfillPaused) {
			r.t.Error(err)
		}
	}
	o.HasUnflushed = func(ctx context.Context, tenant series.Tenant, partition string, minT, maxT int64) (bool, error) {
		if looks++; looks < 30 {
			write()
			r.inOtherPartition(write)
		}
		return r.options.HasUnflushed(ctx, tenant, partition, minT, maxT)
	}
	change(&o)
	var err error
	r.compactor, err = compactor.New(o)
	r.must(err)
	r.must(r.compactor.RunOnce(r.t.Context(), compactor.OnceOptions{Expire: true}))
}

func TestPausesDoNotTriggerEachOther(t *testing.T) {
	for name, c := range map[string]struct {
		lateShare           float64
		lateFlushes, pauses int
	}{
		"one pause serves all partitions": {lateShare: 0, lateFlushes: 1, pauses: 1},
		"a little late data gets none":    {lateShare: 1, lateFlushes: 1, pauses: 0},
		"unless its flushes pile up":      {lateShare: 1, lateFlushes: plan.UrgentFlushes, pauses: 1},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				r := newPartitionedDropRig(t, 1)
				r.nextDay("m")
				r.inOtherPartition(func() { r.wantStored(r.base...) })
				r.dropAll(len(r.base))
				for i := range c.lateFlushes {
					r.name = fmt.Sprint("flush ", i)
					r.wantStored(r.inGap())
					r.flushAll()
				}
				pauses := 0
				r.limitWithSteadyWriter(func(o *compactor.Options) {
					o.Levels.LateShare, o.Levels.LateAge = c.lateShare, 24*time.Hour
					o.Flush = func(ctx context.Context) error {
						pauses++
						return r.writer.store.FlushAll(ctx)
					}
				})
				pauses = 0 // Accepting the limit may flush too.
				if err := r.compactor.Settle(t.Context()); err != nil || pauses != c.pauses || r.lostRaces() == 0 {
					t.Errorf("%d pauses after %d lost races, want %d; error %v", pauses, r.lostRaces(), c.pauses, err)
				}
			})
		})
	}
}

func TestPauseEndsIfItsFlushHangs(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newDropRig(newCluster(t, 1))
		r.nextDay("m")
		hangs, pauses := false, 0
		r.limitWithSteadyWriter(func(o *compactor.Options) {
			o.Flush = func(ctx context.Context) error {
				if hangs {
					pauses++
					<-ctx.Done()
				}
				return ctx.Err()
			}
		})
		hangs = true
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := r.compactor.Settle(ctx); !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil || pauses != 1 {
			t.Errorf("%d pauses ended with %v, and the caller's context with %v; want one that times out by itself", pauses, err, ctx.Err())
		}
		r.wantStored(r.inGap())
	})
}

func (r *dropRig) lostRaces() (n int) {
	for _, j := range r.compactor.Status().Recent {
		if j.Result == "lost_race" {
			n++
		}
	}
	return n
}

func TestWritesBesideACorruptFileOfAggregates(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newDropRig(newCluster(t, 1))
		r.nextDay("m")
		r.compact()
		files := r.writer.catalog.Snapshot().DroppedFiles(series.DefaultTenant, series.Query{MinT: r.midnight, MaxT: r.midnight + series.DayMillis})
		if len(files) != 1 {
			t.Fatalf("%d files of aggregates", len(files))
		}
		r.must(r.objects.Delete(t.Context(), files[0].Name))
		w, err := r.objects.Create(t.Context(), files[0].Name)
		r.must(err)
		_, err = w.Write(make([]byte, files[0].Size))
		r.must(err)
		r.must(w.Commit())

		r.wantRejected(1, series.Sample{T: files[0].MinT - 1}, r.inGap(), series.Sample{T: files[0].MaxT + 1}, series.Sample{T: time.Now().UnixMilli()})
		r.inOtherPartition(func() { r.wantStored(r.inGap()) })
		r.must(r.delete(10*dropHour+1, 11*dropHour))
		r.wantRejected(1, r.inGap(), r.base[100])
	})
}

func TestDeleteOfDownsampledDataIsExact(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newDropRig(newCluster(t, 1))
		r.nextDay("m")
		marker := int64(series.DayMillis - 1000)
		r.wantStored(series.Sample{T: r.midnight + marker, V: math.Float64frombits(value.StaleNaN)})
		beforeDrop := r.writer.catalog.Snapshot().Version()
		r.dropAll(len(r.base))
		describe := func(from, to int64) string {
			text := func(t int64) string { return time.UnixMilli(r.midnight + t).UTC().Format(time.RFC3339Nano) }
			return fmt.Sprintf("is from %s to %s", text(from), text(to))
		}
		for name, tt := range map[string]struct {
			from, to int64
			advice   []string
		}{
			"two minutes":           {3*dropHour - dropMinute, 3*dropHour + dropMinute, []string{describe(2*dropHour+dropMinute, 4*dropHour)}},
			"only a marker":         {marker, marker, []string{describe(23*dropHour+dropMinute, marker)}},
			"around whole interval": {90 * dropMinute, 210 * dropMinute, []string{describe(61*dropMinute, 4*dropHour), describe(2*dropHour+1, 181*dropMinute-1)}},
		} {
			err := r.delete(tt.from, tt.to)
			if !errors.Is(err, manifest.ErrDropped) || !errors.Is(err, series.ErrInvalid) {
				t.Fatalf("%s: got %v", name, err)
			}
			for _, want := range tt.advice {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%s: %q lacks %q", name, err, want)
				}
			}
		}
		other := []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", "other")}
		r.must(r.writer.store.CheckDelete(t.Context(), series.DefaultTenant, r.midnight+marker, math.MaxInt64, other))
		if err := r.writer.store.CheckDelete(t.Context(), series.DefaultTenant, r.midnight+marker, math.MaxInt64, other, r.selector()); !errors.Is(err, manifest.ErrDropped) {
			t.Errorf("a request whose second selector splits an interval: %v", err)
		}
		late := manifest.Tombstone{ID: "late", Tenant: series.DefaultTenant, Cause: manifest.Deleted, Matchers: r.selector(), MinT: r.midnight + marker, MaxT: math.MaxInt64}
		edit := manifest.Edit{Token: "late", Tombstones: []manifest.Tombstone{late}, RangeChecked: &beforeDrop}
		if _, err := r.writer.catalog.Commit(t.Context(), edit); !errors.Is(err, catalog.ErrDroppedSinceCheck) {
			t.Errorf("a delete that was checked before the drop: %v", err)
		}
		r.dropAll(len(r.base))

		r.must(r.delete(2*dropHour+1, 181*dropMinute-1))
		r.dropAll(len(r.base) - 60)
		r.must(r.delete(61*dropMinute, 4*dropHour))
		r.dropAll(len(r.base) - 180)
	})
}
