package storage

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oklog/ulid/v2"
	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/human"
	"herringbone/internal/work"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// Delete hides the samples and exemplars of matching series in minT … maxT
// (milliseconds, both included) from every read that begins after it returned.
// What was acknowledged before the call is hidden, what is written after the
// return is not; a write at the same time may be either. Compaction takes the
// rows out of the files later.
//
// The tombstone it returns is the receipt: catalog.Receipt tells by its ID what
// became of it. Hidden counts the rows that were visible and that the delete
// hides, duplicates that are in several files included; it is exact unless a
// compaction of the same files is committed at the same time. The rows of a
// damaged or missing file are hidden and cannot be counted: Hidden is then a lower
// bound, and the log names the file.
//
// If nothing is left for it to hide, the tombstone is Done. What only rules of
// retention hide is left: it would be seen again when they are relaxed.
//
// Errors: no matcher that some label must satisfy, minT after maxT, or a range that CheckDelete rejects, wraps
// series.ErrInvalid; series.ErrLimit if too many requests are pending; series.ErrNotReady before Replay, after Close and during a long WAL recovery. After any
// other error the delete may have happened; repeating it is harmless.
func (s *Store) Delete(ctx context.Context, t series.Tenant, minT, maxT int64, matchers []*promlabels.Matcher) (manifest.Tombstone, error) {
	receipts, err := s.DeleteEach(ctx, t, minT, maxT, matchers)
	if err != nil {
		return manifest.Tombstone{}, err
	}
	return receipts[0], nil
}

// DeleteEach is Delete for each of several selectors, with one flush for all of them. It returns their receipts in order.
// After an error, it returns those of the selectors before the one that failed.
func (s *Store) DeleteEach(ctx context.Context, t series.Tenant, minT, maxT int64, selectors ...[]*promlabels.Matcher) ([]manifest.Tombstone, error) {
	return s.delete(ctx, t, minT, maxT, selectors, false)
}

// delete is DeleteEach. The erasure of a tenant is exempt from the limits on requests.
func (s *Store) delete(ctx context.Context, t series.Tenant, minT, maxT int64, selectors [][]*promlabels.Matcher, erasure bool) ([]manifest.Tombstone, error) {
	defer s.note.settle(ctx, s.allFlushed)
	var receipts []manifest.Tombstone
	err := retryDuringRecovery(ctx, func() error {
		var pending []*deletion
		for _, matchers := range selectors[len(receipts):] {
			pending = append(pending, &deletion{Store: s, erasure: erasure, tombstone: manifest.Tombstone{
				ID: ulid.Make().String(), Tenant: t, Cause: manifest.Deleted, Matchers: matchers,
				MinT: minT, MaxT: maxT, Created: s.now().UnixMilli(),
			}})
		}
		committed, err := s.runDeletions(ctx, t, pending)
		receipts = append(receipts, committed...)
		return err
	})
	if len(receipts) > 0 {
		s.freeDeletedSeries(ctx)
	}
	for i := range receipts {
		s.metrics.deletes.Inc()
		s.metrics.deletedRows.Add(float64(receipts[i].Hidden))
	}
	if err != nil {
		return receipts, fmt.Errorf("delete series: %w", err)
	}
	return receipts, nil
}

const (
	// maxRecoveryWait is how long a delete waits for WAL recoveries. The lease of a node that has crashed expires sooner.
	maxRecoveryWait = 40 * time.Second
	recoveryPoll    = 100 * time.Millisecond
)

// retryDuringRecovery calls try again while it fails with catalog.ErrRecovering.
func retryDuringRecovery(ctx context.Context, try func() error) error {
	for began := time.Now(); ; {
		err := try()
		if !errors.Is(err, catalog.ErrRecovering) || time.Since(began) > maxRecoveryWait {
			return err
		}
		if work.Sleep(ctx, recoveryPoll) != nil {
			return errors.Join(err, ctx.Err())
		}
	}
}

