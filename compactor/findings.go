package compactor

import (
	"maps"
	"slices"
	"sync"

	"herringbone/compactor/merge"
	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
)

// findings remembers the results of jobs that committed nothing, so that they are not planned forever. A downsampling rule for a few
// metrics leaves one for most old files, so their number cannot be capped: the forgotten ones would run again and displace the others.
type findings struct {
	mu    sync.Mutex
	byJob map[string]finding // By plan.Job.ID.
}

type finding struct {
	job          plan.Job
	effective    bool // A dry run has found something to do.
	staysRaw     plan.RawBytes
	refusedBytes int64 // See merge.Result.
}

func newFindings() *findings { return &findings{byJob: map[string]finding{}} }

// isNoOp reports whether a job that succeeded changed nothing: it makes something new of
// inputs that stay, or drops samples, and there was nothing to make or to drop.
func isNoOp(j plan.Job, r merge.Result) bool {
	keepsInputs := !j.RemovesInputs() || j.Kind == plan.DropSamples
	return r.Idle || keepsInputs && r.Outputs == 0
}

// add records the result of a job that succeeded, unless it has changed the files.
func (f *findings) add(j plan.Job, r merge.Result) {
	if !j.DryRun && !isNoOp(j, r) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.byJob[j.ID()] = finding{job: j, effective: j.DryRun && !r.Idle, staysRaw: r.StaysRaw, refusedBytes: r.RefusedBytes}
}

func (f *findings) of(jobID string) finding {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byJob[jobID]
}

// sets returns plan.State.NoOps and plan.State.Effective. It forgets the jobs that have lost an input.
func (f *findings) sets(s *manifest.Snapshot) (noOps, effective map[string]bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.byJob, func(_ string, found finding) bool {
		return slices.ContainsFunc(found.job.Inputs, func(in plan.Input) bool { return !s.Has(in.File) })
	})
	noOps, effective = map[string]bool{}, map[string]bool{}
	for id, found := range f.byJob {
		if found.effective {
			effective[id] = true
		} else if found.refusedBytes == 0 {
			noOps[id] = true
		}
	}
	return noOps, effective
}

// refused returns plan.State.Unsplittable and plan.State.TooLarge. A job is tried again once its measured size would be allowed.
func (f *findings) refused(allowed func(j plan.Job, outputBytes int64) bool) (unsplittable, tooLarge map[string]bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	unsplittable, tooLarge = map[string]bool{}, map[string]bool{}
	for id, found := range f.byJob {
		switch {
		case found.refusedBytes == 0 || allowed(found.job, found.refusedBytes):
		case found.job.Split:
			unsplittable[found.job.Inputs[0].ID] = true
		default:
			tooLarge[id] = true
		}
	}
	return unsplittable, tooLarge
}
