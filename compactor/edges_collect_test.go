package compactor

import (
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/merge"
	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
)

// Amplification would otherwise seem lower with each time that aggregates are made
// of a file before it is merged.
func TestAmplificationCountsAFlushedFileOnce(t *testing.T) {
	l := newJournal()
	flushed := &manifest.File{ID: "a", Level: plan.LevelFlushed, Size: 1000}
	run := func(remove bool, written int64) {
		id := l.Begin(plan.Job{Kind: plan.Merge, Unit: plan.Unit{Day: compacttest.Day, Days: 1}, Inputs: []plan.Input{{File: flushed, Remove: remove}}}, time.Unix(1, 0))
		l.End(id, merge.Result{Files: []manifest.File{{ID: "x", Level: plan.LevelDay, Size: written}}}, "done", nil, time.Second)
	}
	run(false, 100)
	run(true, 400)
	var s Status
	l.Show(&s)
	if s.Amplification != 1.5 {
		t.Errorf("write amplification is %v: 1000 bytes were flushed and 500 written again", s.Amplification)
	}
}
