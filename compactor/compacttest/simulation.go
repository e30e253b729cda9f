package compacttest

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// The assumptions of a Simulation. docs/reference/large-clusters.md explains them.
const (
	ScrapeInterval = 15 * time.Second
	RetentionDays  = 30
	// HotShare is the fraction of a Kubernetes tenant's series that are in the largest of its eight partitions.
	HotShare = 0.42
	// StartDay is 2026-01-01.
	StartDay = 20454

	dailyChurn     = 0.3  // The fraction of series that are replaced each day.
	sampleBytes    = 1.76 // Without labels.
	seriesBytes    = 50   // For each series in each file.
	uploadPartSize = 16 << 20
	lateFlushes    = 50 // One in so many flushes also has samples that are lateBy old, for one in lateSeries series.
	lateSeries     = 100
	lateBy         = 9 * time.Hour
)

// Simulation runs the real planner, with default settings, on one partition whose files exist only as catalog entries. All series
// belong to one metric, so name ranges never help. Jobs take no time.
type Simulation struct {
	T             testing.TB
	Series        int64 // Active series in the partition.
	Shards        int
	FlushInterval time.Duration
	// OldFormat makes flushes write the whole series index of format version 1.
	OldFormat bool

	Files []*manifest.File
	Counts
	elapsed, flushes, ids int64
	old                   map[*manifest.File]bool
}

// Counts are the totals and maxima of a Simulation.
type Counts struct {
	FlushedFiles, CompactedFiles, Jobs, Uploads int
	FlushedRows                                 int64
	DayRows, LaterRows                          int64 // Written by compaction up to the level of a day, and above it.
	LateRows                                    int64 // The part of DayRows that rewrote a completed day for late samples.
	MaxJobRows, MaxJobMemory                    int64
	MaxLevel0, MaxFlushed                       int // Files that compaction has left.
}

func (s *Simulation) now() int64 { return StartDay*series.DayMillis + s.elapsed }

// Ingest advances the clock, and compacts at the given interval.
func (s *Simulation) Ingest(d, compactEvery time.Duration) {
	interval := s.FlushInterval.Milliseconds()
	for range d / compactEvery {
		s.elapsed += compactEvery.Milliseconds()
		for { // The shards flush at evenly spaced times, which are not aligned with windows.
			from := StartDay*series.DayMillis + interval/3 + s.flushes*interval/int64(s.Shards)
			if from+interval > s.now() {
				break
			}
			s.flushes++
			s.flush(s.Series/int64(s.Shards), from, from+interval, from+interval)
			if late := from - lateBy.Milliseconds(); s.flushes%lateFlushes == 0 {
				s.flush(1+s.Series/lateSeries/int64(s.Shards), late, late+interval, from+interval)
			}
		}
		s.Idle(0)
	}
}

// Idle advances the clock without ingestion, and compacts until the planner has no more jobs.
func (s *Simulation) Idle(d time.Duration) {
	s.elapsed += d.Milliseconds()
	levels := plan.DefaultLevels()
	levels.MemoryBytes = 192 << 20 // The inputs' share of the default compaction.memory.
	for plans := 0; ; plans++ {
		jobs := plan.Make(plan.State{
			Files: slices.Values(s.Files), Now: s.now(), Levels: levels, SplitIndex: func(f *manifest.File) bool { return !s.old[f] },
			Keep: func(series.Tenant) time.Duration { return RetentionDays * plan.WholeDay },
		})
		if len(jobs) == 0 {
			break
		}
		if plans == 20 {
			s.T.Fatalf("no fixed point: %v", jobs)
		}
		for i := range jobs {
			s.compact(&jobs[i], levels.MaxFileBytes)
		}
	}
	s.MaxLevel0 = max(s.MaxLevel0, s.Count(func(f *manifest.File) bool { return f.Level == plan.LevelFlushed }))
	s.MaxFlushed = max(s.MaxFlushed, s.Count((*manifest.File).Flushed))
}

