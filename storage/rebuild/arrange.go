package rebuild

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/oklog/ulid/v2"

	"herringbone/storage/catalog"
)

// arrange chooses files and says in which order they were written. Their IDs rise with time.
func (w *work) arrange(ctx context.Context) error {
	slices.SortFunc(w.found, func(a, b *found) int { return cmp.Compare(a.ID, b.ID) })
	if !w.Copy.IsZero() {
		return w.follow(ctx)
	}
	w.leaveReplaced()
	w.leaveAggregates()
	w.guessOrder()
	return nil
}

// follow orders the files that the copy does not list. Such a file was either committed after the copy,
// or left behind by a flush that was never committed and was repeated. So each file goes after
// everything in the copy, except for flushes and deletes that happened after it was written.
func (w *work) follow(ctx context.Context) error {
	s := w.catalog.Snapshot()
	removed, err := w.catalog.Deleted(ctx, everything, math.MaxInt32)
	if err != nil {
		return err
	}
	flushed := slices.Collect(s.All())
	compacted := slices.DeleteFunc(slices.Clone(flushed), func(f *catalog.File) bool { return f.Level == 0 })
	for i := range removed {
		flushed = append(flushed, &removed[i].File)
	}
	flushed = slices.DeleteFunc(flushed, func(f *catalog.File) bool { return f.Level > 0 })
	receipts, err := w.catalog.Receipts(ctx, "", math.MaxInt32)
	if err != nil {
		return err
	}
	for i, f := range w.found {
		f.Seq = s.Version() + 1 + int64(i)
		for _, later := range flushed {
			if later.ID > f.ID && later.Tenant == f.Tenant && later.MinT <= f.MaxT && later.MaxT >= f.MinT {
				f.Seq = max(1, min(f.Seq, later.Seq-1))
			}
		}
		// A compacted file can combine writes from before and after a lost flush.
		if (w.Incomplete() || f.omitted) && slices.ContainsFunc(compacted, func(c *catalog.File) bool {
			return c.Created > f.Created && c.Tenant == f.Tenant && c.MinT <= f.MaxT && c.MaxT >= f.MinT
		}) {
			w.Unordered = append(w.Unordered, f.Name)
		}
		for _, t := range s.Tombstones(f.Tenant) {
			if t.Created > f.Created {
				f.Seq = max(1, min(f.Seq, t.Seq-1))
			}
		}
	}
	for _, t := range receipts {
		if t.Done != 0 {
			w.revive(t)
		}
	}
	return nil
}

// revive repeats a completed delete, at its original place in the order of writes, if a file that was
// written before it may hold matching samples.
func (w *work) revive(t catalog.Tombstone) {
	needed := false
	for _, f := range w.found {
		before := f.File
		if before.Seq = min(f.Seq, max(1, t.Seq-1)); t.Created > f.Created && t.Hides(&before) {
			f.Seq, needed = before.Seq, true
		}
	}
	if needed {
		t.ID, t.Done, t.Hidden, t.Purged, t.Rewritten = ulid.Make().String(), 0, 0, 0, 0
		w.revived = append(w.revived, t)
	}
}

// leave drops files that are not needed.
func (w *work) leave(not func(*found) bool) {
	before := len(w.found)
	w.found = slices.DeleteFunc(w.found, not)
	w.Left += before - len(w.found)
}

// leaveReplaced drops compacted files that a later one replaced: those of one partition and
// level have no series and time in common, unless one was made of the other.
func (w *work) leaveReplaced() {
	later := map[catalog.File][]*found{}
	replaced := map[string]bool{}
	for _, f := range slices.Backward(w.found) {
		if f.Level == 0 {
			continue
		}
		place := catalog.File{Tenant: f.Tenant, Kind: f.Kind, Day: f.Day, Days: f.Days, Partition: f.Partition, Level: f.Level}
		if slices.ContainsFunc(later[place], func(l *found) bool { return overlap(f, l) }) {
			replaced[f.ID] = true
		}
		later[place] = append(later[place], f)
	}
	w.leave(func(f *found) bool { return replaced[f.ID] })
}

// overlap reports whether files have series and times in common, as far as their ranges tell.
// Where a metric was cut, the last name of one file is the first of the next.
func overlap(a, b *found) bool {
	return a.MinT <= b.MaxT && b.MinT <= a.MaxT && a.MaxName > b.MinName && b.MaxName > a.MinName
}

// leaveAggregates keeps aggregates only where most of the samples that they tell of are gone:
// others are made again. Of several for one time it keeps the finest, and the last of these.
func (w *work) leaveAggregates() {
	type place struct{ tenant, partition string }
	samples, kept := map[place][]*found{}, map[place][]*found{}
	var aggregates []*found
	for _, f := range w.found {
		if f.Kind == catalog.Samples {
			p := place{string(f.Tenant), f.Partition}
			samples[p] = append(samples[p], f)
		} else if f.Kind.Resolution() > 0 {
			aggregates = append(aggregates, f)
		}
	}
	slices.SortFunc(aggregates, func(a, b *found) int {
		return cmp.Or(cmp.Compare(a.Kind.Resolution(), b.Kind.Resolution()), cmp.Compare(b.ID, a.ID))
	})
	for _, f := range aggregates {
		p := place{string(f.Tenant), f.Partition}
		there := int64(0)
		for _, s := range samples[p] {
			if s.MinT <= f.MaxT && f.MinT <= s.MaxT {
				there += s.Rows
			}
		}
		f.SamplesDropped = 2*there < f.counted && !slices.ContainsFunc(kept[p], func(k *found) bool { return overlap(f, k) })
		if f.SamplesDropped {
			kept[p] = append(kept[p], f)
		} else {
			w.Aggregates++
		}
	}
	w.leave(func(f *found) bool { return f.Kind.Resolution() > 0 && !f.SamplesDropped })
}

// between is how many flushed files can have an order between two numbers of compacted ones.
const between = 1 << 12

// guessOrder numbers files of which only the compacted ones tell when they were written: a
// flushed one is later than those that were compacted before it.
func (w *work) guessOrder() {
	compacted, flushed := int64(0), int64(0)
	for _, f := range w.found {
		if f.Level > 0 {
			f.Seq = max(1, f.sequence*between)
			if f.sequence > compacted {
				compacted, flushed = f.sequence, 0
			}
			continue
		}
		flushed = min(flushed+1, between-1)
		f.Seq = compacted*between + flushed
	}
}

// atOnce is how many files one commit adds.
const atOnce = 500

// add commits the files, with all tables first.
func (w *work) add(ctx context.Context) error {
	known := slices.SortedFunc(maps.Values(w.tables), func(a, b catalog.Table) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Metric, b.Metric))
	})
	for n := 0; len(w.found) > 0; n++ {
		part := w.found[:min(len(w.found), atOnce)]
		w.found = w.found[len(part):]
		e := catalog.Edit{Token: fmt.Sprintf("rebuild/%s/%d", part[0].ID, n), Tables: known, Tombstones: w.revived}
		for _, f := range part {
			e.Add = append(e.Add, f.File)
			w.Added++
			w.AddedBytes += f.Size
		}
		if _, err := w.catalog.Commit(ctx, e); err != nil {
			return err
		}
		known, w.revived = nil, nil
	}
	return nil
}
