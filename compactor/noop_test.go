package compactor

import (
	"testing"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
)

// Years of files that a downsampling rule does not match make tens of thousands of such jobs.
func TestNoOpJobsAreRememberedWhileTheirFilesAreLive(t *testing.T) {
	t.Parallel()
	const jobsPerFile = 6000
	y := newTestNode(t, nil)
	files := y.add(nil, nil)
	for f := range y.catalog.Snapshot().All() {
		for day := range int64(jobsPerFile) {
			y.noOps.add(plan.Job{Kind: plan.Downsample, Unit: plan.Unit{Day: day, Days: 1}, Inputs: []plan.Input{{File: f}}})
		}
	}
	if got := len(y.noOps.set(y.catalog.Snapshot())); got != 2*jobsPerFile {
		t.Errorf("%d of %d jobs are remembered", got, 2*jobsPerFile)
	}
	y.rig.Edit(manifest.Edit{Token: "remove", Base: y.catalog.Snapshot().Version(), Remove: []string{files[0].ID}})
	if got := len(y.noOps.set(y.catalog.Snapshot())); got != jobsPerFile || len(y.noOps.byFile) != 1 {
		t.Errorf("%d jobs of %d files are remembered after one file was removed", got, len(y.noOps.byFile))
	}
}
