package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/prometheus/model/histogram"

	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// addChecked adds a checked data point with one float in each of the metrics.
func addChecked(b *series.Batch, start, t int64, metrics ...string) *series.Batch {
	point := uint32(len(b.Entries) + 1)
	for _, metric := range metrics {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKeyLabel(nil, "__name__", metric), Samples: 1, CheckedPoint: point})
		b.Samples = append(b.Samples, series.Sample{T: t, Start: start, V: float64(t - start)})
	}
	return b
}

// forgetful are the states in which a store can be when it gets the next point of a series.
var forgetful = map[string]func(*rig){
	"in memory":          func(*rig) {},
	"frozen":             (*rig).freeze,
	"flushed":            (*rig).flush,
	"replayed":           func(r *rig) { r.close(); r.open() },
	"after a clean stop": func(r *rig) { r.flush(); r.close(); r.open() },
	"idle":               func(r *rig) { r.flush(); r.store.known.Purge(time.Now().Add(time.Hour), 0) },
}

func TestSecondWriter(t *testing.T) {
	t.Parallel()
	const minute = 60_000
	now := time.Now().UnixMilli() - 600*minute
	// The series has samples of a server until a job displaces it, and then one of a second job.
	server, job, young := now-60*minute, now-10*minute, now-minute
	stored := []struct{ start, t int64 }{{server, job - minute}, {server, job + 1000}, {job, job + 4000}, {young, now}}
	cases := []struct {
		name      string
		start, t  int64
		unchecked bool
		exact     bool
		setAside  bool
		early     bool
	}{
		{name: "the same process", start: young, t: now + minute},
		{name: "a retry", start: young, t: now},
		{name: "an earlier point", start: young, t: now - 1},
		{name: "a restart", start: now + 1, t: now + minute},
		{name: "a rolling restart", start: now - 30_000, t: now + minute},
		{name: "a younger process that arrives late", start: now - 30_000, t: now, setAside: true, early: true},
		{name: "a start that jitters", start: young - 2000, t: now + minute},
		{name: "a late point whose start jitters", start: young + 2000, t: now - 1},
		{name: "an SDK that started just before", start: young - 1, t: now + minute, exact: true, setAside: true},
		{name: "an SDK that started just after", start: young + 1, t: now + minute, exact: true},
		{name: "a start beyond the jitter", start: young - 2001, t: now + minute, setAside: true},
		{name: "an older process", start: server, t: now + 1, setAside: true},
		{name: "an older process at the same time", start: server, t: now, setAside: true},
		{name: "an older process that arrives late", start: server, t: young, setAside: true},
		{name: "an older process hours later", start: server, t: now + 500*minute, setAside: true},
		{name: "a backlog from before a restart", start: job, t: young - 1},
		{name: "a backlog from before two restarts", start: server, t: job - 1},
		{name: "a retry from before two restarts", start: server, t: job + 1000},
		{name: "a backlog after a younger process", start: server, t: young - 1, setAside: true},
		{name: "a backlog before an older process", start: job, t: job + 500, setAside: true, early: true},
		{name: "no start", t: now + minute},
		{name: "an impossible start", start: server, t: server - 1},
		{name: "another protocol", start: server, t: now + minute, unchecked: true},
	}
	for state, enter := range forgetful {
		r := newRig(t, nil)
		for _, sample := range stored {
			b := &series.Batch{}
			for _, c := range cases {
				addChecked(b, sample.start, sample.t, c.name)
			}
			r.append(b)
		}
		enter(r)
		for _, c := range cases {
			b := addChecked(&series.Batch{}, c.start, c.t, c.name)
			if c.unchecked {
				b.Entries[0].CheckedPoint = 0
			} else if c.exact {
				b.Entries[0].CheckedPoint |= series.ExactStart
			}
			// A node of 0.11.0 needs the rejection.
			w := r.append(b)
			got := [...]bool{len(w.SecondWriters) > 0, w.Partial(), !w.StoredAny(), len(w.EarlyPoints) > 0}
			if got != [...]bool{c.setAside, c.setAside, c.setAside, c.early} {
				t.Errorf("%s, %s: %+v", state, c.name, w)
			}
		}
	}
}

// Replicas that have been running for days begin to send. If the younger took the series, its total would count as an increase.
func TestLongRunningReplicaDoesNotTakeOver(t *testing.T) {
	t.Parallel()
	now := time.Now().UnixMilli()
	for state, enter := range forgetful {
		r := newRig(t, nil)
		r.append(addChecked(&series.Batch{}, now-3*series.DayMillis, now-1000, "m"))
		enter(r)
		if w := r.append(addChecked(&series.Batch{}, now-2*series.DayMillis, now, "m")); w.StoredAny() {
			t.Errorf("%s: the younger replica got the series", state)
		}
		if w := r.append(addChecked(&series.Batch{}, now-3*series.DayMillis, now+1, "m")); !w.StoredAny() {
			t.Errorf("%s: the first replica lost the series", state)
		}
	}
}

