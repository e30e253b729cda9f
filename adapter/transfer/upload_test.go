package transfer

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/series"
)

// recordingBodies reads each request's body before next responds.
type recordingBodies struct {
	next   http.RoundTripper
	bodies []string
}

func (r *recordingBodies) RoundTrip(req *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(req.Body)
	if err != nil {
		return nil, err
	}
	r.bodies = append(r.bodies, string(body))
	return r.next.RoundTrip(req)
}

func TestUploadFileWaitsOnlyForSpace(t *testing.T) {
	for name, tt := range map[string]struct {
		err         error
		wantReasons []string
	}{
		"near a size limit":       {series.ErrBackfillPaused, []string{"why"}},
		"another outage":          {series.ErrNotReady, nil},
		"no space is being freed": {series.ErrInvalid, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := &recordingBodies{next: failingUntil{time.Now().Add(time.Hour), tt.err, "why"}}
			n, err := NewNode("http://127.0.0.1", &http.Client{Transport: server})
			if err != nil {
				t.Fatal(err)
			}
			var reasons []string
			fromStart := func() io.Reader { return strings.NewReader("m 1\n") }
			_, err = n.UploadFile(t.Context(), "import", nil, fromStart, func(reason string) { reasons = append(reasons, reason) })
			if waited := err == nil; waited != (tt.wantReasons != nil) || !slices.Equal(reasons, tt.wantReasons) {
				t.Errorf("%s: reasons %q, error %v", name, reasons, err)
			}
			if sent := slices.Compact(server.bodies); !slices.Equal(sent, []string{"m 1\n"}) {
				t.Errorf("%s: sent %q", name, sent)
			}
		})
	}
}
