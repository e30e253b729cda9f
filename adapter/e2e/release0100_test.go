package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"herringbone/internal/tier"
)

const release0100 = "9ff6017d"

// TestRelease0100 opens the exemplars that release 0.10.0 wrote. testdata/released/README.md describes them.
func TestRelease0100(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	var want struct {
		Config    string
		Responses []releasedResponse
	}
	if err := json.Unmarshal(unzip(t, release0100+"/expected.json.gz"), &want); err != nil || len(want.Responses) == 0 {
		t.Fatalf("the fixture has %d responses, error %v", len(want.Responses), err)
	}
	for name, prepare := range waysToOpen(release0100) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t, strings.Replace(want.Config, "compaction: {", "compaction: {enabled: false, ", 1))
			prepare(t, n.dir)
			n.startReady()
			n.checkResponses(t, want.Responses)

			t.Log("purging and compacting")
			n.process.stop()
			n.configure(func(string) string { return want.Config })
			n.startReady()
			n.mustDo(http.MethodPost, "/api/v1/admin/tsdb/clean_tombstones", "", "")
			n.mustDo(http.MethodPost, "/-/compact", "", "")
			n.checkResponses(t, want.Responses)
			const visible = "117" // The exemplars in the first response.
			if got := fmt.Sprint(n.mustSQL("SELECT sum(rows)::BIGINT FROM system.files WHERE kind = 'exemplars'").Rows[0][0]); got != visible {
				t.Errorf("the files hold %s exemplars after the purge, want %s", got, visible)
			}
			n.process.stop()
			n.fsck()
		})
	}
}
