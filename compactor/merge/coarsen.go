package merge

import (
	"cmp"
	"slices"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// This file runs Coarsen. Its outputs are as new as all originals of the period, so PromQL may read them instead of any that
// they can be made of. The rows of a series must therefore be right wherever such a query is possible:
//
//	In an interval, the series has                  The output has
//	only raw samples and finer aggregates           a new row
//	an original row of the same resolution          no row, because SQL reads both files
//	an original row of an unsuitable resolution     the previous row, which cannot be made again, and which only SQL reads

func (w *task) coarsen() error {
	w.idle = !w.job.RemovesInputs() // Until there is a row.
	if w.idle {
		if matches, err := w.rulesMatchAnyInput(); err != nil || !matches {
			return err
		}
	}
	originals, err := w.openAll(anyFile)
	if err != nil {
		return err
	}
	previous, err := w.openOriginals()
	if err != nil {
		return err
	}
	all := slices.Concat(originals, previous)
	r := remaker{w: w, merger: newMerger(w), down: downsampler{w: w, resolution: w.job.Rows.Resolution()}}
	r.down.to = w.newOutputs(w.target(w.job.Rows, w.inputs()), all)
	for walk := newWalk(w, all); w.idle || !w.job.DryRun; {
		parts, err := walk.next()
		if err := cmp.Or(err, w.pace.Step()); err != nil {
			return err
		}
		if len(parts) == 0 {
			break
		}
		ls := parts[0].ref.Labels()
		old, from := splitParts(parts, previous)
		if len(old) == 0 && !matchesAny(w.job.Rules, ls) {
			continue
		}
		switch ok, err := r.update(old, from); {
		case err != nil:
			return err
		case !ok: // Outdated aggregates are better than lost ones. PromQL does not use them.
			w.idle = true
			return r.down.to.finish()
		case r.down.buckets.Len() == 0:
			continue
		}
		w.idle = false
		if !w.job.DryRun {
			if err := r.down.write(ls); err != nil {
				return err
			}
		}
	}
	return r.down.to.finish()
}

// update makes the derived rows of a series from its previous ones and its originals, without counting what it reads. It reports
// false if some previous rows must stay, but the others cannot be made, because the series also has histograms.
func (r *remaker) update(previous, originals []part) (ok bool, err error) {
	w, result := r.w, &r.down.buckets
	defer w.rows.restore(w.rows.clone())
	defer w.buckets.restore(w.buckets.clone())
	result.Reset()
	usable := slices.DeleteFunc(slices.Clone(originals), r.cannotUse)
	switch {
	case len(usable) == 0 && (len(previous) == 0 || len(originals) == 0):
		return true, nil
	case len(usable) == len(originals):
		return true, r.remake(originals)
	}
	same, unsuitable, err := r.readUnusable(originals)
	if err != nil {
		return false, err
	}
	var old, fresh, rows aggregate.Buckets
	if err := w.readRows(&old, previous); err != nil {
		return false, err
	}
	for i := range old.Len() {
		if r.meets(&old, i, unsuitable) && !r.meets(&old, i, same) {
			rows.AppendRange(&old, i, i+1)
		}
	}
	if complete, err := r.foldAll(&fresh, usable); err != nil || !complete {
		return rows.Len() == 0, err
	}
	taken := slices.Concat(same, unsuitable, []aggregate.Buckets{rows.Slice(0, rows.Len())})
	for i := range fresh.Len() {
		if !r.meets(&fresh, i, taken) {
			rows.AppendRange(&fresh, i, i+1)
		}
	}
	if err := sortRows(&rows); err != nil {
		return false, err
	}
	aggregate.Coarsen(result, &rows, r.down.resolution)
	return true, nil
}

func (r *remaker) cannotUse(p part) bool { return r.w.job.CannotUse(p.File) }

// readUnusable returns the original rows of the job's own resolution, and the others that its rows cannot be made of.
func (r *remaker) readUnusable(originals []part) (same, unsuitable []aggregate.Buckets, err error) {
	for _, p := range originals {
		if !r.cannotUse(p) {
			continue
		}
		var rows aggregate.Buckets
		if err := r.w.readRows(&rows, []part{p}); err != nil {
			return nil, nil, err
		}
		if p.Kind == r.w.job.Rows {
			same = append(same, rows)
		} else {
			unsuitable = append(unsuitable, rows)
		}
	}
	return same, unsuitable, nil
}

// foldAll sets dst to the aggregates of some raw samples and finer aggregates, and reports whether it represents them all.
func (r *remaker) foldAll(dst *aggregate.Buckets, parts []part) (complete bool, err error) {
	if len(parts) == 0 {
		return true, nil
	}
	s, unit := groupParts(parts), r.w.job.Unit
	stored, err := r.w.readStored(s)
	if err != nil || stored.all == nil {
		return false, err
	}
	histograms, err := r.merger.fold(dst, stored.all, s.raw, unit.First(), unit.End()-1, r.down.resolution)
	return !histograms, err
}

// meets reports whether any of some sorted rows has a time in the interval of row i. A sample at midnight is stored with the next
// day, so the two parts of that interval count separately.
func (r *remaker) meets(rows *aggregate.Buckets, i int, others []aggregate.Buckets) bool {
	first, last := rows.Times(i)
	minT := max(rows.Ends[i]-r.down.resolution+1, series.Day(first)*series.DayMillis)
	maxT := min(rows.Ends[i], (series.Day(last)+1)*series.DayMillis-1)
	for k := range others {
		next, _ := slices.BinarySearch(others[k].Ends, minT)
		cursor := rowCursor{rows: &others[k], next: next}
		if until, inside := cursor.seek(minT); inside || until < maxT {
			return true
		}
	}
	return false
}
