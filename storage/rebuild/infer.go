package rebuild

import (
	"cmp"
	"context"
	"slices"

	"herringbone/storage/manifest"
)

// infer chooses and orders the files of a bucket that has no catalog snapshot. Where the files do not show
// whether a choice is right, it reports the file as uncertain.
func (w *rebuilder) infer(ctx context.Context) error {
	if err := w.choose(ctx, w.found); err != nil {
		return err
	}
	w.discard(func(f *foundFile) bool { return f.replaced })
	guessOrder(w.found, 0)
	return nil
}

// choose marks the files that others have replaced, and the downsampled files that are the only copy of their data.
// The files are sorted by ID.
func (w *rebuilder) choose(ctx context.Context, all []*foundFile) error {
	type partition struct{ tenant, key string }
	partitions := map[partition][]*foundFile{}
	for _, f := range all {
		if f.Kind != manifest.Exemplars {
			p := partition{string(f.Tenant), f.Partition}
			partitions[p] = append(partitions[p], f)
		}
	}
	if err := w.markReplacedByRange(ctx, all); err != nil {
		return err
	}
	for _, files := range partitions {
		if err := w.inferPartition(ctx, files); err != nil {
			return err
		}
	}
	slices.Sort(w.Uncertain)
	return nil
}

// rivals returns those of files that can make f redundant. Originals that were live at the same time cannot.
func (f *foundFile) rivals(files []*foundFile) []*foundFile {
	if !f.liveOriginal {
		return files
	}
	return slices.DeleteFunc(slices.Clone(files), func(other *foundFile) bool { return other.live })
}

// markReplacedByRange marks compacted files of raw samples or exemplars that overlap a later file of the same partition and level.
func (w *rebuilder) markReplacedByRange(ctx context.Context, files []*foundFile) error {
	later := map[manifest.File][]*foundFile{}
	for _, f := range slices.Backward(files) {
		if f.Level == 0 || f.Kind.Resolution() > 0 {
			continue
		}
		place := manifest.File{Tenant: f.Tenant, Kind: f.Kind, Day: f.Day, Days: f.Days, Partition: f.Partition, Level: f.Level}
		f.replaced = slices.ContainsFunc(later[place], func(l *foundFile) bool { return overlap(f, l) })
		// Within one metric, only the contents can tell.
		ties := slices.DeleteFunc(slices.Clone(f.rivals(later[place])), func(l *foundFile) bool { return !f.mayOverlap(&l.File) || !f.MayShareSeries(&l.File) })
		if !f.replaced && f.Kind == manifest.Samples && len(ties) > 0 {
			c, err := w.coverageOf(ctx, f, ties)
			if err != nil {
				return err
			}
			f.replaced = !c.unique
		}
		later[place] = append(later[place], f)
	}
	return nil
}

// overlap reports whether files have series and times in common, as far as their ranges tell.
// Where a metric was cut, the last name of one file is the first of the next.
func overlap(a, b *foundFile) bool {
	return a.MinT <= b.MaxT && b.MinT <= a.MaxT && a.MaxName > b.MinName && b.MaxName > a.MinName
}

// inferPartition decides which downsampled files were replaced, and which are the only copy of their samples.
// It then checks that no replaced file has samples that would be lost.
func (w *rebuilder) inferPartition(ctx context.Context, files []*foundFile) error {
	var originals, aggregates []*foundFile // The originals are raw samples and only copies.
	for _, f := range files {
		if f.Kind.Resolution() > 0 {
			aggregates = append(aggregates, f)
		} else if !f.replaced {
			originals = append(originals, f)
		}
	}
	slices.SortFunc(aggregates, func(a, b *foundFile) int { // The finest resolution first, then the newest file.
		return cmp.Or(cmp.Compare(a.Kind.Resolution(), b.Kind.Resolution()), cmp.Compare(b.ID, a.ID))
	})
	later := map[manifest.Kind][]*foundFile{}
	for _, f := range aggregates {
		var err error
		// Name ranges are not enough here: one compaction writes files whose series are interleaved.
		if f.replaced, err = w.sharesSeries(ctx, f, f.rivals(later[f.Kind])); err != nil {
			return err
		}
		later[f.Kind] = append(later[f.Kind], f)
		if f.replaced {
			continue
		}
		c, err := w.coverageOf(ctx, f, f.rivals(originals))
		if err != nil {
			return err
		}
		if !c.unique {
			// The compactor updates a downsampled file only if its originals cover the same period. Otherwise it would add a second one.
			f.replaced = !slices.ContainsFunc(originals, func(o *foundFile) bool { return o.Day <= f.Day && o.Day+int64(o.Days) >= f.Day+int64(f.Days) })
			continue
		}
		f.SamplesDropped, originals = true, append(originals, f)
		if c.differs {
			w.Uncertain = append(w.Uncertain, f.Name+" was added as the only copy of its data, but a file with a finer resolution does not match it")
		} else if c.raw {
			w.Uncertain = append(w.Uncertain, f.Name+" was added as the only copy of its data, but some of its raw samples exist")
		}
	}
	for _, f := range files {
		if !f.replaced {
			continue
		}
		c, err := w.coverageOf(ctx, f, originals)
		if err != nil {
			return err
		}
		if c.unique {
			w.Uncertain = append(w.Uncertain, f.Name+" was left out because a later file replaces it, but it has samples that no other file has")
		}
	}
	return nil
}

// guessOrder assigns sequence numbers. Only compacted files record theirs. A flushed file gets the lowest number that it
// can have had. Higher numbers would be recorded by later compactions, and would mislead the next rebuild. All flushes follow version.
func guessOrder(files []*foundFile, version int64) {
	latest := version        // The highest catalog version that the files so far record.
	var flushes []*foundFile // The flushed files so far whose numbers are higher.
	for _, f := range files {
		latest = max(latest, f.sequence, f.version)
		if f.compacted() {
			f.Seq = max(1, f.sequence)
			continue
		}
		f.Seq = latest + 1
		flushes = slices.DeleteFunc(flushes, func(g *foundFile) bool { return g.Seq <= latest })
		for _, g := range flushes {
			sameFlush := f.version > 0 && g.version > 0 && g.Partition != f.Partition // A commit would have raised the version.
			if !sameFlush && g.Kind == f.Kind && f.mayOverlap(&g.File) && f.MayShareSeries(&g.File) {
				f.Seq = max(f.Seq, g.Seq+1)
			}
		}
		flushes = append(flushes, f)
	}
	// Nothing shows that these downsampled files are up to date. As the oldest files, they give way to
	// their raw samples in PromQL, and the compactor generates them again.
	for _, f := range files {
		if f.Kind.Resolution() > 0 && !f.SamplesDropped {
			f.Seq = 1
		}
	}
}
