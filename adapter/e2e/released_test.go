package e2e

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"herringbone/internal/tier"
)

// TestReleasedData opens data directories that released versions wrote, named by their
// commits, and were killed on: with files, deletes, and samples that are only in the log.
// Each answers what its version answered, also when all is in files.
//
// A version is added by a directory of its own: these are never written anew.
func TestReleasedData(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	var want map[string]json.RawMessage
	if err := json.Unmarshal(unzip(t, "answers.json.gz"), &want); err != nil {
		t.Fatal(err)
	}
	archives, err := filepath.Glob("testdata/released/*.tar.gz")
	if err != nil || len(archives) < 2 {
		t.Fatalf("%v, %v", archives, err)
	}
	for _, archive := range archives {
		t.Run(strings.TrimSuffix(filepath.Base(archive), ".tar.gz"), func(t *testing.T) {
			n := newNode(t, "")
			unpack(t, filepath.Base(archive), n.dir)
			n.startReady()
			for _, state := range []string{"as it was", "flushed"} {
				if diff := cmp.Diff(sortedJSON(t, want), sortedJSON(t, n.released())); diff != "" {
					t.Errorf("%s (-then +now):\n%.5000s", state, diff)
				}
				n.flush()
			}
			n.process.stop()
			n.fsck()
		})
	}
}

// released asks what answers.json.gz has.
func (n *runningNode) released() map[string]json.RawMessage {
	n.t.Helper()
	ask := func(path string, parameters ...string) json.RawMessage {
		n.t.Helper()
		form := url.Values{}
		for i := 0; i < len(parameters); i += 2 {
			form.Set(parameters[i], parameters[i+1])
		}
		body, err := n.get(path + "?" + form.Encode())
		if err != nil {
			n.t.Fatal(err)
		}
		var a struct{ Data json.RawMessage }
		if err := json.Unmarshal(body, &a); err != nil {
			n.t.Fatal(err)
		}
		return a.Data
	}
	const end = "1793491200"
	var samples struct{ Result json.RawMessage }
	if err := json.Unmarshal(ask("/api/v1/query", "query", `{__name__=~".+"}[1d]`, "time", end), &samples); err != nil {
		n.t.Fatal(err)
	}
	return map[string]json.RawMessage{
		"samples":   samples.Result,
		"exemplars": ask("/api/v1/query_exemplars", "query", `{__name__=~".+"}`, "start", "1793404800", "end", end),
		"metadata":  ask("/api/v1/metadata"),
	}
}

// sortedJSON makes answers comparable: series come in any order.
func sortedJSON(t *testing.T, answers map[string]json.RawMessage) map[string]any {
	t.Helper()
	out := map[string]any{}
	for name, text := range answers {
		var v any
		if err := json.Unmarshal(text, &v); err != nil {
			t.Fatal(err)
		}
		if list, ok := v.([]any); ok {
			slices.SortFunc(list, func(a, b any) int {
				x, errX := json.Marshal(a)
				y, errY := json.Marshal(b)
				if err := errors.Join(errX, errY); err != nil {
					t.Fatal(err)
				}
				return strings.Compare(string(x), string(y))
			})
		}
		out[name] = v
	}
	return out
}

func unzip(t *testing.T, name string) []byte {
	t.Helper()
	f, err := os.Open(filepath.Join("testdata/released", name))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(z)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func unpack(t *testing.T, name, dir string) {
	t.Helper()
	r := tar.NewReader(strings.NewReader(string(unzip(t, name))))
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.FileInfo().IsDir() {
			err = os.MkdirAll(path, 0o700)
		} else {
			var text []byte
			if text, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(path, text, 0o600)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