// deletion is one attempt to delete one selector.
type deletion struct {
	*Store
	tombstone manifest.Tombstone
	erasure   bool

	recoveries int64 // See manifest.Edit.Recoveries.

	counted map[string]hidden // By file ID: what the delete hides there.
}

// runDeletions flushes once, and then commits one tombstone after the other. It returns the receipts of those that it committed.
//
// Sharing the flush is safe because nothing bounds the time between the flush and the commit of a single delete either. What is
// written in between was not acknowledged before the call, and each commit fails if a WAL recovery has begun since the flush.
func (s *Store) runDeletions(ctx context.Context, t series.Tenant, list []*deletion) (receipts []manifest.Tombstone, err error) {
	if len(list) == 0 {
		return nil, nil
	}
	requests := make([]shardrpc.Delete, len(list))
	for i, d := range list {
		if err := d.validate(); err != nil {
			return nil, err
		}
		requests[i] = shardrpc.Delete{ID: d.tombstone.ID, Matchers: d.tombstone.Matchers}
	}
	if err := s.catalog.CatchUp(ctx); err != nil {
		return nil, err
	}
	stopAnnouncing, err := s.announceDelete(ctx, t)
	if err != nil {
		return nil, err
	}
	defer stopAnnouncing()
	if err := s.refreshLayout(ctx); err != nil {
		return nil, err
	}
	recoveries, err := s.catalog.Recoveries(ctx)
	if err != nil {
		return nil, err
	}
	r := series.TimeRange{MinT: list[0].tombstone.MinT, MaxT: list[0].tombstone.MaxT}
	if err := errors.Join(s.flushOthers(ctx, t, shardrpc.FlushForDelete(t, r, requests...)), s.catalog.Current(ctx)); err != nil {
		return nil, err
	}
	local := s.holds(t) // Otherwise this node's flushes do not concern the tenant, and may be failing.
	if local {
		if err := s.flushForDelete(ctx, t, r, requests); err != nil {
			return nil, err
		}
	}
	for _, d := range list {
		d.recoveries = recoveries
		commit := d.commitLocked
		if local {
			commit = d.countAndCommit
		}
		receipt, err := commit(ctx)
		if err != nil {
			return receipts, err
		}
		receipts = append(receipts, receipt)
	}
	return receipts, nil
}

func (d *deletion) countAndCommit(ctx context.Context) (manifest.Tombstone, error) {
	// Counting can take long: it is done while flushes go on, and again for what
	// is new while they stand still.
	if _, err := d.count(ctx, d.catalog.Snapshot()); err != nil {
		return manifest.Tombstone{}, err
	}
	return d.commit(ctx)
}

func (d *deletion) validate() error {
	t := &d.tombstone
	if err := t.Validate(); err != nil {
		return err
	}
	for _, m := range t.Matchers {
		if !m.Matches("") {
			return nil
		}
	}
	return series.Errorf(series.ErrInvalid, "at least one matcher must not match the empty string")
}

// flushMatching brings matching samples out of memory, which tombstones do not reach.
// An active generation without any of it stays: what comes to it from now on was
// not acknowledged before the call, and its files will be newer than the
// tombstone. Frozen ones, which it may have become one of by now, are flushed in
// any case: at the latest by commit. So is an active one whose log broke: a write
// that failed may be in the log alone, and a restart would bring it back.
// Records that only another replica has may match too, so their generations are flushed.
func (s *Store) flushMatching(ctx context.Context, t series.Tenant, r series.TimeRange, requests []shardrpc.Delete) error {
	if err := s.opts.Peers.Current(ctx); err != nil {
		return err
	}
	unseen, err := s.opts.Peers.Unseen(ctx)
	if err != nil {
		return err
	}
	if unseen > 0 {
		return s.flushThrough(ctx, unseen)
	}
	view, err := s.View()
	if err != nil {
		return err
	}
	active := view.Generations[len(view.Generations)-1]
	var holds bool
	for _, request := range requests {
		holds, err = active.Holds(ctx, t, series.Query{Matchers: request.Matchers, MinT: r.MinT, MaxT: r.MaxT})
		if holds || err != nil {
			break
		}
	}
	view.Close()
	switch {
	case err != nil:
		return err
	case holds:
		return s.Flush(ctx)
	default:
		return s.FlushDue(ctx)
	}
}

