package compactor

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/internal/fsys/fsystest"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// heldNode runs a compactor whose jobs in some partitions block until the test ends them.
type heldNode struct {
	*testNode
	held map[string]chan error // By partition. A job receives its result.
	log  bytes.Buffer
}

// withHeldJobs starts Run with one job for each of the first held partitions.
func withHeldJobs(t *testing.T, concurrency, held int, test func(*testing.T, *heldNode)) {
	synctest.Test(t, func(t *testing.T) {
		y := &heldNode{held: map[string]chan error{}}
		y.testNode = newTestNode(t, func(o *Options) { o.Concurrency, o.Log = concurrency, slog.New(slog.NewTextHandler(&y.log, nil)) })
		for i := range held {
			y.held[name(i)] = make(chan error)
		}
		ctx, stop := context.WithCancel(t.Context())
		y.jobs.fail = func(j plan.Job) error {
			if y.held[j.Partition] == nil {
				return nil
			}
			select {
			case err := <-y.held[j.Partition]:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		y.partitions(held)
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { y.compactLoop(ctx) })
		synctest.Wait()
		test(t, y)
	})
}

// flush gives some partitions work, and waits until the compactor has looked for it.
func (y *heldNode) flush(partitions ...int) {
	time.Sleep(idlePlanGap)
	synctest.Wait()
	for _, i := range partitions {
		in := func(f *manifest.File) { f.Partition = name(i) }
		y.add(in, in)
	}
	y.Poke()
	synctest.Wait()
}

func (y *heldNode) end(partition int, err error) {
	y.held[name(partition)] <- err
	synctest.Wait()
}

// expectStarted compares the partitions of all jobs so far, in any order.
func (y *heldNode) expectStarted(partitions ...int) {
	y.t.Helper()
	var want []string
	for _, i := range partitions {
		want = append(want, name(i))
	}
	got := y.jobs.partitions()
	slices.Sort(got)
	if !slices.Equal(got, want) {
		y.t.Errorf("jobs have started in %v, want %v", got, want)
	}
}

func TestALongJobHoldsUpOnlyItsPartition(t *testing.T) {
	withHeldJobs(t, 2, 1, func(t *testing.T, y *heldNode) {
		y.flush(0, 1, 2)
		y.expectStarted(0, 1, 2)
		in := func(f *manifest.File) { f.Partition = name(1) }
		y.add(in)
		time.Sleep(y.opts.Interval) // Nobody pokes.
		synctest.Wait()
		y.expectStarted(0, 1, 1, 2)
		if n := len(y.live()); n != 4+2 {
			t.Errorf("%d files are live, want those of the held partition and two merged ones", n)
		}
		y.end(0, nil)
		y.expectStarted(0, 0, 1, 1, 2)
	})
}

func TestFurtherPlansKeepToTheConcurrency(t *testing.T) {
	withHeldJobs(t, 3, 5, func(_ *testing.T, y *heldNode) {
		y.flush(9)
		y.expectStarted(0, 1, 2)
		y.end(1, nil)
		y.expectStarted(0, 1, 2, 3)
		y.end(3, errTest)
		y.expectStarted(0, 1, 2, 3, 4)
		y.end(2, nil)
		y.expectStarted(0, 1, 2, 3, 4, 9)
	})
}

func TestJobsPauseAfterOneFoundNoSpace(t *testing.T) {
	withHeldJobs(t, 2, 2, func(t *testing.T, y *heldNode) {
		y.end(1, syscall.ENOSPC)
		if !strings.Contains(y.log.String(), syscall.ENOSPC.Error()) {
			t.Errorf("the error was not logged beside the running job: %q", y.log.String())
		}
		in := func(f *manifest.File) { f.Partition = name(2) }
		y.add(in, in)
		y.Poke()
		synctest.Wait()
		y.expectStarted(0, 1)
		time.Sleep(backoffExhausted)
		synctest.Wait()
		y.expectStarted(0, 1, 2)
	})
}

func TestPokesDoNotRepeatAPlanWithoutJobs(t *testing.T) {
	withHeldJobs(t, 2, 1, func(t *testing.T, y *heldNode) {
		plans := 0
		y.plan = func(state plan.State) []plan.Job {
			plans++
			return y.jobs.plan(state)
		}
		for range 20 {
			y.Poke()
			time.Sleep(idlePlanGap / 25)
		}
		time.Sleep(2 * idlePlanGap)
		synctest.Wait()
		if plans != 2 {
			t.Errorf("%d plans were made, want one at once and one after the gap", plans)
		}
	})
}

func TestARequestedRoundGetsItsTurn(t *testing.T) {
	withHeldJobs(t, 2, 1, func(t *testing.T, y *heldNode) {
		done := make(chan error, 1)
		go func() { done <- y.RunOnce(t.Context(), OnceOptions{Compact: true, Jobs: 1}) }()
		synctest.Wait()
		y.flush(1)
		y.expectStarted(0)
		y.end(0, nil)
		y.must(<-done)
		y.expectStarted(0, 1)
	})
}

func TestAPauseOfWritesWaitsForRunningJobs(t *testing.T) {
	withHeldJobs(t, 2, 1, func(t *testing.T, y *heldNode) {
		flushes := 0
		y.opts.Flush = func(context.Context) error {
			flushes++
			return errors.New("the pause ends here")
		}
		y.plan = func(state plan.State) []plan.Job {
			jobs := y.jobs.plan(state)
			for i := range jobs {
				if jobs[i].Partition == name(1) {
					jobs[i].Kind, jobs[i].FreesSpace = plan.DropSamples, true
				}
			}
			return jobs
		}
		y.held[name(1)] = make(chan error)
		y.flush(1)
		y.end(1, errNewSamples)
		y.flush(2)
		y.expectStarted(0, 1)
		if flushes != 0 {
			t.Error("writes were paused beside a running job")
		}
		y.end(0, nil)
		if flushes != 1 {
			t.Errorf("there were %d pauses, want one", flushes)
		}
	})
}

func TestRunningJobsKeepTheirSpace(t *testing.T) {
	const limit = 10_000
	y := newTestNode(t, func(o *Options) { o.Concurrency, o.SizeLimits = 2, map[series.Tenant]int64{"default": limit} })
	y.must(y.Expire(t.Context(), y.now))
	job := func(partition int) plan.Job {
		return plan.Job{Kind: plan.Clean, Tenant: "default", Partition: name(partition), Inputs: []plan.Input{{File: &manifest.File{Size: limit * 2 / 3}}}}
	}
	spareBytes := int64(limit)
	for _, running := range [][]plan.Job{nil, {job(0)}} {
		bySizeLimit := round{tries: newBackoff(), running: running}
		byDisk := round{tries: newBackoff(), running: running, spareBytes: &spareBytes}
		_, _, err := y.planned(t.Context(), &bySizeLimit)
		y.must(err)
		for what, r := range map[string]round{"size limit": bySizeLimit, "disk": byDisk} {
			if picked := y.pick([]plan.Job{job(1)}, r); len(picked)+len(running) != 1 {
				t.Errorf("the %s has room for one job, but admits %d beside %d", what, len(picked), len(running))
			}
		}
	}
}

func TestRunningDownsamplingCountsUnderASizeLimit(t *testing.T) {
	y := newTestNode(t, func(o *Options) { o.Concurrency, o.SizeLimits = 4, map[series.Tenant]int64{"limited": 1 << 30} })
	y.must(y.Expire(t.Context(), y.now))
	for tenant, want := range map[series.Tenant]int{"limited": 0, "unlimited": 1} {
		r := round{tries: newBackoff(), running: []plan.Job{{Kind: plan.Downsample, Tenant: tenant, Partition: name(0)}}}
		_, _, err := y.planned(t.Context(), &r)
		y.must(err)
		if picked := y.pick([]plan.Job{{Kind: plan.Downsample, Tenant: tenant, Partition: name(1)}}, r); len(picked) != want {
			t.Errorf("the %s tenant gets %d more jobs, want %d", tenant, len(picked), want)
		}
	}
}

func TestDownsamplingUnderASizeLimitRunsOneJobAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const growing, unrelated = 4, 64
		y := newTestNode(t, func(o *Options) { o.Concurrency, o.SizeLimits = 4, map[series.Tenant]int64{"default": 1 << 30} })
		y.must(y.Expire(t.Context(), y.now))
		y.partitions(growing + unrelated)
		y.plan = func(state plan.State) []plan.Job {
			jobs := y.jobs.plan(state)
			for i := range jobs {
				if jobs[i].Partition < name(growing) {
					jobs[i].Kind = plan.Downsample
				}
			}
			return jobs
		}
		release := make(chan struct{})
		y.jobs.fail = func(j plan.Job) error {
			if j.Kind == plan.Downsample {
				<-release
			}
			return nil
		}
		done := make(chan error)
		go func() { done <- y.Settle(t.Context()) }()
		for want := 1; want <= growing; want++ {
			synctest.Wait()
			started := slices.DeleteFunc(y.jobs.partitions(), func(p string) bool { return p >= name(growing) })
			if len(started) != want {
				t.Errorf("downsampling has started in %v, want %d partitions", started, want)
			}
			release <- struct{}{}
		}
		y.must(<-done)
	})
}

