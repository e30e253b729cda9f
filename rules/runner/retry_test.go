package runner

import (
	"context"
	"testing"

	"herringbone/storage/series"
)

// A rule that keeps timing out waits for its next interval. One that fails in an outage keeps retrying.
func TestOutageIsNotATimeout(t *testing.T) {
	err := series.Errorf(series.ErrOverload, "catalog: %w", context.DeadlineExceeded)
	if !Temporary(err) || timedOut(err) {
		t.Errorf("temporary: %v, timed out: %v", Temporary(err), timedOut(err))
	}
}
