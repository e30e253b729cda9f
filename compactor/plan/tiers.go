package plan

import (
	"maps"
	"math"
	"slices"

	"herringbone/storage/manifest"
)

// This file plans the level 0 files of a large partition. Flushes are merged with each other into tiers, which are cut at
// window boundaries. The tiers of a window are merged when it has closed. Tiers may overlap, so they stay at level 0.

const (
	// maxTierFlushes limits how many flushes wait for a merge. It is well below the number at which flushes stall.
	maxTierFlushes = 16
	// maxTiers is the number of runs in a window at which they are merged again, although the window is not due.
	maxTiers = 96
	// Windows with at most MaxFileBytes/smallWindowRatio rows, 2 million by default, are cheap enough to rewrite without tiers.
	smallWindowRatio = 256
)

func isTier(f *manifest.File) bool { return f.Level == LevelFlushed && !f.Flushed() && f.Days == 1 }

// tiered reports whether a day is compacted through tiers.
func (p *planner) tiered(sh *partitionFiles, u *unitFiles) bool {
	return sh.kind == manifest.Samples &&
		(rows(u.lower)+rows(p.touchedWindows(u.lower, u.own)) > p.Levels.MaxFileBytes/smallWindowRatio || p.crowded(sh, u))
}

// crowded reports whether a window of a day is too large to be rewritten under a size limit. Its tiers then stay small, so that they
// expire as whole files.
func (p *planner) crowded(sh *partitionFiles, u *unitFiles) bool {
	bytes, most := map[span]int64{}, p.maxBytes(sh)
	return slices.ContainsFunc(slices.Concat(u.lower, u.own), func(f *manifest.File) bool {
		s := p.Levels.windows(f)
		bytes[s] += f.Size
		return s.from == s.to && bytes[s] > most
	})
}

// mergeTiers plans all merges that are due for the level 0 files of a day.
func (p *planner) mergeTiers(sh *partitionFiles, u *unitFiles) {
	inside := map[int64][]*manifest.File{}
	incomplete := map[int64]bool{} // Closed windows with punctual samples in a file that has yet to be cut.
	for _, f := range u.lower {
		s := p.Levels.windows(f)
		if s.from == s.to {
			inside[s.from] = append(inside[s.from], f)
			continue
		}
		for w := s.from; w <= s.to && p.closesAt(w) <= p.Now; w++ {
			if f.Created < p.closesAt(w) {
				incomplete[w] = true
			}
		}
	}
	tiers, most, crowded := 0, int64(math.MaxInt64), p.crowded(sh, u)
	if crowded {
		most = p.maxBytes(sh)
	}
	for _, w := range slices.Sorted(maps.Keys(inside)) {
		merged := slices.DeleteFunc(slices.Clone(inside[w]), (*manifest.File).Flushed)
		n := len(p.Levels.runs(merged))
		tiers = max(tiers, n)
		if p.closesAt(w) <= p.Now && !incomplete[w] {
			p.closeWindow(sh, u, inside[w])
		}
		if n >= maxTiers {
			p.addTiers(sh, u.Unit, inside[w], most, "many tiers")
		}
	}
	flushes := slices.DeleteFunc(slices.Clone(u.lower), func(f *manifest.File) bool { return !p.free(f) || isTier(f) && !p.straddles(f) })
	// Batches grow with the number of tiers, so that frequent flushes do not need a second round of merges, and with the
	// number of outputs, so that a merge does not add files.
	batch := max(p.Levels.Level0Files, min(max(tiers, int(p.outputs(flushes))), maxTierFlushes))
	if why := p.whyLevel0(u, flushes, batch); why != "" {
		p.addTiers(sh, u.Unit, flushes, most, why)
	} else if len(incomplete) > 0 {
		p.addTiers(sh, u.Unit, flushes, most, "closed window")
	}
}

func (p *planner) closesAt(window int64) int64 {
	return (window+1)*p.Levels.Window.Milliseconds() + p.Levels.Lateness.Milliseconds()
}

func (p *planner) straddles(f *manifest.File) bool {
	s := p.Levels.windows(f)
	return f.Days == 1 && s.from != s.to
}

// closeWindow plans the merge of the level 0 files inside a closed window. If the window has been written before, the rule for
// late data applies. While more keeps arriving, as in a backfill, the window is rewritten only to double its size.
func (p *planner) closeWindow(sh *partitionFiles, u *unitFiles, files []*manifest.File) {
	touch := func(lower []*manifest.File) []*manifest.File { return p.touchedWindows(lower, u.own) }
	own := touch(files)
	all := slices.Concat(own, files)
	due := u.hurried || size(files) >= size(own) || p.settled(files) && p.late(files, own)
	if !due || p.oversized(sh, all) && !mayRepeat(files, all) || p.whyLevel0(u, files, p.Levels.Level0Files) == "" {
		return
	}
	choose, fits := p.arrange, p.fits(files, own)
	if !fits {
		// Flushes go first, because in the old format only a few of them fit in a job.
		flushes := slices.DeleteFunc(slices.Clone(files), isTier)
		const why = "too many L0 for one job"
		if p.addTiers(sh, u.Unit, flushes, math.MaxInt64, why) || p.addTiers(sh, u.Unit, files, math.MaxInt64, why) {
			p.queue(slices.Concat(files, own))
			return
		}
		// The files cannot be merged with each other, for example because the window was written between them. So they join it in turn.
		choose = p.arrangePart
	}
	if lower, own := choose(sh, files, touch, p.worthWindow); len(lower) > 0 {
		p.addWindowMerge(sh, LevelWindow, u.Unit, union(lower, own), "closed window")
		if !fits {
			p.queue(all)
		}
	}
}

// combines reports whether a merge into tiers changes anything.
func (p *planner) combines(files []*manifest.File, maxBytes int64) bool {
	return len(p.Levels.runs(files)) > 1 || slices.ContainsFunc(files, p.straddles) ||
		maxBytes < math.MaxInt64 && slices.ContainsFunc(files, (*manifest.File).Flushed) // Otherwise flushes would pile up and stall.
}

// addTiers plans the worthwhile merges of files into tiers, each within maxBytes or of one run, and reports whether there are any.
func (p *planner) addTiers(sh *partitionFiles, u Unit, files []*manifest.File, maxBytes int64, why string) (planned bool) {
	nothing := func([]*manifest.File) []*manifest.File { return nil }
	worth := func(lower, _ []*manifest.File) bool { return p.combines(lower, maxBytes) }
	runs := p.Levels.runs(slices.DeleteFunc(slices.Clone(files), p.unavailable))
	for len(runs) > 0 {
		batch := p.fitting(runs[:runsWithin(runs, maxBytes)], nothing)
		lower, _ := p.arrange(sh, batch, nothing, worth)
		if len(lower) == 0 { // The last run may still be merged with those after it.
			runs = runs[max(1, len(p.Levels.runs(batch))-1):]
			continue
		}
		p.addWindowMerge(sh, LevelFlushed, u, lower, why)
		planned = true
		runs = slices.DeleteFunc(runs, func(run []*manifest.File) bool { return slices.ContainsFunc(run, p.unavailable) })
	}
	return planned
}
