package node

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// Request.FormValue also reads the body of a GET request, and writes what exceeds 32 MiB to the temporary directory.
func TestBodiesOfGETRequestsAreLimited(t *testing.T) {
	var err error
	r := newRoutes(false)
	r.open(&api{elections: http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) { _, err = io.Copy(io.Discard, req.Body) })})
	r.life.enter(phaseReady)
	r.handler().ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/api/v1/status/ha_tracker", strings.NewReader(strings.Repeat("x", maxForm+1))))
	if _, limited := errors.AsType[*http.MaxBytesError](err); !limited {
		t.Errorf("reading a large body: %v", err)
	}
}
