package transfer

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/prometheus/prometheus/model/rulefmt"

	"herringbone/rules/spec"
)

func TestBackfillResumes(t *testing.T) {
	var served []string
	failed := false
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(served) == 4 && !failed {
			failed = true
			w.WriteHeader(http.StatusForbidden)
			return
		}
		served = append(served, r.FormValue("rule")+"@"+r.FormValue("start"))
		start, _ := strconv.Atoi(r.FormValue("start"))
		fmt.Fprintf(w, `{"data": {"next": %d, "samples": 1}}`, start+10)
	}))
	defer server.Close()
	node, err := NewNode(server.URL, server.Client())
	if err != nil {
		t.Fatal(err)
	}
	g := &spec.Group{RuleGroup: spec.RuleGroup{RuleGroup: rulefmt.RuleGroup{Rules: make([]rulefmt.Rule, 2)}}}
	b := &Backfill{Node: node, Rules: []BackfillRule{{g, 0}, {g, 1}}, MaxT: 25, ProgressFile: filepath.Join(t.TempDir(), "progress")}
	if _, err := b.Run(t.Context()); err == nil {
		t.Fatal("the first run succeeded")
	}
	b.MaxT = 50 // The default end has moved on.
	p, err := b.Run(t.Context())
	if want := []string{"0@0", "0@10", "0@20", "1@0", "1@10", "1@20"}; err != nil || !p.Resumed || p.Samples != 6 || !slices.Equal(served, want) {
		t.Errorf("served %v: %+v, %v", served, p, err)
	}
	if _, err := os.Stat(b.ProgressFile); err == nil {
		t.Error("the progress file was not removed")
	}
}