// The younger of two old replicas has the series. If the other's late point preceded it there, its total would count as an increase.
func TestBacklogDoesNotPrecedeLongRunningReplica(t *testing.T) {
	t.Parallel()
	r, now := newRig(t, nil), time.Now().UnixMilli()
	r.append(addChecked(&series.Batch{}, now-series.DayMillis, now-60_000, "m"))
	r.append(addChecked(&series.Batch{}, now-4000, now, "m"))
	if w := r.append(addChecked(&series.Batch{}, now-2*series.DayMillis, now-70_000, "m")); w.StoredAny() {
		t.Error("the older replica's backlog is in the plain series")
	}
}

// A receiver that computes its start from an uptime keeps one series, in any order.
func TestVaryingStartIsOneProcess(t *testing.T) {
	t.Parallel()
	r, rng, now := newRig(t, nil), seeded(t), time.Now().UnixMilli()
	for _, i := range rng.Perm(40) {
		if w := r.append(addChecked(&series.Batch{}, now-series.DayMillis+rng.Int64N(1000), now-int64(i)*60_000, "m")); !w.StoredAny() {
			t.Fatalf("point %d: %+v", i, w)
		}
		r.rearrange(rng.IntN(20))
	}
}

// A job displaced a server days ago. Only the server's diverted series is recent enough to show that.
func TestDivertedProcessStaysDiverted(t *testing.T) {
	t.Parallel()
	now := time.Now().UnixMilli()
	server, job := now-9*series.DayMillis, now-3*series.DayMillis
	for state, enter := range forgetful {
		r := newRig(t, nil)
		r.append(addChecked(&series.Batch{}, job, job+4000, "m"))
		key := series.AppendKeyLabel(series.AppendKeyLabel(nil, "__name__", "m"), series.StartLabel, series.FormatStartLabel(server))
		r.append(&series.Batch{Entries: []series.Entry{{Key: key, Samples: 1}}, Samples: []series.Sample{{T: now - 60_000}}})
		enter(r)
		if w := r.append(addChecked(&series.Batch{}, server, now-30_000, "m")); w.StoredAny() {
			t.Errorf("%s: the server returned to the plain series", state)
		}
		if w := r.append(addChecked(&series.Batch{}, now-4000, now, "m")); !w.StoredAny() {
			t.Errorf("%s: the next job was diverted", state)
		}
		if w := r.append(addChecked(&series.Batch{}, server, now-20_000, "m")); w.StoredAny() {
			t.Errorf("%s: the server's backlog returned to the plain series", state)
		}
	}
}

// Each request of a sender must not read files, and a failure to read them must not fail it.
func TestPastWritersAreReadOnce(t *testing.T) {
	t.Parallel()
	r, now := newRig(t, nil), time.Now().UnixMilli()
	r.append(addChecked(&series.Batch{}, now-60_000, now-50_000, "m"))
	forgetful["after a clean stop"](r)
	for _, f := range r.liveFiles() {
		if err := r.bucket.Delete(t.Context(), f.Name); err != nil {
			t.Fatal(err)
		}
	}
	for i := range int64(3) {
		r.append(addChecked(&series.Batch{}, now-1000, now+i, fmt.Sprint("started after the flush ", i)))
		if w := r.append(addChecked(&series.Batch{}, now-60_000, now+i, "m")); !w.StoredAny() {
			t.Errorf("write %d: %+v", i, w)
		}
	}
	if failures := testutil.ToFloat64(r.store.metrics.writerReadFailures); failures != 1 {
		t.Errorf("%v reads failed, want 1", failures)
	}
}

// Without its history, a displaced server's late point would seem to fit before the last stretch.
func TestBacklogWaitsForItsRead(t *testing.T) {
	t.Parallel()
	r, now := newRig(t, nil), time.Now().UnixMilli()
	r.append(addChecked(&series.Batch{}, now-60_000, now-50_000, "m"))
	r.flush()
	for _, f := range r.liveFiles() {
		if err := r.bucket.Delete(t.Context(), f.Name); err != nil {
			t.Fatal(err)
		}
	}
	r.append(addChecked(&series.Batch{}, now-4000, now, "m", "replaced"))
	b := addChecked(&series.Batch{}, now-series.DayMillis, now-10_000, "m")
	addChecked(b, now-4000, now, "replaced")
	b.Samples[1].V++ // So the batch is written twice.
	w, err := r.store.Append(t.Context(), tenant, b)
	if !errors.Is(err, series.ErrOverload) || errors.Is(err, series.ErrCorrupt) || w.Samples != 1 || len(w.FailedKeys) != 1 {
		t.Errorf("%+v, %v", w, err)
	}
	if start, from, _ := r.store.known.Tenant(tenant).Lookup(b.Entries[0].Key).LastStretch(); start != now-4000 || from != start {
		t.Errorf("the last stretch is from %d, with the start %d", from, start)
	}
	set := r.selectSet(t.Context(), series.Query{Matchers: all().Matchers, MinT: now - 10_000, MaxT: now - 10_000, Exact: true, NoSamples: true})
	if set.Next() {
		t.Errorf("the late point was stored in %v", set.At().Labels())
	}
}

