package compactor

import (
	"testing"

	"herringbone/compactor/merge"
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
			y.findings.add(plan.Job{Kind: plan.Downsample, Unit: plan.Unit{Day: day, Days: 1}, Inputs: []plan.Input{{File: f}}}, merge.Result{})
		}
	}
	if got, _ := y.findings.sets(y.catalog.Snapshot()); len(got) != 2*jobsPerFile {
		t.Errorf("%d of %d jobs are remembered", len(got), 2*jobsPerFile)
	}
	y.rig.Edit(manifest.Edit{Token: "remove", Base: y.catalog.Snapshot().Version(), Remove: []string{files[0].ID}})
	if got, _ := y.findings.sets(y.catalog.Snapshot()); len(got) != jobsPerFile || len(y.findings.byJob) != jobsPerFile {
		t.Errorf("%d of %d remembered jobs are returned after one file was removed", len(got), len(y.findings.byJob))
	}
}
