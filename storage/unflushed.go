package storage

import (
	"context"
	"fmt"
	"math"
	"slices"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/head"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// Unflushed returns the matching series in memory, and nothing of files: what a
// reader of files must add to see every sample whose Append had returned. The
// caller takes it before Snapshot; taken after, a flush between the two would hide
// what it moves. Samples can then be both here and in a file: what is here was
// written later, or is the same.
//
// Nothing in the set is hidden by a tombstone of a Snapshot, if no tombstone came
// meanwhile: Snapshot.TombstonesVersion is then the same before Unflushed and
// after it. Otherwise the caller asks again.
//
// The set is as that of Select. It holds on to the memory of what it found until
// it is dropped.
func (s *Store) Unflushed(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	var remote [][]read.MemorySeries
	view, err := s.unflushedView(ctx, t, head.NeedSamples(q.MinT, q.MaxT), func() (err error) {
		remote, err = s.shards.Select(ctx, t, q)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("select unflushed series: %w", err)
	}
	defer view.Close()
	set, err := read.SelectInMemory(ctx, view, remote, t, q)
	if err != nil {
		return nil, fmt.Errorf("select unflushed series: %w", err)
	}
	return set, nil
}

// unflushedView returns what is in memory and not in files, for a caller who takes the snapshot
// next. That is current then.
func (s *Store) unflushedView(ctx context.Context, t series.Tenant, need head.Need, ask read.AskShards) (*head.View, error) {
	if err := s.current(ctx, t); err != nil {
		return nil, err
	}
	view, err := s.viewAfterShards(ctx, t, need, ask)
	if err != nil {
		return nil, err
	}
	view.DropFlushed(s.Flushed())
	return view, nil
}

// MemoryVersion is a state of what is only in memory, for readers that keep that in a form of their
// own and ask what has changed since. The zero value is none: everything has changed since.
type MemoryVersion struct {
	oldest uint64 // Generation.
	clock  uint64 // Of head.Written.
}

// UnflushedChange is what a reader that had all of one version needs for another.
type UnflushedChange struct {
	// Version is what UnflushedSince is asked for next.
	Version MemoryVersion
	// Times have changed, sorted and disjoint; of others the reader has everything. All means that it
	// is to drop what it has: some of that may be in files now.
	Times []series.TimeRange
	All   bool
	// Set has the matching series with samples from the first to the last of Times. It is nil if
	// nothing has changed, and needs no Close.
	Set series.Set
}

// UnflushedSince returns what is only in memory of the matching series and was written after a
// version, with everything that was acknowledged before the call. As to files and tombstones it is as
// Unflushed.
func (s *Store) UnflushedSince(ctx context.Context, t series.Tenant, since MemoryVersion, matchers []*promlabels.Matcher) (c UnflushedChange, err error) {
	q := series.Query{Matchers: matchers, MinT: math.MinInt64, MaxT: math.MaxInt64}
	clock := s.written.Of(t).Now() // First: what is written while the samples are read is told of again.
	var remote [][]read.MemorySeries
	view, err := s.unflushedView(ctx, t, head.NeedEverything(), func() (err error) {
		remote, err = s.shards.Select(ctx, t, q)
		return err
	})
	if err != nil {
		return c, fmt.Errorf("select unflushed series: %w", err)
	}
	defer view.Close()
	// What other nodes sent cannot be kept: they do not tell when it is flushed.
	if len(view.Generations) > 0 && !slices.ContainsFunc(remote, func(list []read.MemorySeries) bool { return len(list) > 0 }) {
		c.Version = MemoryVersion{view.Generations[0].Number, clock}
	}
	c.All = c.Version.oldest == 0 || c.Version.oldest != since.oldest
	c.Times = []series.TimeRange{{MinT: q.MinT, MaxT: q.MaxT}}
	if !c.All {
		c.Times = s.written.Of(t).Since(since.clock, metricGroups(matchers), q.MinT, q.MaxT)
	}
	if len(c.Times) == 0 {
		return c, nil
	}
	q.MinT, q.MaxT = c.Times[0].MinT, c.Times[len(c.Times)-1].MaxT
	c.Set, err = read.SelectInMemory(ctx, view, remote, t, q)
	if err != nil {
		return c, fmt.Errorf("select unflushed series: %w", err)
	}
	return c, nil
}
