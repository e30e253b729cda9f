package compactor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/compactor/merge"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/internal/human"
	"herringbone/internal/instrument"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// round says how the plans of a round are made and what of them is run. slots.go runs it.
type round struct {
	now      func() time.Time // nil: the compactor's.
	cleanAll bool             // Also what belongs to other nodes: somebody waits for it here.
	tries    *backoff
	prefer   func(plan.Job) bool // Jobs that run alone if there are any; nil: none.
	most     int                 // Jobs, or a few more if several run at once; 0: as many as a plan is good for.
	admit    func(plan.Job) bool // Reserves space for a job within the size limits. Set by planned; nil admits all.

	// report is set only for the rounds of Run, which can last for hours. It gets the errors so far before each further plan.
	report  func(errs []error)
	running []plan.Job // The jobs of earlier plans that have not ended.
	// pauseAfter is also set only for those rounds. It logs that a job has found something used up, and returns how long no job starts.
	pauseAfter func(exhausted error) time.Duration

	// goesFirst reports whether the size limit of a scope needs a job to run ahead of the others. Set by planned; nil: none does.
	goesFirst func(scope series.Tenant, j plan.Job) bool
	// spareBytes is plan.State.SpareDiskBytes. Set by planned; nil: no limit.
	spareBytes *int64
	// isLimited reports whether a size limit covers a tenant. Set by planned; nil: none does.
	isLimited func(series.Tenant) bool
}

// growsTowardsLimit reports whether a job adds aggregates beside its inputs, and they count towards a size limit.
func (r round) growsTowardsLimit(j plan.Job) bool {
	addsAggregates := j.Kind == plan.Downsample || j.Kind == plan.Merge && len(j.Rules) > 0
	return addsAggregates && !j.DryRun && r.isLimited != nil && r.isLimited(j.Tenant)
}

// isBusy reports whether a job's partition has a running job.
func (r round) isBusy(j plan.Job) bool {
	return slices.ContainsFunc(r.running, func(o plan.Job) bool { return o.Tenant == j.Tenant && o.Partition == j.Partition })
}

// isRunning reports whether a job is one that an earlier plan has started.
func (r round) isRunning(j plan.Job) bool {
	id := j.ID()
	return slices.ContainsFunc(r.running, func(o plan.Job) bool { return o.ID() == id })
}

// hasPriority is goesFirst, except that a job that has failed keeps its ordinary place, or its retries could keep all others from running.
func (r round) hasPriority(scope series.Tenant, j plan.Job) bool {
	return r.goesFirst != nil && r.goesFirst(scope, j) && !r.tries.hasFailed(j)
}

// besideRunning removes the jobs that must not start before a running one has ended.
func (r round) besideRunning(jobs []plan.Job) []plan.Job {
	scopes := func(j plan.Job) []series.Tenant { return []series.Tenant{j.Tenant, retention.WholeStore} }
	reserved := map[series.Tenant]bool{} // The scopes whose working space is kept for a job that waits for its partition.
	for _, j := range jobs {
		for _, scope := range scopes(j) {
			if r.isBusy(j) && r.hasPriority(scope, j) && !r.isRunning(j) {
				reserved[scope] = true
			}
		}
	}
	pauseMayFollow := slices.ContainsFunc(r.running, needsPause) // It would wait for all running jobs.
	isGrowing := slices.ContainsFunc(r.running, r.growsTowardsLimit)
	return slices.DeleteFunc(jobs, func(j plan.Job) bool {
		takesReservedSpace := slices.ContainsFunc(scopes(j), func(scope series.Tenant) bool { return reserved[scope] && !r.hasPriority(scope, j) })
		delaysPause := pauseMayFollow && !j.MergesNewData()
		growsToo := isGrowing && r.growsTowardsLimit(j)
		return r.isBusy(j) || takesReservedSpace || delaysPause || growsToo
	})
}

// fitsOnDisk reports whether so many bytes fit beside the disk's reserve.
func (r round) fitsOnDisk(bytes int64) bool { return r.spareBytes == nil || bytes <= *r.spareBytes }

// bytesRead estimates the size of a job's outputs.
func bytesRead(j plan.Job) (bytes int64) {
	for _, f := range j.FilesRead() {
		bytes += f.Size
	}
	return bytes
}

// reserveSpace reports whether the size limits let a job start, and if so reserves its space.
func (r round) reserveSpace(j plan.Job) bool { return r.admit == nil || r.admit(j) }

