package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
)

const release0110 = "6a1bfeea"

// TestRelease0110 opens the store that release 0.11.0 wrote. testdata/released/README.md describes it.
func TestRelease0110(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	var want struct {
		Config    string
		Responses []releasedResponse
	}
	if err := json.Unmarshal(unzip(t, release0110+"/expected.json.gz"), &want); err != nil || len(want.Responses) == 0 {
		t.Fatalf("the fixture has %d responses, error %v", len(want.Responses), err)
	}
	for name, prepare := range waysToOpen(release0110) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t, strings.Replace(want.Config, "compaction: {", "compaction: {enabled: false, ", 1))
			prepare(t, n.dir)
			n.startReady()
			n.checkResponses(t, want.Responses)
			checkQueriesOfNaNThresholdEnd(t, n)

			t.Log("flushing and compacting")
			n.flush()
			n.process.stop()
			n.configure(func(string) string { return want.Config })
			n.startReady()
			n.mustDo(http.MethodPost, "/-/compact", "", "")
			n.checkResponses(t, want.Responses)
			checkQueriesOfNaNThresholdEnd(t, n)
			// One file has the two flushes of 2024, and the interrupted job has been repeated for the raw samples of 2023.
			const statement = "SELECT count(*), sum(rows)::BIGINT FROM system.files WHERE kind = 'samples' AND min_time < '2025-01-01'"
			if got := fmt.Sprint(n.mustSQL(statement).Rows[0]); got != "[1 120]" {
				t.Errorf("the numbers of files and samples are %s, want [1 120]", got)
			}
			n.process.stop()
			n.fsck()
		})
	}
}

// checkQueriesOfNaNThresholdEnd runs queries that add or subtract the histograms of nan_seconds, which never returned in 0.11.0.
// Those histograms are invalid, so a query may fail, but not with a timeout.
func checkQueriesOfNaNThresholdEnd(t *testing.T, n *runningNode) {
	t.Helper()
	first := time.Date(2024, 3, 1, 0, 0, 0, 0, time.UTC)
	for _, expr := range []string{"histogram_quantile(0.9, sum(rate(nan_seconds[5m])))", "sum(nan_seconds)", "sum_over_time(nan_seconds[1h])"} {
		_, err := n.call("query_range", rangeForm(expr, first, first.Add(20*time.Minute), time.Minute))
		if response, responded := errors.AsType[*answerError](err); err != nil && (!responded || response.status == http.StatusServiceUnavailable) {
			t.Fatal(err)
		}
	}
}
