package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"herringbone/storage/series"
	"herringbone/storage/status"
)

func TestImportNearASizeLimit(t *testing.T) {
	t.Parallel()
	const heading, reason = "a line that a script has read\n", "the store is almost full"
	samples := strings.Repeat("m 1 1767225600000\n", 1<<19) // More than socket buffers hold.
	file := filepath.Join(t.TempDir(), "samples.txt")
	writeFile(t, file, heading+samples)
	redirected, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = redirected.Close() })
	if _, err := redirected.Seek(int64(len(heading)), io.SeekStart); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		argument   string
		stdin      io.Reader
		wantStored string
		wantCode   int
	}{
		"a file":           {argument: file, wantStored: heading + samples},
		"redirected input": {argument: "-", stdin: redirected, wantStored: samples},
		"a pipe":           {argument: "-", stdin: strings.NewReader("m 1\n"), wantCode: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var wasPaused atomic.Bool
			var stored atomic.Value
			stored.Store("")
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case !strings.HasPrefix(r.URL.Path, "/api/v1/import"):
					http.NotFound(w, r)
				case !wasPaused.Swap(true):
					http.Error(w, reason, status.Prepare(w, series.ErrBackfillPaused))
				default:
					body, _ := io.ReadAll(r.Body) // An error shows as a difference.
					stored.Store(string(body))
				}
			}))
			defer server.Close()
			cmd := adapterCommand("import", "openmetrics", "--url="+server.URL, "--", c.argument)
			cmd.Stdin = c.stdin
			out, _ := cmd.CombinedOutput() // The exit code is checked.
			if code := cmd.ProcessState.ExitCode(); code != c.wantCode || !strings.Contains(string(out), reason) {
				t.Errorf("exit code %d, output %s", code, out)
			}
			if got := stored.Load().(string); got != c.wantStored {
				t.Errorf("the node received %d bytes, want %d", len(got), len(c.wantStored))
			}
		})
	}
}

func TestWaitingImportShowsNoProgress(t *testing.T) {
	t.Parallel()
	sent := int64(60)
	progress := onceMoved(func() (int64, int64) { return sent, 100 })
	if _, total := progress(); total != 0 {
		t.Errorf("a total of %d is shown while the import waits", total)
	}
	sent++
	if done, total := progress(); done != 61 || total != 100 {
		t.Errorf("%d of %d is shown after it has resumed", done, total)
	}
}
