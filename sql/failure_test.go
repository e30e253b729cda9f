package sql

import (
	"context"
	"net/http"
	"testing"

	"herringbone/storage/series"
	"herringbone/storage/status"
)

func TestOutageIsNotATimeout(t *testing.T) {
	for name, tt := range map[string]struct {
		class  error
		code   int
		result string
	}{
		"a stalled catalog":    {series.ErrOverload, http.StatusServiceUnavailable, "overload"},
		"a stalled peer":       {series.ErrNotReady, http.StatusServiceUnavailable, "overload"},
		"waiting in the queue": {status.ErrSaturated, http.StatusGatewayTimeout, "timeout"},
		"a slow statement":     {context.DeadlineExceeded, http.StatusGatewayTimeout, "timeout"},
	} {
		err := series.Errorf(tt.class, "%w", context.DeadlineExceeded)
		if code, _ := classify(err); code != tt.code || result(err) != tt.result {
			t.Errorf("%s: status %d, counted as %s", name, code, result(err))
		}
	}
}
