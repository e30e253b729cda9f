package e2e

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"herringbone/internal/tier"
)

const release080 = "5370ee54"

// TestRelease080 opens the store that release 0.8.0 wrote. testdata/released/README.md describes it.
func TestRelease080(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	var want struct {
		Config          string
		Tokens          map[string]string // For "operator" and for each tenant.
		Responses       []releasedResponse
		StoredResponses []releasedResponse // These list the files, so compaction may change them.
	}
	if err := json.Unmarshal(unzip(t, release080+"/expected.json.gz"), &want); err != nil || len(want.Responses) == 0 || len(want.StoredResponses) == 0 {
		t.Fatalf("the fixture has %d and %d responses, error %v", len(want.Responses), len(want.StoredResponses), err)
	}
	for name, prepare := range waysToOpen(release080) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t, strings.Replace(want.Config, "compaction: {", "compaction: {enabled: false, ", 1))
			prepare(t, n.dir)
			n.startReady()
			n.checkResponses(t, want.StoredResponses)
			n.checkResponses(t, want.Responses)
			operator := n.withToken(want.Tokens["operator"])
			if settings := operator.mustDo(http.MethodGet, "/api/v1/admin/tenants/finer", "", ""); !strings.Contains(settings, `"keep_finer":false`) {
				t.Errorf("the settings lack keep_finer: %s", settings)
			}

			t.Log("compacting")
			n.process.stop()
			n.configure(func(string) string { return want.Config })
			n.startReady()
			operator.mustDo(http.MethodPost, "/-/expire", "", "")
			operator.mustDo(http.MethodPost, "/-/compact", "", "")
			n.checkResponses(t, want.Responses)
			n.process.stop()
			n.fsck()
		})
	}
}