// To plan takes as long as there are files, so where many jobs wait, of thousands of small tenants for instance, one
// plan is good for several.
const (
	// partOfPlan: one of so many jobs of a plan is run before the next plan.
	partOfPlan = 16
	// planAge is the age at which a plan is given up: what was flushed since may be more urgent.
	planAge = 10 * time.Second
)

// tally is what became of a round.
type tally struct {
	ran  int     // Jobs, however they ended.
	errs []error // Of jobs that failed, and of files that were set aside.
	// exhausted is the error of a job that found no descriptor, memory or disk space:
	// others may not find any either. nil: there was none.
	exhausted error
}

// planned makes a plan from the newest snapshot, which it returns too.
func (c *Compactor) planned(ctx context.Context, r *round) ([]plan.Job, *manifest.Snapshot, error) {
	if err := c.opts.Catalog.Refresh(ctx); err != nil {
		return nil, nil, fmt.Errorf("plan: %w", err)
	}
	now := c.now
	if r.now != nil {
		now = r.now
	}
	s := c.opts.Catalog.Snapshot()
	at := now()
	quarantined, err := c.scrubber.Quarantined(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("plan: %w", err)
	}
	constraints, err := c.retention.Constraints(ctx, s, at)
	if err != nil {
		return nil, nil, fmt.Errorf("plan: %w", err)
	}
	state, limits := c.planState(s, quarantined, constraints, at), constraints.Limits
	r.spareBytes, r.isLimited = state.SpareDiskBytes, constraints.IsLimited
	if len(limits) > 0 && !r.cleanAll {
		urgent := s.MostFlushed() >= plan.UrgentFlushes
		for scope := range limits {
			limits.SetRewritten(scope, c.addRewritten(scope, 0))
		}
		for _, j := range r.running {
			if !j.DryRun {
				limits.Reserve(j)
			}
		}
		r.admit = func(j plan.Job) bool { return j.DryRun || limits.Admit(j, urgent) }
		r.goesFirst = func(scope series.Tenant, j plan.Job) bool { return limits.GoesFirst(scope, j, urgent) }
	}
	var jobs, blocked []plan.Job
	err = guarded("plan", func() error {
		state.CleanAll, state.Mask = r.cleanAll, maskWith(s, c.deletes.hides)
		c.describeExpired(ctx, s, limits, &state)
		c.describeIndexes(ctx, s, &state)
		jobs = c.plan(state)
		blocked = c.blockedJobs(state)
		overdue := plan.FindOverdue(state, func(id string) plan.RawBytes { return c.findings.of(id).staysRaw })
		c.journal.SetOverdue(retention.OverdueRecords(append(overdue, c.journal.WaitingForWrites(jobs)...)))
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	c.journal.Planned(slices.Concat(jobs, blocked))
	return jobs, s, nil
}

// planState returns what the planner needs to know. It does no I/O.
func (c *Compactor) planState(s *manifest.Snapshot, quarantined map[string]bool, constraints retention.Constraints, now time.Time) plan.State {
	tuned := c.tuned()
	state := plan.State{
		Files: s.All(), Mask: maskWith(s, c.deletes.mayHide), Quarantined: quarantined, Now: now.UnixMilli(),
		Levels: tuned.Levels, CleanNow: c.opts.CleanNow, Iceberg: tuned.Iceberg, IcebergReady: s.IcebergReady,
	}
	state.NoOps, state.Effective = c.findings.sets(s)
	state.Unsplittable, state.TooLarge = c.findings.refused(constraints.AllowsGrowth)
	constraints.Apply(&state)
	return state
}

// freesSpace implements retention.Options.FreesSpace. It is called during a retention run, and must not use c.retention.
func (c *Compactor) freesSpace(ctx context.Context, s *manifest.Snapshot, tenants []series.Tenant, constraints retention.Constraints, now time.Time) (bool, error) {
	quarantined, err := c.scrubber.Quarantined(ctx)
	if err != nil {
		return false, err
	}
	state := c.planState(s, quarantined, constraints, now)
	state.Displacing = c.mayDisplace(s, constraints.Limits)
	state.Files = slices.Values(plan.FilesOf(s, tenants...))
	state.SplitIndex = func(*manifest.File) bool { return true }
	return slices.ContainsFunc(c.plan(state), func(j plan.Job) bool { return j.FreesSpace }), nil
}

// blockedJobs returns the jobs that are due, but need a quarantined file.
func (c *Compactor) blockedJobs(state plan.State) []plan.Job {
	quarantined := state.Quarantined
	if len(quarantined) == 0 {
		return nil
	}
	state.Quarantined = nil
	return slices.DeleteFunc(c.plan(state), func(j plan.Job) bool {
		return !slices.ContainsFunc(j.FilesRead(), func(f *manifest.File) bool { return quarantined[f.ID] })
	})
}

// pick chooses what is run of a plan: this node's first jobs, without those that pause
// after a failure, and those that wait for a running job.
func (c *Compactor) pick(jobs []plan.Job, r round) []plan.Job {
	var first, preferred []plan.Job
	for _, j := range jobs {
		if !r.cleanAll && !c.owns(j) {
			if !c.needsFinding(j) {
				continue
			}
			j.DryRun = true
		}
		switch {
		case !r.tries.ready(j, c.now()):
		case r.prefer != nil && r.prefer(j):
			preferred = append(preferred, j)
		default:
			first = append(first, j)
		}
	}
	if len(preferred) > 0 {
		first = preferred
	}
	return c.admitted(c.order(r.besideRunning(first), r), r)
}

// admitted returns the first jobs, as many as a plan is good for and there is space for.
func (c *Compactor) admitted(jobs []plan.Job, r round) (picked []plan.Job) {
	atOnce := c.tuned().Concurrency
	n := max(atOnce, len(jobs)/partOfPlan)
	if r.most > 0 {
		n = min(n, max(atOnce, r.most))
	}
	// Only the next plan can notice that a size limit needs space, and drop raw samples instead. If more slots added more
	// aggregates before that, the limit could expire history first. So these jobs also run one at a time (slots.next).
	mayGrow := max(1, len(jobs)/partOfPlan)
	var bytes int64
	for _, j := range r.running {
		bytes += bytesRead(j)
	}
	for _, j := range jobs {
		if mayGrow <= 0 && r.growsTowardsLimit(j) {
			continue
		}
		// On a nearly full disk, jobs that would each succeed alone could all fail together. No later job passes one that has to wait.
		sharesDisk := atOnce > 1 && len(r.running)+len(picked) > 0
		if len(picked) == n || sharesDisk && !r.fitsOnDisk(bytes+bytesRead(j)) {
			break
		}
		if !r.reserveSpace(j) {
			continue
		}
		picked, bytes = append(picked, j), bytes+bytesRead(j)
		if r.growsTowardsLimit(j) {
			mayGrow--
		}
	}
	return picked
}

// owns reports whether a job's partition is assigned to this node.
func (c *Compactor) owns(j plan.Job) bool {
	return c.opts.Owns == nil || c.opts.Owns(j.Tenant, j.Partition)
}

// needsFinding reports whether this node makes a dry run of another node's job. A job that changes nothing leaves no trace
// in the catalog. Without a dry run, it would stay in this node's backlog, hold up its size cutoffs, and be missing from its status.
func (c *Compactor) needsFinding(j plan.Job) bool {
	if j.DryRun {
		return true
	}
	onlyAddsAggregates := j.Kind == plan.Coarsen && !j.RemovesInputs()
	mayBeNoOp := j.Kind == plan.DropSamples || onlyAddsAggregates
	return mayBeNoOp && !c.findings.of(j.ID()).effective
}

// order returns jobs, which are in the planner's order, in the order in which they run. Tenants take turns, so that nobody waits for all
// the jobs of another one. A tenant's size limit reorders only that tenant's jobs. The store's limit overrides the turns, because all
// tenants share its working space.
func (c *Compactor) order(jobs []plan.Job, r round) []plan.Job {
	jobs = moveToFront(jobs, func(j plan.Job) bool { return r.hasPriority(j.Tenant, j) })
	slices.SortStableFunc(jobs, func(a, b plan.Job) int { return cmp.Compare(c.turns[a.Tenant], c.turns[b.Tenant]) })
	return moveToFront(inTurn(jobs), func(j plan.Job) bool { return r.hasPriority(retention.WholeStore, j) })
}

// moveToFront returns the selected jobs and then the others, each in their order.
func moveToFront(jobs []plan.Job, selected func(plan.Job) bool) []plan.Job {
	var front, back []plan.Job
	for _, j := range jobs {
		if selected(j) {
			front = append(front, j)
		} else {
			back = append(back, j)
		}
	}
	return append(front, back...)
}

// inTurn puts the first job of each tenant before the second one of any.
func inTurn(jobs []plan.Job) []plan.Job {
	var rounds [][]plan.Job
	had := map[series.Tenant]int{}
	for _, j := range jobs {
		n := had[j.Tenant]
		if n == len(rounds) {
			rounds = append(rounds, nil)
		}
		rounds[n], had[j.Tenant] = append(rounds[n], j), n+1
	}
	return slices.Concat(rounds...)
}

// takeTurns notes who has one now, and forgets who has nothing to do.
func (c *Compactor) takeTurns(jobs, now []plan.Job) {
	turns, last := map[series.Tenant]int{}, 0
	for _, j := range jobs {
		turns[j.Tenant] = c.turns[j.Tenant]
		last = max(last, turns[j.Tenant])
	}
	for _, j := range now {
		turns[j.Tenant] = last + 1
	}
	c.turns = turns
}

// work runs one job. A panic is an error of the job.
func (c *Compactor) work(ctx context.Context, s *manifest.Snapshot, j plan.Job) error {
	tuned := c.tuned()
	j.UseStartTimestamps, j.Ranges = tuned.UseStartTimestamps, min(j.Ranges, tuned.Concurrency)
	if j.DryRun {
		j.Why = "dry run: " + j.Why
	}
	id := c.journal.Begin(j, c.now())
	began := time.Now()
	ctx, span := instrument.Trace(ctx, "compaction job")
	span.Text("job", j.String())
	var res merge.Result
	err := guarded(j.String(), func() (err error) {
		if err := c.retention.CheckRoom(s, j); err != nil {
			return err
		}
		res, err = c.executor.Run(ctx, s, j)
		return err
	})
	result := resultOf(ctx, err)
	c.metrics.ran(j, res, result, time.Since(began))
	c.journal.End(id, res, result, err, time.Since(began))
	if j.Kind == plan.DropSamples {
		c.journal.SetGaveWay(j, gaveWayToWrites(err))
	}
	span.Number("rows_in", res.InputRows)
	span.Number("rows_out", res.OutputRows)
	span.End(err)
	if err != nil {
		return err
	}
	if j.Why == plan.WhyRetention || j.Shrinks {
		c.addRewritten(j.Tenant, res.OutputBytes)
		c.addRewritten(retention.WholeStore, res.OutputBytes)
	}
	if res.Dropped > 0 {
		c.opts.log().Info("replaced raw samples with aggregates", "tenant", j.Tenant, "partition", j.Partition, "days", j.Unit.String(), "samples", res.Dropped)
	}
	c.findings.add(j, res)
	if j.FreesSpace && j.Why == plan.WhyRetention {
		c.countedExpired.Store(true)
	}
	if j.FreesSpace { // A size cutoff may be waiting for it.
		c.retention.RequestRun()
	}
	return nil
}

// recordOutcome acts on a job's error, and returns what people should know of it.
func (c *Compactor) recordOutcome(ctx context.Context, tries *backoff, j plan.Job, err error) error {
	var damaged *merge.DamagedError
	var unreadable *merge.UnreadableError
	switch {
	case err == nil:
		tries.succeeded(j)
		for _, f := range j.FilesRead() {
			c.scrubber.WasRead(f.ID)
		}
		return nil
	case ctx.Err() != nil:
		return nil
	case errors.Is(err, manifest.ErrConflict):
		c.metrics.lostRaces.Inc()
		tries.lost(j, c.now())
		return nil
	case errors.As(err, &damaged):
		tries.lost(j, c.now()) // The next plan leaves the file out, if it is damaged.
		return c.scrubber.Damaged(ctx, damaged.File, damaged.Err)
	case errors.As(err, &unreadable):
		tries.failed(j, c.now())
		return c.scrubber.Unreadable(ctx, unreadable.File, err)
	case exhausted(err):
		tries.exhausted(j, c.now())
		return err
	default:
		tries.failed(j, c.now())
		return err
	}
}

// resultOf names how a job ended.
func resultOf(ctx context.Context, err error) string {
	var damaged *merge.DamagedError
	switch {
	case err == nil:
		return "done"
	case ctx.Err() != nil:
		return "stopped"
	case errors.Is(err, manifest.ErrConflict):
		return "lost_race"
	case errors.As(err, &damaged):
		return "damaged_input"
	default:
		return "failed"
	}
}

// lost reports whether err is a lost race, and counts it: whoever was first has
// changed what the plan was made from.
func (c *Compactor) lost(err error) bool {
	if errors.Is(err, manifest.ErrConflict) {
		c.metrics.lostRaces.Inc()
		return true
	}
	return false
}

// liftMost bounds what one edit lifts; what is left is lifted next time.
const liftMost = 500

// LiftDone ends the deletes that have nothing left to hide: their receipts then
// say that the rows are removed.
func (c *Compactor) LiftDone(ctx context.Context) error {
	s := c.opts.Catalog.Snapshot()
	tenants, err := c.tombstoneTenants(ctx, s)
	if err != nil {
		return fmt.Errorf("revoke tombstones: %w", err)
	}
	return c.lift(ctx, s, tenants)
}

// lift is LiftDone for some tenants.
func (c *Compactor) lift(ctx context.Context, s *manifest.Snapshot, tenants []series.Tenant) error {
	edit := manifest.Edit{Token: "lift/" + ulid.Make().String(), Base: s.Version()}
	for _, t := range tenants {
		for _, ts := range s.Tombstones(t) {
			if ts.Cause == manifest.Deleted && len(edit.Lift) < liftMost && c.hiddenBy(s, ts) == nil {
				edit.Lift = append(edit.Lift, ts.ID)
			}
		}
	}
	if len(edit.Lift) == 0 {
		return nil
	}
	if _, err := c.opts.Catalog.Commit(ctx, edit); err != nil && !c.lost(err) {
		return fmt.Errorf("revoke %s: %w", human.Count(len(edit.Lift), "tombstone"), err)
	}
	return nil
}

// hiddenBy returns a file of which a delete request may hide rows, or nil if there is none.
func (c *Compactor) hiddenBy(s *manifest.Snapshot, ts *manifest.Tombstone) *manifest.File {
	for _, kind := range s.Kinds(ts.Tenant) {
		for _, f := range s.Files(ts.Tenant, kind, ts.MinT, ts.MaxT, ts.Matchers...) {
			if c.deletes.mayHide(ts, f) {
				return f
			}
		}
	}
	return nil
}

// tombstoneTenants is the tenants with files, and those without any that have
// deletes all the same.
func (c *Compactor) tombstoneTenants(ctx context.Context, s *manifest.Snapshot) ([]series.Tenant, error) {
	tenants := s.Tenants()
	receipts, err := c.opts.Catalog.Receipts(ctx, "", receiptsLimit)
	if err != nil {
		return nil, err
	}
	for _, r := range receipts {
		if r.Done == 0 && !slices.Contains(tenants, r.Tenant) {
			tenants = append(tenants, r.Tenant)
		}
	}
	return tenants, nil
}

// CleanTombstones rewrites every file in which a delete hides rows. It returns when
// that is done for all deletes that existed when it was called. It does the work
// itself; a job that Run has begun ends first.
func (c *Compactor) CleanTombstones(ctx context.Context) error {
	if err := c.opts.Catalog.Refresh(ctx); err != nil {
		return fmt.Errorf("clean tombstones: %w", err)
	}
	until := c.opts.Catalog.Snapshot().Version()
	var errs []error
	tries, retried := newBackoff(), until
	for {
		unchecked := c.checkDeletes(ctx)
		left := c.uncleaned(until)
		if left == nil {
			return c.LiftDone(ctx)
		}
		t, err := c.round(ctx, round{cleanAll: true, tries: tries, prefer: left.touches})
		if errs = append(errs, t.errs...); t.exhausted != nil {
			errs = append(errs, t.exhausted)
		}
		switch {
		case err != nil:
			return fmt.Errorf("clean tombstones: %w", err)
		case t.ran == 0 && c.uncleaned(until) == nil: // Another node did it.
		case t.ran == 0 && len(errs) == 0 && c.opts.Catalog.Snapshot().Version() > retried: // It may have lost races to another node.
			tries, retried = newBackoff(), c.opts.Catalog.Snapshot().Version()
		case t.ran == 0:
			errs = append(errs, unchecked, fmt.Errorf("file %s still contains rows covered by delete request %s", left.file.Name, left.tombstones[0].ID))
			return fmt.Errorf("clean tombstones: %w", errors.Join(errs...))
		}
	}
}

// uncleaned holds deletes, and files with rows that they hide.
type uncleaned struct {
	tombstones []*manifest.Tombstone
	file       *manifest.File // One that the first tombstone hides rows of.
}

// uncleaned returns the deletes up to a version that still hide rows, or nil.
func (c *Compactor) uncleaned(until int64) *uncleaned {
	s := c.opts.Catalog.Snapshot()
	var u uncleaned
	for _, t := range s.Tenants() {
		for _, ts := range s.Tombstones(t) {
			if ts.Cause != manifest.Deleted || ts.Seq > until {
				continue
			}
			file := c.hiddenBy(s, ts)
			if file == nil {
				continue
			}
			if len(u.tombstones) == 0 {
				u.file = file
			}
			u.tombstones = append(u.tombstones, ts)
		}
	}
	if len(u.tombstones) == 0 {
		return nil
	}
	return &u
}

// touches reports whether a job removes hidden rows.
func (u *uncleaned) touches(j plan.Job) bool {
	for _, in := range j.Inputs {
		for _, ts := range u.tombstones {
			if in.Remove && ts.Hides(in.File) {
				return true
			}
		}
	}
	return false
}