// flushThrough moves the shard's WAL position past a generation, and past the active one. A replica's flush moves it only
// to the number of the flushed generation, so one with at least that number must be flushed, even if it is empty.
func (s *Store) flushThrough(ctx context.Context, generation uint64) error {
	if err := s.Follow(generation); err != nil {
		return err
	}
	active, err := s.Generation() // Following another replica, this node may have skipped that number.
	if err != nil {
		return err
	}
	if err := s.Follow(active + 1); err != nil {
		return err
	}
	return s.FlushFrozen(ctx)
}

// commit adds the tombstone. Meanwhile no generation is between the commit of its files
// and its removal: memory would show what the tombstone hides.
func (d *deletion) commit(ctx context.Context) (receipt manifest.Tombstone, err error) {
	err = d.withoutFlush(ctx, func() (err error) {
		receipt, err = d.commitLocked(ctx)
		return err
	})
	return receipt, err
}

// commitLocked is commit while no flush can begin.
func (d *deletion) commitLocked(ctx context.Context) (manifest.Tombstone, error) {
	none := manifest.Tombstone{}
	before := d.catalog.Snapshot()
	if err := d.checkLimits(ctx, before); err != nil {
		return none, err
	}
	sum, err := d.count(ctx, before)
	if err != nil {
		return none, err
	}
	d.tombstone.Hidden = sum.rows
	after, err := d.commitExact(ctx, manifest.Edit{Token: "delete/" + d.tombstone.ID, Tombstones: []manifest.Tombstone{d.tombstone}, Recoveries: &d.recoveries})
	if err != nil {
		return none, err
	}
	// Where somebody else committed in between, there may be a file that was not
	// looked at: whoever lifts tombstones that hide nothing will see.
	if !sum.needed && after.Version() == before.Version()+1 {
		_, err := d.catalog.Commit(ctx, manifest.Edit{Token: "lift/" + d.tombstone.ID, Base: after.Version(), Lift: []string{d.tombstone.ID}})
		if err != nil && !errors.Is(err, manifest.ErrConflict) { // The compactor has lifted it, or will check it again.
			return none, err
		}
	}
	return d.catalog.Receipt(ctx, d.tombstone.ID)
}

// maxPendingBytes bounds a tenant's delete requests that compaction has not completed. Every node holds them in memory.
const maxPendingBytes = 4 << 20

// checkLimits returns an error if the request would exceed maxPendingBytes, or too many are kept for a node that is away.
func (d *deletion) checkLimits(ctx context.Context, s *manifest.Snapshot) error {
	if d.erasure {
		return nil
	}
	size := requestBytes(&d.tombstone)
	if size > maxPendingBytes {
		return series.Errorf(series.ErrInvalid, "the selector is larger than %s: split it into several requests", human.Bytes(maxPendingBytes))
	}
	for _, t := range s.Tombstones(d.tombstone.Tenant) {
		if t.Cause == manifest.Deleted {
			size += requestBytes(t)
		}
	}
	if size > maxPendingBytes {
		return series.Errorf(series.ErrLimit, "the pending delete requests of tenant %s would exceed %s: retry after compaction has completed them",
			d.tombstone.Tenant, human.Bytes(maxPendingBytes))
	}
	return d.catalog.CheckUnapplied(ctx, d.tombstone.Tenant)
}

