package compactor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/compactor/plan"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file orders the jobs that drop raw samples with writes and deletes.
//
// An aggregate that has replaced raw samples spans the time from its first to its last sample. Queries ignore a raw sample in that
// span, and a delete that touches it removes all of it. So no span may come to cover an acknowledged sample that the job did not
// read, or a part of a delete that it did not apply. That concerns every job that makes or joins spans: DropSamples, also when it
// replaces finer aggregates, and the merges of its outputs.
//
// # Writes
//
// When the job has verified its outputs, it takes these steps:
//
//	J1  Announce the period in the catalog.
//	J2  Give way if any node has unflushed samples in the period, of series that belong in the job's partition.
//	J3  Refresh the snapshot. Give way if the period has new raw files that may have such series.
//	J4  Commit. The same transaction ends the announcement, and fails if it has ended already.
//
// A write with samples that are old enough to be dropped (remote/pipeline/downsampled.go) takes these:
//
//	W1  Reject the samples inside a span, and append the others.
//	W2  Cancel the announcements for their times, and then refresh the snapshot.
//	W3  Acknowledge, unless an appended sample is now inside a span. Otherwise fail with 503. The retry is decided by W1.
//
// An announcement has these states. Each transition is one catalog transaction, so exactly one of the last two happens:
//
//	none      → announced  J1
//	announced → committed  J4
//	announced → cancelled  W2, the job giving way, or the J1 of another job for the same files
//
// An acknowledged write is safe in each state that its W2 can find:
//
//   - None: the append was complete before J1. J2 finds the samples in memory, or they were flushed and J3 finds their file.
//     J2 comes first, because a flush commits its files before it frees the memory.
//   - Announced or cancelled: J4 fails.
//   - Committed: the refreshed snapshot has the new spans, so W3 sees them.
//
// No write waits for a job, so an announcement needs no term, and no clock decides between a write and a commit. The announcement
// of a job that has crashed stays until a write cancels it or the next job replaces it.
// So a steady writer can hold off a job indefinitely. If a size limit needs the job, pausewrites.go stops that writer for a while.
//
// Live writes skip W1 to W3, and need no catalog. retention.Admission.DropHorizon decides which samples are old enough.
// The recovery of an old WAL takes the steps for all of its samples, and keeps a segment that has rejected ones.
//
// Two kinds of node are outside the protocol. A node that knows of no dropping rule, neither from its configuration nor from the
// catalog, takes its writes for live ones. A node that an administrator has forgotten is not asked in J2, and may return and flush.
// Their samples can end up inside a span, where they stay raw and are reported as plan.RawLate.
//
// # Deletes
//
// A delete checks that its range splits no span (storage/deleterange.go). Whichever of a delete and a job commits second finds the
// other one in its transaction, and starts again (storage/catalog/drops.go).

// The reasons for giving way in J2 and J3.
var (
	errUnflushedSamples = series.Errorf(manifest.ErrConflict, "the period has unflushed samples")
	errNewSamples       = series.Errorf(manifest.ErrConflict, "the period has new raw samples")
)

// gaveWayToWrites reports whether a job ended because samples were written to its period.
func gaveWayToWrites(err error) bool {
	return errors.Is(err, errUnflushedSamples) || errors.Is(err, errNewSamples) || errors.Is(err, catalog.ErrDropCancelled)
}

// dropOrder implements merge.DropOrder.
type dropOrder struct{ *Compactor }

// Check is J2 and J3. The executor also calls it before the job, so that it does not work for minutes in vain.
func (c dropOrder) Check(ctx context.Context, planned *manifest.Snapshot, j *plan.Job) error {
	minT, maxT := j.Unit.First(), j.Unit.End()-1
	if err := c.checkUnflushed(ctx, j, minT, maxT); err != nil {
		return err
	}
	if err := c.opts.Catalog.Refresh(ctx); err != nil {
		return err
	}
	isNew := func(f *manifest.File) bool {
		if planned.Has(f) {
			return false
		}
		// A flush can put the job's series into another partition if the partitioning has changed. A merge there adds no samples.
		repartitioned := !slices.Equal(series.TemplateOf(f.Partition), series.TemplateOf(j.Partition))
		addsSamples := f.Flushed() || f.Seq > planned.Version()
		return f.Partition == j.Partition || repartitioned && addsSamples
	}
	if slices.ContainsFunc(c.opts.Catalog.Snapshot().Files(j.Tenant, manifest.Samples, minT, maxT), isNew) {
		return errNewSamples
	}
	return nil
}

func (c dropOrder) checkUnflushed(ctx context.Context, j *plan.Job, minT, maxT int64) error {
	if c.opts.HasUnflushed == nil {
		return nil
	}
	found, err := c.opts.HasUnflushed(ctx, j.Tenant, j.Partition, minT, maxT)
	if err != nil {
		return fmt.Errorf("look for unflushed samples: %w", err)
	}
	if !found {
		return nil
	}
	return errUnflushedSamples
}

// withdrawWithin bounds the withdrawal of an announcement, which is also attempted when the job was told to stop.
const withdrawWithin = 5 * time.Second

// Commit is J1 to J4.
func (c dropOrder) Commit(ctx context.Context, planned *manifest.Snapshot, j *plan.Job, commit func(*manifest.Drop) error) error {
	d := manifest.Drop{ID: ulid.Make().String(), Tenant: j.Tenant, Partition: j.Partition, MinT: j.Unit.First(), MaxT: j.Unit.End() - 1}
	if err := c.opts.Catalog.AnnounceDrop(ctx, d); err != nil {
		return err
	}
	err := c.Check(ctx, planned, j)
	if err == nil {
		err = commit(&d)
	}
	if err != nil {
		c.withdraw(ctx, d)
	}
	return err
}

func (c dropOrder) withdraw(ctx context.Context, d manifest.Drop) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawWithin)
	defer cancel()
	_ = c.opts.Catalog.WithdrawDrop(ctx, d) // An announcement that stays blocks nothing, and a pause lapses.
}
