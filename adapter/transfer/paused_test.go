package transfer

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/series"
	"herringbone/storage/status"
)

// failingUntil responds with an error until a time, and with 200 afterwards.
type failingUntil struct {
	end     time.Time
	err     error // Determines the status and the headers.
	message string
}

func (f failingUntil) RoundTrip(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if time.Now().Before(f.end) {
		http.Error(w, f.message, status.Prepare(w, f.err))
	}
	return w.Result(), nil
}

func TestPausedImportOutlastsTheRetryTimeout(t *testing.T) {
	for name, tt := range map[string]struct {
		err     error
		message string
		waits   bool
	}{
		"reworded message": {series.ErrBackfillPaused, "no space", true},
		"another outage":   {series.ErrNotReady, "starting", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, err := NewNode("http://127.0.0.1", &http.Client{Transport: failingUntil{time.Now().Add(time.Hour), tt.err, tt.message}})
			if err != nil {
				t.Fatal(err)
			}
			_, err = n.send(t.Context(), request{method: http.MethodPost, path: "/"})
			if waited := err == nil; waited != tt.waits {
				t.Errorf("%s: waited for an hour: %v, error: %v", name, waited, err)
			}
		})
	}
}
