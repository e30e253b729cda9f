package compactor

import (
	"context"
	"slices"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
)

// This file runs a round. A round keeps up to Options.Concurrency jobs running, and ends when none is. If a slot is free while other
// jobs still run, it makes another plan, so that a job that takes hours does not stop the merges of new flushes.
//
// Why jobs of different plans may run together:
//
//   - A further plan gives no job to a partition that has a running one. So each partition sees the jobs of one plan at a time, which
//     share no input. Different partitions are independent, as they are when different nodes own them.
//   - A job counts as running until the round has received its outcome, which is after its commit. So the snapshot of a plan either
//     has that commit, or the plan leaves the partition out.
//   - The size limits and the disk count the space of running jobs (round.running).
//
// Some work needs the compactor to itself: a round that somebody has requested, such as one of CleanTombstones, and a pause of writes.
// While such work waits, the round makes no further plan, so it ends with the jobs that it has picked.
//
// Only the goroutine of the round uses its state. Jobs send it their outcome, and it receives all of them before it returns.

// idlePlanGap is how long pokes wait after a plan that had no job to start. A flush that waits for a busy partition pokes all the time.
const idlePlanGap = time.Second

// slots is the state of a round.
type slots struct {
	c       *Compactor
	r       round
	tally   tally
	plan    *batch // The latest.
	running []*attempt
	ended   chan *attempt
	heldOff *attempt // The first job that needs a pause of writes. There is only one pause, because it may do the work of the others.

	resume <-chan time.Time // Ends the pause after tally.exhausted; nil: there is none.
}

// batch is a plan and the jobs that were picked from it.
type batch struct {
	ctx         context.Context // Has the lease under which it was made.
	snapshot    *manifest.Snapshot
	made        time.Time
	all, picked []plan.Job
	started     int                 // Of picked.
	grows       func(plan.Job) bool // round.growsTowardsLimit.
}

// attempt is a job that was started.
type attempt struct {
	job  plan.Job
	from *batch
	err  error
}

// round runs jobs until none is running. The error says why no plan could be made at first. Rounds wait for each other.
func (c *Compactor) round(ctx context.Context, r round) (tally, error) {
	if err := c.awaitTurn(ctx, r); err != nil {
		return tally{}, err
	}
	defer func() { <-c.working }()
	s := &slots{c: c, r: r, ended: make(chan *attempt)}
	if err := s.makePlan(ctx); err != nil {
		return tally{}, err
	}
	for s.fill(); len(s.running) > 0; s.fill() {
		s.await()
		if s.needsPlan() {
			s.planAgain(ctx)
		}
	}
	s.noteTurns()
	if a := s.heldOff; a != nil && ctx.Err() == nil {
		s.noteError(c.retryWithWritesPaused(a.from.ctx, r, a.job))
	}
	s.liftDeletes()
	return s.tally, ctx.Err()
}

