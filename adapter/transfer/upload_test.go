package transfer

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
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

// pausingMidway holds an upload until imports resume, and rejects new ones meanwhile.
type pausingMidway struct {
	resumes time.Time
	uploads atomic.Int64
}

func (p *pausingMidway) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.Body != http.NoBody {
		p.uploads.Add(1)
		if _, err := req.Body.Read(make([]byte, 1)); err != nil {
			return nil, err
		}
		time.Sleep(time.Until(p.resumes))
	}
	return failingUntil{p.resumes, series.ErrBackfillPaused, "why"}.RoundTrip(req)
}

func TestUploadSaysWhyItWaitsMidway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &pausingMidway{resumes: time.Now().Add(time.Hour)}
		n, err := NewNode("http://127.0.0.1", &http.Client{Transport: server})
		if err != nil {
			t.Fatal(err)
		}
		var reasons []string
		n.OnPause = func(reason string) { reasons = append(reasons, reason) }
		_, err = n.Upload(t.Context(), "import", nil, strings.NewReader("m 1\n"))
		if err != nil || !slices.Equal(reasons, []string{"why"}) || server.uploads.Load() != 1 {
			t.Errorf("%d uploads, reasons %q, error %v", server.uploads.Load(), reasons, err)
		}
	})
}