// requestBytes estimates the size of a delete request.
func requestBytes(t *manifest.Tombstone) int {
	const perRequest, perMatcher = 256, 32
	size := perRequest
	for _, m := range t.Matchers {
		size += perMatcher + len(m.Name) + len(m.Value)
	}
	return size
}

// count returns what the delete hides in the files of a snapshot.
func (d *deletion) count(ctx context.Context, snapshot *manifest.Snapshot) (sum hidden, err error) {
	t := d.tombstone
	t.Seq = snapshot.Version() + 1 // So that it hides what is there.
	counted := map[string]hidden{}
	record := func(f *manifest.File, h hidden) {
		counted[f.ID] = h
		sum.rows += h.rows
		sum.needed = sum.needed || h.needed
	}
	add := func(files []*manifest.File) error {
		var fresh []*manifest.File
		for _, f := range files {
			if h, known := d.counted[f.ID]; known {
				record(f, h)
			} else {
				fresh = append(fresh, f)
			}
		}
		results := make([]hidden, len(fresh))
		err := d.files.EachFile(ctx, fresh, func(ctx context.Context, i int) (err error) {
			results[i], err = d.look(ctx, fresh[i], &t, snapshot.Mask(fresh[i]))
			return err
		})
		for i, f := range fresh {
			record(f, results[i])
		}
		return err
	}
	var withRows []*manifest.File
	for _, kind := range snapshot.Kinds(t.Tenant) {
		if kind != manifest.Exemplars {
			withRows = append(withRows, snapshot.Files(t.Tenant, kind, t.MinT, t.MaxT, t.Matchers...)...)
		}
	}
	err = add(withRows)
	if err == nil && !sum.needed { // Exemplars are not counted, so they can only show that the tombstone is needed.
		err = add(snapshot.Files(t.Tenant, manifest.Exemplars, t.MinT, t.MaxT, t.Matchers...))
	}
	if err != nil {
		return hidden{}, fmt.Errorf("count deleted rows: %w", err)
	}
	d.counted = counted
	return sum, nil
}

// look is hiddenIn, but damage does not hinder a delete: nothing is read to hide
// rows. They may be there, so the tombstone stays as long as the file.
func (d *deletion) look(ctx context.Context, f *manifest.File, t *manifest.Tombstone, mask manifest.Mask) (hidden, error) {
	h, err := hiddenIn(ctx, d.files, f, t, mask)
	if errors.Is(err, series.ErrCorrupt) {
		d.log.Warn("delete request covers a corrupt file; its row count excludes that file", "delete", t.ID, "file", f.Name, "err", err)
		return hidden{needed: true}, nil
	}
	return h, err
}

// hidden is what a tombstone of a delete hides.
type hidden struct {
	// rows were visible before: of samples, and of aggregates that are all that is
	// left of samples.
	rows int64
	// needed: there may be rows or exemplars that no delete before it hides. Rules
	// of retention may hide them, and will not when they are relaxed.
	needed bool
}

// hiddenIn tells what t hides in one file and mask, of the tombstones before it,
// does not.
func hiddenIn(ctx context.Context, opened *read.FileCache, f *manifest.File, t *manifest.Tombstone, mask manifest.Mask) (h hidden, err error) {
	if !t.Hides(f) {
		return hidden{}, nil
	}
	if f.Kind == manifest.Exemplars { // They are not counted.
		h.needed, err = opened.HidesExemplars(ctx, f, t, mask.Deletes())
		return h, err
	}
	var n int64
	if f.Kind.Resolution() == 0 || f.SamplesDropped { // Other rows tell of samples that are counted.
		if n, err = opened.CountHidden(ctx, f, t, mask); err != nil {
			return hidden{}, err
		}
	}
	h.rows = n
	if deletes := mask.Deletes(); n == 0 && len(deletes) < len(mask) {
		if n, err = opened.CountHidden(ctx, f, t, deletes); err != nil {
			return hidden{}, err
		}
	}
	h.needed = n > 0
	return h, nil
}