func TestJobsThatWaitForARunningOne(t *testing.T) {
	flushed, old := []plan.Input{{File: &manifest.File{}}}, []plan.Input{{File: &manifest.File{Level: plan.LevelDay}}}
	jobs := []plan.Job{
		{Tenant: "a", Partition: "busy", Kind: plan.Clean, Inputs: old, Shrinks: true},
		{Tenant: "a", Partition: "shrinks", Kind: plan.Clean, Inputs: old, Shrinks: true},
		{Tenant: "a", Partition: "new", Kind: plan.Merge, Inputs: flushed},
		{Tenant: "b", Partition: "other", Kind: plan.Merge, Inputs: old},
	}
	for what, tt := range map[string]struct {
		pauses   bool
		isFirst  bool // The running job is the first of the plan.
		overfull []series.Tenant
		want     []string
	}{
		"an ordinary job":       {want: []string{"new", "other", "shrinks"}},
		"a drop that may pause": {pauses: true, want: []string{"new"}},
		"an overfull tenant":    {overfull: []series.Tenant{"a"}, want: []string{"other", "shrinks"}},
		"the job itself":        {isFirst: true, want: []string{"new", "other", "shrinks"}},
		"an overfull store":     {overfull: []series.Tenant{retention.WholeStore}, want: []string{"shrinks"}},
	} {
		y := newTestNode(t, func(o *Options) { o.Concurrency = 8 })
		r := round{tries: newBackoff(), running: []plan.Job{{Tenant: "a", Partition: "busy", Kind: plan.DropSamples, FreesSpace: tt.pauses}}}
		r.goesFirst = func(scope series.Tenant, j plan.Job) bool { return j.Shrinks && slices.Contains(tt.overfull, scope) }
		if tt.isFirst {
			r.running = jobs[:1]
			r.goesFirst = func(_ series.Tenant, j plan.Job) bool { return j.Partition == "busy" }
		}
		var got []string
		for _, j := range y.pick(jobs, r) {
			got = append(got, j.Partition)
		}
		slices.Sort(got)
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: picked %v, want %v", what, got, tt.want)
		}
	}
}