// awaitTurn takes Compactor.working. Run's rounds do not hurry the current one, which does the same work.
func (c *Compactor) awaitTurn(ctx context.Context, r round) error {
	if r.report == nil {
		c.requested.Add(1)
		defer c.requested.Add(-1)
	}
	select {
	case c.working <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *slots) makePlan(ctx context.Context) error {
	r := s.r
	for _, a := range s.running {
		r.running = append(r.running, a.job)
	}
	ctx = s.c.leased(ctx)
	jobs, snapshot, err := s.c.planned(ctx, &r)
	if err != nil {
		return err
	}
	r.tries.sweep(s.c.now())
	s.plan = &batch{ctx: ctx, snapshot: snapshot, made: time.Now(), all: jobs, picked: s.c.pick(jobs, r), grows: r.growsTowardsLimit}
	return nil
}

// planAgain replaces the plan. If that fails, the next event tries again.
func (s *slots) planAgain(ctx context.Context) {
	s.noteTurns()
	s.liftDeletes()
	if err := s.makePlan(ctx); err != nil && ctx.Err() == nil {
		s.c.metrics.failures.WithLabelValues("planning").Inc()
		s.tally.errs = append(s.tally.errs, err)
	}
	if s.r.report != nil {
		s.r.report(s.tally.errs)
		s.tally.errs = nil
	}
}

func (s *slots) hasFreeSlot() bool { return len(s.running) < s.c.tuned().Concurrency }

// mayStart is false once the round was stopped, and after a job has found something used up that others need too.
func (s *slots) mayStart() bool { return s.plan.ctx.Err() == nil && s.tally.exhausted == nil }

// next returns the index of the picked job that starts next, or -1. A plan's first job starts at any age, which guarantees progress.
func (s *slots) next() int {
	b := s.plan
	if b.started > 0 && time.Since(b.made) > planAge {
		return -1
	}
	isGrowing := slices.ContainsFunc(s.running, func(a *attempt) bool { return b.grows(a.job) })
	for i := b.started; i < len(b.picked); i++ {
		if !isGrowing || !b.grows(b.picked[i]) {
			return i
		}
	}
	return -1
}

func (s *slots) needsPlan() bool {
	slotIsIdle := len(s.running) > 0 && s.hasFreeSlot() && s.next() < 0
	callerDecides := s.r.prefer != nil || s.r.most > 0 // It looks at the result of each plan.
	othersWait := s.heldOff != nil || s.c.requested.Load() > 0
	return slotIsIdle && s.mayStart() && !callerDecides && !othersWait
}

// fill starts the plan's next jobs in the free slots.
func (s *slots) fill() {
	for b := s.plan; s.mayStart() && s.hasFreeSlot(); b.started++ {
		i := s.next()
		if i < 0 {
			return
		}
		a := &attempt{job: b.picked[i], from: b}
		b.picked = slices.Insert(slices.Delete(b.picked, i, i+1), b.started, a.job)
		s.running = append(s.running, a)
		go func() {
			a.err = s.c.work(b.ctx, b.snapshot, a.job)
			s.ended <- a
		}()
	}
}

// await returns when a job has ended, or when it is time to look for new work.
func (s *slots) await() {
	if s.tally.exhausted != nil && s.resume == nil && s.r.pauseAfter != nil {
		s.resume = time.After(s.r.pauseAfter(s.tally.exhausted))
	}
	var poked <-chan struct{}
	var gapOver <-chan time.Time
	switch {
	case s.r.report == nil: // A poke is for Run, and must outlast other rounds.
	case len(s.plan.picked) == 0:
		gapOver = time.After(idlePlanGap - time.Since(s.plan.made))
	default:
		poked = s.c.poke
	}
	for intervalOver := time.After(s.c.tuned().Interval); ; {
		select {
		case <-gapOver:
			poked = s.c.poke
			continue
		case a := <-s.ended:
			s.end(a)
		case <-s.resume:
			s.resume, s.tally.exhausted = nil, nil
		case <-poked:
		case <-intervalOver:
		}
		return
	}
}

func (s *slots) end(a *attempt) {
	s.running = slices.DeleteFunc(s.running, func(o *attempt) bool { return o == a })
	s.tally.ran++
	s.noteError(s.c.recordOutcome(a.from.ctx, s.r.tries, a.job, a.err))
	if s.heldOff == nil && needsPause(a.job) && gaveWayToWrites(a.err) {
		s.heldOff = a
	}
}

func (s *slots) noteError(err error) {
	switch {
	case exhausted(err):
		s.tally.exhausted = err
	case err != nil:
		s.tally.errs = append(s.tally.errs, err)
	}
}

func (s *slots) noteTurns() { s.c.takeTurns(s.plan.all, s.plan.picked[:s.plan.started]) }

// liftDeletes ends the deletes whose rows the jobs have removed.
func (s *slots) liftDeletes() {
	if s.plan.ctx.Err() != nil || s.tally.ran == 0 {
		return
	}
	snapshot := s.c.opts.Catalog.Snapshot()
	if err := s.c.lift(s.plan.ctx, snapshot, snapshot.Tenants()); err != nil {
		s.tally.errs = append(s.tally.errs, err)
	}
}
