package transfer

import (
	"net/http"
	"strings"
	"testing"

	"herringbone/remote"
	"herringbone/storage/series/seriestest"
)

// An import declares its origin, and fails if the node's HA tracker drops its samples anyway, as older versions do.
func TestDeduplicatedImportFails(t *testing.T) {
	dir := t.TempDir()
	prometheusBlock(t, dir)
	n := newTestNode(t, &seriestest.Memory{}, func(w http.ResponseWriter, r *http.Request) bool {
		if got := r.Header.Get(remote.OriginHeader); r.URL.Path == "/api/v1/write" && got != "import" {
			t.Errorf("the origin is %q", got)
		}
		w.Header().Set("X-Prometheus-Remote-Write-Samples-Written", "1")
		w.Header().Set("X-Prometheus-Remote-Write-Histograms-Written", "0")
		w.WriteHeader(http.StatusAccepted)
		return true
	})
	run := newImport(t, dir, n)
	if err := run.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "HA tracker") || run.Writer.Written.Load() != 0 {
		t.Errorf("blocks: %d samples written, %v", run.Writer.Written.Load(), err)
	}
	if written, err := n.Upload(t.Context(), "api/v1/import", nil, strings.NewReader("")); err == nil || written != (Counts{}) {
		t.Errorf("file: %v, %v", written, err)
	}
}
