package compactor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// Package scrub tests the schedule. This test covers how the compactor configures it and reports its result.
func TestOnlyTheLeaderScrubsTheStoredFiles(t *testing.T) {
	for name, leads := range map[string]bool{"leader": true, "follower": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				y := newTestNode(t, func(o *Options) {
					o.Stored, o.Bucket = o.Bucket, noBucket{}
					o.Leads = func() bool { return leads }
				})
				y.add(nil, nil)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				y.scrubLoop(ctx)

				wantFiles, wantLast := 0.0, time.Time{}
				if leads {
					wantFiles, wantLast = 2, y.now
				}
				if files := y.metric("herringbone_compactor_scrubbed_files_total"); files != wantFiles {
					t.Errorf("read %v files, want %v", files, wantFiles)
				}
				if last, shown := y.Status().LastSuccess[stepScrub]; shown != leads || !last.Equal(wantLast) {
					t.Errorf("the status shows a pass at %v, want %v", last, wantLast)
				}
				if last := y.metric("herringbone_compactor_last_success_timestamp_seconds"); last != seconds(wantLast) {
					t.Errorf("the metric shows a pass at %v, want %v", last, seconds(wantLast))
				}
			})
		})
	}
}
