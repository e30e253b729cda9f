package compactor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file counts the samples that a change of settings hides. It assumes nothing about their spacing.
//
// The catalog settles files of raw samples that are wholly kept or wholly lost. The others are divided into windows of rows. If there
// are few, all are read and the count is exact. Otherwise the rows are divided into equal strata, and one random window stands for
// each. That is unbiased, and three standard errors are added to the loss. Duplicates are sampled separately, and subtracted.

const (
	windowRows             = 8000
	minWindows, maxWindows = 32, 512 // Per kind of file.
	countConcurrency       = 8
)

// sampleCount is a number of samples. An aggregate counts as the samples that it has replaced.
type sampleCount struct {
	stored float64
	kept   float64 // Visible, and kept by the old settings.
	lost   float64 // The part of kept that the new settings hide.
}

func (c *sampleCount) add(other sampleCount, weight float64) {
	c.stored, c.kept, c.lost = c.stored+weight*other.stored, c.kept+weight*other.kept, c.lost+weight*other.lost
}

// maskChange is what hides rows before and after a change.
type maskChange struct {
	before, after manifest.Mask
	ofSeries      bool // The selectors are known to match.
}

func (m maskChange) of(ls labels.Labels) maskChange {
	return maskChange{m.before.Of(ls), m.after.Of(ls), true}
}

func (m maskChange) hides(mask manifest.Mask, minT, maxT int64) (some, all bool) {
	for _, t := range mask {
		some = some || t.MinT <= maxT && t.MaxT >= minT
		all = all || t.MinT <= minT && t.MaxT >= maxT && (m.ofSeries || !selective(t))
	}
	return some, all
}

// fate returns the count of one sample in a time range, and whether it is the same for all of them.
func (m maskChange) fate(minT, maxT int64) (_ sampleCount, uniform bool) {
	someHidden, allHidden := m.hides(m.before, minT, maxT)
	switch someLost, allLost := m.hides(m.after, minT, maxT); {
	case allHidden:
		return sampleCount{stored: 1}, true
	case allLost:
		return sampleCount{stored: 1, kept: 1, lost: 1}, !someHidden
	default:
		return sampleCount{stored: 1, kept: 1}, !someHidden && !someLost
	}
}

// countedFile is a file that the catalog cannot settle.
type countedFile struct {
	*manifest.File
	maskChange
	reached bool // The change may hide some of its rows.
	windows []rowWindow
	corrupt bool
}

type rowWindow struct {
	from, to int64
	weight   float64
	sampled  bool
	sampleCount
}

// countLoss compares the surveyor's periods. A tenant can lose samples only up to its time in reach.
func (s surveyor) countLoss(ctx context.Context, files []*manifest.File, reach map[series.Tenant]int64) loss {
	var settled sampleCount
	var visible []*manifest.File
	unsettled, rows, reached := map[manifest.Kind][]*countedFile{}, map[manifest.Kind]int64{}, false
	for _, f := range files {
		if f.Kind != manifest.Samples && !f.SamplesDropped {
			continue
		}
		c := &countedFile{File: f, maskChange: s.maskChange(f)}
		fate, uniform := c.fate(f.MinT, f.MaxT)
		if fate.kept == 0 {
			continue
		}
		visible = append(visible, f)
		c.reached = len(c.after) > 0 && f.MinT <= reach[f.Tenant]
		rows[f.Kind], reached = rows[f.Kind]+f.Rows, reached || c.reached
		if uniform && f.Kind == manifest.Samples {
			settled.add(fate, float64(f.Rows))
		} else {
			unsettled[f.Kind] = append(unsettled[f.Kind], c)
		}
	}
	if !reached {
		return loss{}
	}
	var drawn []*countedFile
	for _, kind := range slices.Sorted(maps.Keys(unsettled)) {
		drawn = append(drawn, drawWindows(unsettled[kind], rows[kind])...)
	}
	if err := s.readWindows(ctx, drawn); err != nil {
		return loss{err: err}
	}
	repeated, err := s.allDuplicates(ctx, visible)
	if err != nil {
		return loss{err: err}
	}
	return sumLoss(settled, drawn, s.corrections(repeated))
}

func (s surveyor) maskChange(f *manifest.File) maskChange {
	masks := s.masks(f)
	return maskChange{before: slices.Concat(masks[current], masks[underOld]), after: masks[underNew]}
}

// corrections returns a negative count for each duplicate and zero for the other rows. An uncertain one never lowers the loss.
func (s surveyor) corrections(rows []*drawnRow) []sampleCount {
	counts := make([]sampleCount, len(rows))
	for i, r := range rows {
		fate, _ := s.maskChange(r.file).of(r.labels).fate(r.t, r.t)
		if r.duplicate && (!r.aggregated || fate.lost == 0) {
			counts[i].add(fate, -r.weight)
		}
	}
	return counts
}

