package merge

import (
	"maps"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/storage/aggregate"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file runs DropSamples. The job reads all originals of a period, which are its raw samples and the aggregates that have
// replaced earlier ones. It preserves one thing: a query over whole intervals returns the same before and after. Queries ignore a
// raw sample between the first and last time of an aggregate row, and add all others to the rows. The job stores exactly that
// result, and leaves the ignored samples raw. replacecheck.go decides for each series.
//
// Why nothing is lost, counted twice or brought back:
//
//   - Tombstones: each input is read with its own, before anything is combined. A delete therefore removes old rows, and not the
//     samples that were written after it. The outputs are clean only up to the job's snapshot, so a concurrent delete applies to them.
//     If it may cover only a part of a row, the commit fails.
//   - Concurrent writes: the job gives way to samples of its period that are not among its inputs. See compactor/droporder.go.
//   - Crashes: one commit swaps all files, after the outputs were read back and the counts add up. Until then, they are orphans.
//   - Several compactors: the commit fails if any input is gone, or if aggregates of the same days and resolution were added.
//   - Size limits see no state with both copies. Their cutoffs are tombstones, and wait for this job as long as there is room.
//   - Iceberg and backups list the files of one catalog version, so they have either the inputs or the outputs. An interval still
//     has one row per series and period, which SQL, Iceberg and earlier releases rely on.
//   - A catalog rebuild replays the commit. Salvage prefers the newest aggregates of a resolution, which contain the older ones.
//     If it finds finer ones that were not yet deleted, it brings them back.

// dropper writes the outputs of DropSamples.
type dropper struct {
	w    *task
	m    *merger
	keep *outputs // Samples that stay raw.
	// alone writes the aggregates that are the only copy of their data, and beside those that can be derived from originals.
	alone, beside downsamplers
}

func (w *task) dropSamples() error {
	sources, err := w.checkReplacement()
	if err != nil || w.idle || w.job.DryRun {
		return err
	}
	if err := w.spareUnaffectedUnits(sources); err != nil {
		return err
	}
	derived, err := w.openOriginals()
	if err != nil {
		return err
	}
	d := w.newDropper(sources)
	if err := w.eachSeries(slices.Concat(sources, derived), d.series); err != nil {
		return err
	}
	if err := d.keep.finish(); err != nil {
		return err
	}
	return slices.Concat(d.beside, d.alone).finish()
}

func (w *task) newDropper(sources []*source) *dropper {
	d := &dropper{w: w, m: newMerger(w), keep: w.newOutputs(w.target(manifest.Samples, filesOf(sources)), sources)}
	for _, resolution := range resolutions(w.job.Rules) {
		if !plan.Supersede(w.job.Rules, manifest.Aggregates(resolution)) {
			d.beside = append(d.beside, w.newDownsampler(resolution, sources))
		}
	}
	for _, resolution := range replacingResolutions(w.job) {
		one := w.newDownsampler(resolution, sources)
		one.to.samplesDropped = true
		d.alone = append(d.alone, one)
	}
	if rewritesAggregates(w.job) {
		units := w.job.RawUnits()
		d.keep.unitAt = func(t int64) plan.Unit { return unitContaining(units, t) }
		d.orderOutputs()
	}
	return d
}

// orderOutputs sets the sequence numbers of a job that rewrites aggregates. Concurrent flushes get higher numbers.
//
// The rewritten aggregates become newer than the derived files that the job leaves, which may lack the added samples. Queries then
// ignore those files until they are made again. The raw samples that stay become newer still. That marks them as late, which keeps
// the merges of this and earlier releases from joining two rows across one of them.
func (d *dropper) orderOutputs() {
	version := d.w.snapshot.Version()
	d.keep.seq = version
	for _, one := range d.beside {
		one.to.seq = version
	}
	for _, one := range d.alone {
		one.to.seq = max(version-1, 1)
	}
}

func rewritesAggregates(j *plan.Job) bool {
	return slices.ContainsFunc(j.Inputs, func(in plan.Input) bool { return in.SamplesDropped })
}

// replacingResolutions returns the resolutions in which a DropSamples job may write the only copy of some data.
func replacingResolutions(j *plan.Job) []int64 {
	all := resolutions(j.Rules)
	for _, in := range j.Inputs {
		if in.SamplesDropped && !slices.Contains(all, in.Kind.Resolution()) {
			all = append(all, in.Kind.Resolution())
		}
	}
	return all
}

// unitContaining returns the one of some sorted, disjoint units that has a timestamp.
func unitContaining(units []plan.Unit, t int64) plan.Unit {
	return units[slices.IndexFunc(units, func(u plan.Unit) bool { return t < u.End() })]
}

// spareUnaffectedUnits leaves the raw files of a unit in place if none of its series has or may get aggregates in their stead.
// Replacing a finer resolution then copies no histograms. In a large partition, whose raw days are not merged, a late sample
// copies only its own day.
func (w *task) spareUnaffectedUnits(sources []*source) error {
	units := w.job.RawUnits()
	if !rewritesAggregates(w.job) || len(units) == 0 {
		return nil
	}
	affected, m := map[plan.Unit]bool{}, newMerger(w)
	err := w.eachSeries(sources, func(parts []part) error {
		s := groupParts(parts)
		if len(s.dropped) == 0 {
			if w.replacingResolution(s.labels) == 0 {
				return nil
			}
			if histogram, err := m.startsWithHistogram(s.raw); err != nil || histogram {
				return err
			}
		}
		for _, p := range s.raw {
			affected[unitContaining(units, p.MinT)] = true
		}
		return nil
	})
	spare := func(in *plan.Input) {
		if in.Kind == manifest.Samples {
			in.Remove = affected[unitContaining(units, in.MinT)]
		}
	}
	w.job.Inputs = slices.Clone(w.job.Inputs) // The caller has the same slice.
	for i := range w.job.Inputs {
		spare(&w.job.Inputs[i])
	}
	for _, s := range sources {
		spare(&s.Input)
	}
	return err
}

func (d *dropper) series(parts []part) error {
	s := groupParts(parts)
	stored, err := d.w.readStored(s)
	switch {
	case err != nil:
		return err
	case len(stored.byResolution) > 0:
		return d.seriesWithAggregates(s, stored)
	case len(s.raw) > 0:
		return d.rawSeries(s)
	}
	return nil
}

// rawSeries handles a series that has only raw samples. If it turns out to stay raw, they are read a second time.
func (d *dropper) rawSeries(s seriesParts) error {
	instead := d.w.replacingResolution(s.labels)
	if instead == 0 {
		return d.keepRaw(s.raw, d.beside)
	}
	down, err := d.aggregate(s, instead)
	if err != nil {
		return err
	}
	if down != nil {
		return down.end(s.labels)
	}
	// The resolution that was meant to save space would only add to it. The others are safe next to raw samples, because
	// functions that use start timestamps read aggregates only where the samples were dropped.
	return d.keepRaw(s.raw, slices.DeleteFunc(slices.Clone(d.beside), func(one *downsampler) bool { return one.resolution == instead }))
}

// keepRaw copies the samples of a series from the files that the job removes, and derives aggregates from all of them.
func (d *dropper) keepRaw(raw []part, derive downsamplers) error {
	removed := slices.DeleteFunc(slices.Clone(raw), func(p part) bool { return !p.Remove })
	if len(removed) == len(raw) {
		return d.w.mergeSeries(d.m, removed, d.keep, derive)
	}
	if len(removed) > 0 {
		if err := d.w.mergeSeries(d.m, removed, d.keep, nil); err != nil {
			return err
		}
	}
	defer d.w.rows.restore(d.w.rows.clone())
	return d.w.mergeSeries(d.m, raw, nil, derive)
}

// aggregate reads the samples of a series that one resolution replaces, and returns its aggregates unwritten. It returns nil
// if the series stays raw.
func (d *dropper) aggregate(s seriesParts, instead int64) (downsamplers, error) {
	if histogram, err := d.m.startsWithHistogram(s.raw); err != nil || histogram {
		return nil, err
	}
	for _, one := range d.alone {
		one.begin(one.resolution == instead)
	}
	for _, one := range d.beside {
		one.begin(one.resolution != instead && matchesAny(one.rules, s.labels))
	}
	down := slices.Concat(d.alone, d.beside)
	before := d.w.rows.clone()
	check := newRawCheck(d.w.job)
	err := d.m.stream(slices.Clone(s.raw), func(samples *series.Samples) error {
		check.add(samples)
		down.add(samples)
		d.w.rows.dropped += int64(samples.Len())
		return nil
	})
	if err != nil || check.reason() != "" {
		d.w.rows.restore(before)
		return nil, err
	}
	return down, nil
}

// seriesWithAggregates handles a series of which some samples were replaced before.
func (d *dropper) seriesWithAggregates(s seriesParts, stored *storedRows) error {
	facts, err := d.m.factsOf(s, stored)
	if err != nil {
		return err
	}
	v := decide(facts)
	if v.unsafe { // checkReplacement has ruled this out.
		return differ("the aggregates of %v cannot be joined", s.labels)
	}
	if !v.replace && len(s.raw) > 0 {
		if err := d.keepRaw(s.raw, nil); err != nil {
			return err
		}
	}
	rows := stored.byResolution
	if v.resolution != 0 {
		rows = map[int64]*aggregate.Buckets{v.resolution: stored.all}
	}
	var added []part
	if v.replace {
		added = s.raw
	}
	var out *downsampler
	for _, resolution := range slices.Sorted(maps.Keys(rows)) {
		out = d.alone[slices.IndexFunc(d.alone, func(one *downsampler) bool { return one.resolution == resolution })]
		if err := d.extend(out, s.labels, rows[resolution], added); err != nil {
			return err
		}
	}
	// Derived aggregates claim to have all of a series, so it gets none while its data has several forms.
	hasVisibleRaw := !v.replace && facts.outside > 0
	if len(rows) > 1 || hasVisibleRaw {
		return nil
	}
	return d.derive(s, out)
}

// extend writes the rows of a series together with the raw samples outside them. The samples inside them stay raw.
func (d *dropper) extend(out *downsampler, ls labels.Labels, rows *aggregate.Buckets, raw []part) error {
	out.begin(true)
	out.fed = totalOf(rows.Counts)
	d.w.buckets.duplicates += int64(rows.Len()) // The rows that take their place are counted when they are written.
	cursor, copied := rowCursor{rows: rows}, 0
	copyUpTo := func(end int) {
		earlier := rows.Slice(copied, end)
		aggregate.Coarsen(&out.buckets, &earlier, out.resolution)
		copied = end
	}
	if err := d.keep.begin(); err != nil {
		return err
	}
	err := d.m.stream(slices.Clone(raw), func(samples *series.Samples) error {
		for run, inside := range cursor.runs(samples) {
			if inside {
				if err := d.keep.samples(ls, run); err != nil {
					return err
				}
				continue
			}
			copyUpTo(cursor.next)
			aggregate.Append(&out.buckets, run, out.resolution)
			out.fed += countReal(run.Values)
			d.w.rows.dropped += int64(run.Len())
		}
		return nil
	})
	if err != nil {
		return err
	}
	copyUpTo(rows.Len())
	return out.end(ls)
}

// derive writes the other resolutions of a series from the aggregates that were just written. Rows that cannot be recomputed
// are copied for SQL. They lack the added samples, but PromQL never reads them in place of aggregates that they cannot be made of.
func (d *dropper) derive(s seriesParts, from *downsampler) error {
	for _, one := range d.beside {
		if one.resolution == from.resolution || !matchesAny(one.rules, s.labels) {
			continue
		}
		rows := &from.buckets
		if one.resolution%from.resolution != 0 {
			rows = &aggregate.Buckets{}
			if err := d.w.readRows(rows, s.derived[one.resolution]); err != nil {
				return err
			}
			d.w.buckets.duplicates += int64(rows.Len())
		}
		one.begin(true)
		aggregate.Coarsen(&one.buckets, rows, one.resolution)
		if err := one.write(s.labels); err != nil {
			return err
		}
	}
	return nil
}