// heldBucket blocks the objects of one partition.
type heldBucket struct {
	bucket.Bucket
	release chan struct{}
}

func (b heldBucket) Create(ctx context.Context, object string) (bucket.Writer, error) {
	if strings.Contains(object, "held") {
		select {
		case <-b.release:
		case <-ctx.Done():
		}
	}
	return b.Bucket.Create(ctx, object)
}

func TestFlushesAreMergedWhileAJobIsBlockedInTheBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := compacttest.New(t, fsystest.NewCrash(), "/objects")
		held := heldBucket{r.Bucket, make(chan struct{})}
		o := DefaultOptions()
		o.Catalog, o.Bucket, o.Node, o.Log = r.Catalog, held, "n", slog.New(slog.DiscardHandler)
		o.Concurrency, o.MemoryBytes = 2, 2*JobMemoryBytes
		o.Now = func() time.Time { return time.UnixMilli((compacttest.Day + 2) * series.DayMillis) }
		c, err := New(o)
		if err != nil {
			t.Fatal(err)
		}
		flush := func(partition string) {
			for i := range int64(4) {
				samples := &series.Samples{Times: []int64{compacttest.Day*series.DayMillis + i}, Values: []float64{1}}
				f := r.WriteSeries(plan.Unit{Day: compacttest.Day, Days: 1}, 0, []compacttest.Series{{Labels: labels.FromStrings("__name__", partition), Samples: samples}})
				f.Partition = "k=" + partition
				r.Commit(f)
			}
		}
		expectFiles := func(want int) {
			t.Helper()
			time.Sleep(2 * o.Interval)
			synctest.Wait()
			if got := len(r.Live(manifest.Samples)); got != want {
				t.Errorf("%d files are live, want %d", got, want)
			}
		}
		flush("held")
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { c.compactLoop(ctx) })
		expectFiles(4)
		flush("a")
		expectFiles(4 + 1)
		flush("b")
		expectFiles(4 + 2)
		close(held.release)
		expectFiles(3)
	})
}
