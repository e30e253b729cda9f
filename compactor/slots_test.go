package compactor

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// heldNode runs a compactor whose jobs in some partitions block until the test ends them.
type heldNode struct {
	*testNode
	held map[string]chan error // By partition. A job receives its result.
}

// withHeldJobs starts Run with one job for each of the first held partitions.
func withHeldJobs(t *testing.T, concurrency, held int, test func(*testing.T, *heldNode)) {
	synctest.Test(t, func(t *testing.T) {
		y := &heldNode{testNode: newTestNode(t, func(o *Options) { o.Concurrency = concurrency }), held: map[string]chan error{}}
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

func TestNoJobStartsAfterOneFoundNoSpace(t *testing.T) {
	withHeldJobs(t, 2, 2, func(_ *testing.T, y *heldNode) {
		y.end(1, syscall.ENOSPC)
		y.flush(2)
		y.expectStarted(0, 1)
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
