package plan

import (
	"math"

	"herringbone/storage/manifest"
)

// This file bounds merges under a size limit. Every file stores the labels of its series, so a merge can be much smaller than its
// inputs. The bound therefore applies to the estimated output, without the labels that the inputs have in common.

// Labels describes the part of a file that is not samples. The zero value means that it is small or unknown.
type Labels struct {
	Bytes int64
	// Lengths has the length of the labels of each series whose hash is at most MaxHash.
	Lengths map[uint64]int
	MaxHash uint64
}

// repeated estimates how many of the bytes belong to series in seen, which is complete up to maxHash. Long labels may compress
// well or badly, so it takes the lower of the shares by number and by length.
func (l Labels) repeated(seen map[uint64]bool, maxHash uint64) int64 {
	var series, length, sharedSeries, sharedLength float64
	for hash, n := range l.Lengths {
		if hash > maxHash {
			continue
		}
		if series, length = series+1, length+float64(n); seen[hash] {
			sharedSeries, sharedLength = sharedSeries+1, sharedLength+float64(n)
		}
	}
	return int64(float64(l.Bytes) * min(sharedSeries/max(series, 1), sharedLength/max(length, 1)))
}

// boundedMerge returns how many of the first runs one merge may take within maxBytes, and the bytes of labels that it frees.
func (p *planner) boundedMerge(runs [][]*manifest.File, maxBytes int64) (n int, freed int64) {
	if maxBytes == math.MaxInt64 {
		return len(runs), 0
	}
	labels := make([][]Labels, len(runs))
	for i := 0; i < len(runs) && p.Labels != nil; i++ { // All are requested, so that they are read in one go.
		for _, f := range runs[i] {
			labels[i] = append(labels[i], p.Labels(f))
		}
	}
	seen, maxHash := map[uint64]bool{}, uint64(math.MaxUint64)
	var input, common int64
	for i, run := range runs {
		var repeated int64
		for _, l := range labels[i] {
			repeated += l.repeated(seen, maxHash)
		}
		if input, common = input+size(run), max(common, repeated); i > 0 && input-freed-repeated-common > maxBytes {
			return i, freed
		}
		freed += repeated
		for _, l := range labels[i] {
			for hash := range l.Lengths {
				seen[hash], maxHash = true, min(maxHash, l.MaxHash)
			}
		}
	}
	return len(runs), freed
}

// oversized reports whether a size limit forbids merging all of some files.
func (p *planner) oversized(sh *partitionFiles, files []*manifest.File) bool {
	most := p.maxBytes(sh)
	if size(files) <= most {
		return false
	}
	runs := p.Levels.runs(files)
	n, _ := p.boundedMerge(runs, most)
	return n == 1 || n < len(runs)
}

// minCutBytes keeps the outputs of a job from being mostly footers.
const minCutBytes = 256 << 10

// applyLimit sets the fields of a job that depend on a size limit. Downsampling takes a whole unit, so its outputs are cut into
// files that can be rewritten one at a time.
func (p *planner) applyLimit(j *Job) {
	most, read := p.maxBytes(p.byKey[partitionKey{j.Tenant, j.Inputs[0].Kind, j.Partition}]), j.FilesRead()
	switch {
	case most == math.MaxInt64:
	case j.Kind == Downsample || j.Kind == DropSamples:
		j.Shrinks, j.MaxFileBytes = true, max(most, minCutBytes)
	default:
		j.Shrinks = j.Kind == Deduplicate || j.Why == WhyRetention || j.Kind == Merge && size(read) > most && p.freesLabels(read, most)
	}
}

// freesLabels reports whether a merge is worthwhile for the labels that it frees. They must be a quarter of its inputs, so that all
// such merges together write at most three times what was flushed.
func (p *planner) freesLabels(files []*manifest.File, maxBytes int64) bool {
	runs := p.Levels.runs(files)
	if len(runs) < p.Levels.Level0Files && size(files) <= maxBytes {
		return false
	}
	_, freed := p.boundedMerge(runs, maxBytes)
	return 4*freed >= size(files)
}