// The first point after a restart decides what is read, for all processes of its series.
func TestReadAfterRestartServesOtherProcesses(t *testing.T) {
	t.Parallel()
	const minute = 60_000
	now := time.Now().UnixMilli()
	server, job := now-10*series.DayMillis, now-10*minute
	for name, first := range map[string]struct{ start, t int64 }{
		"an old backlog":    {server, now - 3*series.DayMillis},
		"a younger process": {job + 2*minute, job + 3*minute},
	} {
		r := newRig(t, nil)
		r.append(addChecked(&series.Batch{}, server, job+minute, "m"))
		r.append(addChecked(&series.Batch{}, job, now-minute, "m"))
		forgetful["after a clean stop"](r)
		r.append(addChecked(&series.Batch{}, first.start, first.t, "m"))
		for _, p := range [][2]int64{{job, job + minute/2}, {server, now}} {
			if w := r.append(addChecked(&series.Batch{}, p[0], p[1], "m")); w.StoredAny() {
				t.Errorf("after %s, the point %v was stored in the plain series", name, p)
			}
		}
	}
}

func TestWriteOutlastsHangingReadOfPastWriters(t *testing.T) {
	t.Parallel()
	r, now := newRig(t, nil), time.Now().UnixMilli()
	r.append(addChecked(&series.Batch{}, now-60_000, now-50_000, "m"))
	r.flush()
	var log seriestest.Log
	r.log = slog.New(slog.NewTextHandler(&log, nil))
	r.close()
	r.open() // It reads the files once, for the SQL schema.
	r.reopenCold().hangsDuring.Store(new(t.Context()))
	if w := r.append(addChecked(&series.Batch{}, now-60_000, now, "m")); !w.StoredAny() || !strings.Contains(log.String(), "level=WARN msg=\"could not read") {
		t.Errorf("%+v, with the log %s", w, log.String())
	}
}

// A replaced node can stay away for days. Its samples can only appear when that ends.
func TestWaitForNeighbourIsOneEpoch(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	absent := &absentNeighbours{}
	r.store.opts.Neighbours = absent
	var epochs []uint64
	for _, absent.names = range [][]string{nil, {"old"}, {"old"}, {"old"}, nil, nil} {
		r.store.observeIndexGaps()
		epochs = append(epochs, r.store.gaps.epoch())
	}
	if want := []uint64{1, 2, 2, 2, 3, 3}; !slices.Equal(epochs, want) {
		t.Errorf("epochs %v, want %v", epochs, want)
	}
}

type absentNeighbours struct {
	Neighbours
	names []string
}

func (n *absentNeighbours) Unflushed() []string { return n.names }

func TestSecondWriterOfNativeHistogram(t *testing.T) {
	t.Parallel()
	r, now := newRig(t, nil), time.Now().UnixMilli()
	write := func(start, at int64) series.Written {
		return r.append(&series.Batch{
			Entries:    []series.Entry{{Key: series.AppendKeyLabel(nil, "__name__", "h"), Histograms: 1, CheckedPoint: 1}},
			Histograms: []series.Histogram{{T: at, Start: start, H: &histogram.Histogram{}}},
		})
	}
	write(now-10_000, now)
	for _, state := range []string{"in memory", "replayed"} {
		if w := write(now-20_000, now+1); !w.Partial() || w.StoredAny() {
			t.Errorf("%s: %+v", state, w)
		}
		r.close()
		r.open()
	}
}

// The older process has a bucket that the younger one lacks. Storing it would mix their histograms.
func TestSecondWriterMovesWholePoint(t *testing.T) {
	t.Parallel()
	r, now := newRig(t, nil), time.Now().UnixMilli()
	b := addChecked(&series.Batch{}, now-10_000, now, "count")
	addChecked(b, now-20_000, now+1, "bucket", "count")
	addChecked(b, now-20_000, now+1, "own")
	w := r.append(b)
	if got := b.FindPoints(w.SecondWriters); !slices.Equal(got, []bool{false, true, true, false}) || w.Samples != 2 || len(w.RejectedKeys) > 0 {
		t.Errorf("rejected the entries %v: %+v", got, w)
	}
	if times := r.times("bucket"); len(times) > 0 {
		t.Errorf("the bucket has samples at %v", times)
	}
}

// A batch that replaces a value is written twice. By then, its rejected point would pass as a late one.
func TestSecondWriterStaysRejectedInRewrite(t *testing.T) {
	t.Parallel()
	r, now := newRig(t, nil), time.Now().UnixMilli()
	young, old := now-1000, now-20_000
	r.append(addChecked(&series.Batch{}, young, now, "m", "replaced"))
	b := addChecked(&series.Batch{}, old, now+1, "m")
	addChecked(b, young, now+2, "m")
	addChecked(b, young+1, now, "replaced")
	if w := r.append(b); w.Samples != 2 || len(w.SecondWriters) != 1 {
		t.Errorf("%+v", w)
	}
	if times := r.times("m"); !slices.Equal(times, []int64{now, now + 2}) {
		t.Errorf("samples at %v, want %d and %d", times, now, now+2)
	}
}
