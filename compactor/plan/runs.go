package plan

import (
	"math"
	"slices"

	"herringbone/storage/block"
	"herringbone/storage/manifest"
)

// This file decides how much one job may read, and estimates how many files it writes.
//
// A job cuts its output into files with consecutive ranges of series, called a run. A merge has only one file of each run
// open at a time, so its limits apply to runs. Runs serve only for these estimates: the merge itself opens files by their
// first series, and the order of writes is checked per file.

type runKey struct {
	partition string
	kind      manifest.Kind
	dropped   bool
	level     int
	unit      Unit
	windows   span  // Within a day, below LevelDay.
	seq       int64 // At level 0.
}

// runs groups files, in the order of each run's first file.
func (l Levels) runs(files []*manifest.File) (runs [][]*manifest.File) {
	at := map[runKey]int{}
	var last runKey
	var run int // Of last. The files of a run are usually adjacent.
	for _, f := range files {
		if f.Flushed() || f.Kind == manifest.Exemplars {
			runs = append(runs, []*manifest.File{f})
			continue
		}
		key := runKey{partition: f.Partition, kind: f.Kind, dropped: f.SamplesDropped, level: f.Level, unit: UnitOfFile(f)}
		if f.Level < LevelDay && f.Days == 1 {
			key.windows = l.windows(f)
		}
		if f.Level == LevelFlushed {
			key.seq = f.Seq
		}
		if key != last {
			if _, ok := at[key]; !ok {
				at[key], runs = len(runs), append(runs, nil)
			}
			last, run = key, at[key]
		}
		runs[run] = append(runs[run], f)
	}
	return runs
}

// Memory estimates in bytes, checked by the tests in merge/memory_test.go.
const (
	openInputMemory  = 640 << 10 // The current pages and series block of an input.
	smallInputMemory = 32 << 10  // A small input needs only this, plus smallInputGrowth times its size.
	smallInputGrowth = 16
	rootSeriesMemory = 1 // Per series, for the root of a split index.
	// SeriesMemory is the memory per series of an index that is held whole: that of an output, or of an input in the old format.
	SeriesMemory = 400
)

// InputMemory returns the memory that an open input needs.
func InputMemory(f *manifest.File, splitIndex bool) int64 {
	if f.Kind == manifest.Exemplars {
		return exemplarInputMemory(f)
	}
	n := min(openInputMemory, smallInputMemory+smallInputGrowth*f.Size)
	if splitIndex {
		return n + f.Series*rootSeriesMemory
	}
	return n + f.Series*SeriesMemory
}

// maxIndexMemory bounds the index of an output. If it grew with the memory of all jobs, more memory would not admit more of them.
const maxIndexMemory = 64 << 20

// maxFileSeries is the number of series at which outputs are cut. Their index gets up to a third as much memory as the inputs.
func (l Levels) maxFileSeries() int64 {
	if l.MemoryBytes == 0 {
		return math.MaxInt32
	}
	return max(min(l.MemoryBytes/3, maxIndexMemory)/SeriesMemory, block.MaxUnsplitSeries)
}

// A run of wholeInput bytes counts as one of MaxInputs. Smaller ones count as a fraction, so that thousands of tiny files are
// merged at once.
const (
	wholeInput = 1 << 20
	inputParts = 16
)

// cost returns how much of MaxInputs and MemoryBytes a merge of runs needs.
func (p *planner) cost(runs [][]*manifest.File) (inputs int, memory int64) {
	var parts int64
	for _, run := range runs {
		var largest int64
		for _, f := range run {
			largest = max(largest, InputMemory(f, p.SplitIndex != nil && p.SplitIndex(f)))
		}
		memory += largest
		parts += max(1, min(inputParts, size(run)*inputParts/wholeInput))
	}
	return int((parts + inputParts - 1) / inputParts), memory
}

// fits reports whether one job may merge lower into own, the files of the output's level that they touch. The smallest
// possible merges always fit, which guarantees progress: two runs, or one run with what it touches.
func (p *planner) fits(lower, own []*manifest.File) bool {
	runs := p.Levels.runs(lower)
	if len(runs) <= 1 {
		return true
	}
	runs = append(runs, p.Levels.runs(own)...)
	inputs, memory := p.cost(runs)
	return len(runs) == 2 || inputs <= p.Levels.MaxInputs && (p.Levels.MemoryBytes == 0 || memory <= p.Levels.MemoryBytes)
}

// fitting returns about as many of the first runs as one job may merge with what they touch, and at least one.
func (p *planner) fitting(runs [][]*manifest.File, touch func([]*manifest.File) []*manifest.File) []*manifest.File {
	for n := min(len(runs), p.Levels.MaxInputs); ; n -= max(1, n/4) {
		if lower := union(slices.Concat(runs[:n]...), nil); p.fits(lower, touch(lower)) {
			return lower
		}
	}
}

// outputs returns the least number of files that a merge writes.
func (p *planner) outputs(files []*manifest.File) int64 {
	n := 1 + (size(files)-1)/p.Levels.MaxFileBytes
	for _, run := range p.Levels.runs(files) {
		var series int64
		for _, f := range run {
			series += f.Series
		}
		n = max(n, 1+(series-1)/p.Levels.maxFileSeries())
	}
	return n
}

// halves reports whether merging leaves at most half as many files. Otherwise the rewrite gains too little. Tiers count as the
// files that their windows will have, so that they are no reason to rewrite a whole week.
func (p *planner) halves(files []*manifest.File) bool {
	var n int64
	tiers := map[span][]*manifest.File{}
	for _, f := range files {
		if w := p.Levels.windows(f); isTier(f) && w.from == w.to {
			tiers[w] = append(tiers[w], f)
		} else {
			n++
		}
	}
	for _, window := range tiers {
		n += min(p.outputs(window), int64(len(window)))
	}
	return n > 1 && 2*p.outputs(files) <= n
}