// drawWindows chooses the windows to read, and returns the files that have any. allRows includes the rows of settled files.
func drawWindows(files []*countedFile, allRows int64) []*countedFile {
	var rows, windows int64
	for _, f := range files {
		rows, windows = rows+f.Rows, windows+(f.Rows+windowRows-1)/windowRows
	}
	if windows <= maxWindows {
		for _, f := range files {
			f.windows = []rowWindow{{to: f.Rows, weight: 1}}
		}
		return files
	}
	slices.SortStableFunc(files, func(a, b *countedFile) int { return cmp.Compare(a.MinT, b.MinT) })
	strata, rest, passed := max(maxWindows*rows/allRows, minWindows), files, int64(0)
	for _, row := range drawRows(rows, strata) {
		for ; row >= passed+rest[0].Rows; rest = rest[1:] {
			passed += rest[0].Rows
		}
		f, from := rest[0], (row-passed)/windowRows*windowRows
		to := min(from+windowRows, f.Rows)
		f.windows = append(f.windows, rowWindow{from: from, to: to, weight: float64(rows) / float64(strata*(to-from)), sampled: true})
	}
	return slices.DeleteFunc(files, func(f *countedFile) bool { return f.windows == nil })
}

// readSlots returns a file's part of countConcurrency. An index that is not split is held in memory as a whole.
func readSlots(f *manifest.File) int64 { return min(1+f.Tail>>20, countConcurrency) }

func (s surveyor) readWindows(ctx context.Context, files []*countedFile) error {
	g, ctx := errgroup.WithContext(ctx)
	slots := semaphore.NewWeighted(countConcurrency)
	for _, f := range files {
		g.Go(func() error {
			needed := readSlots(f.File)
			if err := slots.Acquire(ctx, needed); err != nil {
				return err
			}
			defer slots.Release(needed)
			err := guarded("read", func() error { return s.readFile(ctx, f) })
			if f.corrupt = errors.Is(err, series.ErrCorrupt); err != nil && !f.corrupt {
				return fmt.Errorf("count the samples of %s: %w", f.Name, err)
			}
			return nil
		})
	}
	return g.Wait()
}

func (s surveyor) readFile(ctx context.Context, f *countedFile) error {
	index, closeIndex, err := openIndex(ctx, s.bucket, f.File)
	if err != nil {
		return err
	}
	defer closeIndex()
	scan := newTimeScan(index)
	defer scan.close()
	for i := range f.windows {
		w := &f.windows[i]
		err := index.EachRefIn(ctx, w.from, w.to, func(ref block.Ref) error {
			own := f.of(ref.Labels())
			if fate, uniform := own.fate(ref.MinT, ref.MaxT); uniform && f.Kind == manifest.Samples {
				w.add(fate, w.weight*float64(ref.Rows))
				return nil
			}
			return scan.each(ref, func(t, samples int64) {
				fate, _ := own.fate(t, t)
				w.add(fate, w.weight*float64(samples))
			})
		})
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// sumLoss adds up the windows. A corrupt file's windows count as lost if the change reaches it, with one sample per second
// for aggregates, and otherwise not at all.
func sumLoss(sum sampleCount, files []*countedFile, corrections []sampleCount) loss {
	var unreadable float64
	var sample []sampleCount
	for _, f := range files {
		for _, w := range f.windows {
			switch {
			case !f.corrupt:
				if sum.add(w.sampleCount, 1); w.sampled {
					sample = append(sample, w.sampleCount)
				}
			case f.reached:
				unreadable += w.weight * float64(w.to-w.from) * max(float64(f.Kind.Resolution())/1000, 1)
			}
		}
	}
	found := sum.lost+unreadable > 0
	for _, c := range corrections {
		sum.add(c, 1)
		sample = append(sample, c)
	}
	counted := sum.lost / max(sum.kept, 1)
	var variance, largest float64
	for i, c := range sample { // Neighbouring strata stand in for two draws from the same one.
		previous := sample[max(i-1, 0)]
		difference := c.lost - previous.lost - counted*(c.kept-previous.kept)
		variance, largest = variance+difference*difference/2, max(largest, math.Abs(c.stored))
	}
	margin := 3 * math.Sqrt(variance+largest*largest) // With one more stratum for what no window has hit.
	share := min((sum.lost+unreadable+margin)/max(sum.kept+unreadable, 1), 1)
	return loss{share: share, doubt: share - counted, found: found}
}
