package status_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"syscall"
	"testing"
	"time"

	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

func TestOf(t *testing.T) {
	for i, tt := range []struct {
		err               error
		code, maintenance int
		retryAfter, kind  string
	}{
		{series.ErrInvalid, 400, 500, "", "bad_data"},
		{&http.MaxBytesError{}, 413, 500, "", "bad_data"},
		{&budget.TooLargeError{Text: "too large"}, 422, 500, "", "execution"},
		{&limits.Error{After: 1500 * time.Millisecond}, 429, 500, "2", "execution"},
		{series.ErrLimit, 429, 500, "", "execution"},
		{series.ErrOverload, 503, 503, "1", "unavailable"},
		{context.DeadlineExceeded, 503, 503, "1", "unavailable"},
		{series.ErrNotReady, 503, 503, "5", "unavailable"},
		{series.Classify(syscall.ENOSPC), 503, 507, "1", "unavailable"},
		{series.ErrCorrupt, 500, 500, "", "internal"},
		{errors.New("unknown"), 500, 500, "", "internal"},
	} {
		err := fmt.Errorf("wrapped: %w", tt.err)
		code, retryAfter := status.Of(err)
		if code != tt.code || retryAfter != tt.retryAfter || status.Type(code) != tt.kind || status.OfMaintenance(err) != tt.maintenance {
			t.Errorf("case %d: got %d, Retry-After %q, %s, %d for maintenance", i, code, retryAfter, status.Type(code), status.OfMaintenance(err))
		}
	}
}