// Count returns the number of matching files.
func (s *Simulation) Count(match func(*manifest.File) bool) (n int) {
	for _, f := range s.Files {
		if match(f) {
			n++
		}
	}
	return n
}

func fileSize(rows, series int64) int64 { return int64(float64(rows)*sampleBytes) + series*seriesBytes }

func (s *Simulation) add(f manifest.File) *manifest.File {
	s.ids++
	f.ID, f.Tenant, f.Kind, f.Size = fmt.Sprintf("%09d", s.ids), series.DefaultTenant, manifest.Samples, fileSize(f.Rows, f.Series)
	s.Files = append(s.Files, &f)
	s.Uploads++
	if f.Size > uploadPartSize { // A multipart upload also has a first and a last request.
		s.Uploads += 1 + int((f.Size+uploadPartSize-1)/uploadPartSize)
	}
	return &f
}

// flush adds the samples from one time up to, but excluding, another. It writes one file per day.
func (s *Simulation) flush(active, from, to, now int64) {
	if s.old == nil {
		s.old = map[*manifest.File]bool{}
	}
	for from < to {
		end := min(to, (series.Day(from)+1)*series.DayMillis)
		rows := active * max(1, (end-from)/ScrapeInterval.Milliseconds())
		f := s.add(manifest.File{Day: series.Day(from), Days: 1, MinT: from, MaxT: end - 1, Series: active, Rows: rows, Seq: s.ids + 1, Created: now})
		if s.OldFormat {
			s.old[f] = true
		}
		s.FlushedFiles, s.FlushedRows, from = s.FlushedFiles+1, s.FlushedRows+rows, end
	}
}

// compact replaces the inputs of a job with outputs that are cut by window, size and series.
func (s *Simulation) compact(j *plan.Job, maxFileSize int64) {
	var seq, total int64
	inputs, outputs := map[*manifest.File]bool{}, map[int64]*manifest.File{}
	width := j.Window
	if width == 0 {
		width = math.MaxInt64
	}
	for _, in := range j.Inputs {
		seq, total, inputs[in.File] = max(seq, in.Seq), total+in.Rows, true
		for w := in.MinT / width; w <= in.MaxT/width; w++ {
			minT, maxT := max(in.MinT, w*width), min(in.MaxT, (w+1)*width-1)
			if outputs[w] == nil {
				outputs[w] = &manifest.File{Day: j.Unit.Day, Days: j.Unit.Days, Level: j.Level, MinT: minT, Clean: s.ids, Created: s.now()}
			}
			out := outputs[w]
			out.MinT, out.MaxT, out.Series = min(out.MinT, minT), max(out.MaxT, maxT), out.Series+in.Series
			out.Rows += in.Rows * (maxT - minT + 1) / (in.MaxT - in.MinT + 1)
		}
	}
	s.Files = slices.DeleteFunc(s.Files, func(f *manifest.File) bool { return inputs[f] })
	for _, w := range slices.Sorted(maps.Keys(outputs)) {
		out := *outputs[w]
		out.Series = min(out.Series, int64(float64(s.Series)*(1+dailyChurn*float64(out.MaxT-out.MinT)/series.DayMillis)))
		n := 1 + max(fileSize(out.Rows, out.Series)/maxFileSize, out.Series/j.MaxSeries)
		out.Seq, out.Rows, out.Series = seq, out.Rows/n, out.Series/n
		for range n {
			s.add(out)
		}
		s.CompactedFiles += int(n)
	}
	s.Jobs, s.MaxJobRows, s.MaxJobMemory = s.Jobs+1, max(s.MaxJobRows, total), max(s.MaxJobMemory, j.InputMemory)
	if j.Level <= plan.LevelDay {
		s.DayRows += total
		if slices.ContainsFunc(j.Inputs, func(in plan.Input) bool { return in.Level == plan.LevelDay }) {
			s.LateRows += total
		}
	} else {
		s.LaterRows += total
	}
}
