package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	"herringbone/internal/tier"
)

// This file tests the store that release 0.5.0 wrote. testdata/released/README.md describes it.

const (
	release050 = "44e5bd9b"
	// release050Config is what the release last ran with. It had refused the retention period, which covers all of archive.
	release050Config = "tenants: {mode: token, retention: {archive: 30d}}\n"
	// release050Start is the time of the first samples, in Unix seconds.
	release050Start = 1704110400
	secondsPerDay   = 24 * 60 * 60
)

// TestRelease050 checks the same contents in the release's data directory, in a catalog that is recovered from its log, and
// in a restore of its backup.
func TestRelease050(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	for name, prepare := range waysToOpen(release050) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := store050{runningNode: newNode(t, release050Config)}
			if err := json.Unmarshal(unzip(t, release050+"/tokens.json.gz"), &s.tokens); err != nil {
				t.Fatal(err)
			}
			prepare(t, s.dir)
			wantSplitIndex(t, s.dir)
			s.startReady()
			s.checkRefusedChange() // It runs retention, so the other checks also show that nothing else has expired.
			s.checkSizeLimit()
			s.checkSplitIndex()
			s.checkRestrictedToken()
			s.process.stop()
			s.fsck()
		})
	}
}

// store050 is a node that runs on the release's store.
type store050 struct {
	*runningNode
	tokens map[string]string // For "operator", for "restricted", and for each tenant.
}

func (s store050) as(token string) *server { return s.withToken(s.tokens[token]) }

// wantSamples compares all samples that a token can read for a selector.
func (s store050) wantSamples(token, selector string, want matrix) {
	s.t.Helper()
	got, err := s.as(token).query(selector+"[10d]", time.Unix(release050Start+5*secondsPerDay, 0))
	if err == nil {
		err = compareMatrix(got, want, 0)
	}
	if err != nil {
		s.t.Errorf("%s with the token %q: %v", selector, token, err)
	}
}

// sample050 returns a sample in the form of a matrix. offset is in seconds after release050Start.
func sample050(offset, value int) []string {
	return []string{strconv.Itoa(release050Start + offset), strconv.Itoa(value)}
}

// daily050 is what the tenants limited and archive have.
func daily050() matrix {
	return matrix{`{__name__="daily_value"}`: {sample050(secondsPerDay, 1), sample050(2*secondsPerDay, 2), sample050(3*secondsPerDay, 3)}}
}

// requests050 returns those series of requests_value whose pod number is selected.
func requests050(selected func(pod int) bool) matrix {
	const pods, deletedPod = 1200, 6
	m := matrix{}
	for pod := range pods {
		if pod == deletedPod || !selected(pod) {
			continue
		}
		namespace := []string{"shop", "billing"}[pod%2]
		key := fmt.Sprintf(`{__name__="requests_value", namespace=%q, pod="%d"}`, namespace, pod)
		m[key] = [][]string{sample050(0, pod), sample050(60, pod+1)}
	}
	return m
}

// wantSplitIndex checks that a file of the tenant shared has a split index, so that checkSplitIndex reads one.
func wantSplitIndex(t *testing.T, dir string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "objects/shared/samples/*/*/*.parquet"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		content, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		file, err := parquet.OpenFile(bytes.NewReader(content), int64(len(content)))
		if err != nil {
			t.Fatal(err)
		}
		const splitIndexFormat = "4"
		if format, _ := file.Lookup("herringbone.format"); format == splitIndexFormat {
			return
		}
	}
	t.Fatalf("none of these files has a split index: %v", names)
}

// checkSplitIndex reads all series blocks of the index, and then single ones through its postings.
func (s store050) checkSplitIndex() {
	s.t.Helper()
	s.wantSamples("shared", "requests_value", requests050(func(int) bool { return true }))
	s.wantSamples("shared", `{pod="777"}`, requests050(func(pod int) bool { return pod == 777 }))
	s.wantSamples("shared", `{namespace="billing",pod=~"11.."}`, requests050(func(pod int) bool { return pod >= 1100 && pod%2 == 1 }))
}

// checkRestrictedToken checks that the token reads and writes only the namespace shop.
func (s store050) checkRestrictedToken() {
	s.t.Helper()
	want := requests050(func(pod int) bool { return pod%2 == 0 })
	want[`{__name__="unflushed_value", namespace="shop"}`] = [][]string{sample050(0, 42)}
	s.wantSamples("restricted", `{__name__!=""}`, want)

	lines := fmt.Sprintf("written,namespace=shop value=1 %d\nwritten,namespace=billing value=2 %[1]d", release050Start)
	if _, err := s.as("restricted").do(http.MethodPost, "/write?precision=s", "text/plain", []byte(lines)); err == nil {
		s.t.Error("the restricted token wrote to another namespace without an error")
	}
	s.wantSamples("shared", "written_value", matrix{`{__name__="written_value", namespace="shop"}`: {sample050(0, 1)}})
}

// checkSizeLimit checks that the limit is in force, that what it had expired stays gone, and that the rest remains.
func (s store050) checkSizeLimit() {
	s.t.Helper()
	s.wantSamples("limited", `{__name__!=""}`, daily050())

	var status struct {
		Data struct {
			Limits []struct {
				Tenant string
				Bytes  int64 `json:"limit_bytes"`
			} `json:"size_limits"`
		}
	}
	text := s.as("operator").mustDo(http.MethodGet, "/api/v1/status/compactor", "", "")
	if err := json.Unmarshal([]byte(text), &status); err != nil {
		s.t.Fatal(err)
	}
	if limits := status.Data.Limits; len(limits) != 1 || limits[0].Tenant != "limited" || limits[0].Bytes != 64<<10 {
		s.t.Errorf("the size limits are %+v, want 64 KiB for the tenant limited", limits)
	}
}

// checkRefusedChange checks that the retention period of the tenant archive still expires nothing, and that this is counted.
func (s store050) checkRefusedChange() {
	s.t.Helper()
	operator := s.as("operator")
	await(s.t, "the refusal of the retention period", time.Minute, func() error {
		return wantStatus(operator, http.MethodPost, "/-/expire", http.StatusConflict)
	})
	refusals, err := operator.metricValue(`herringbone_compactor_refused_total{step="expire"}`)
	if err != nil || refusals == 0 {
		s.t.Errorf("%v refusals are counted, error %v", refusals, err)
	}
	s.wantSamples("archive", `{__name__!=""}`, daily050())
}
