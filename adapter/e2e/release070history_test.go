package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
)

// This release splits the year that 0.7.0 wrote, downsamples it in two steps, and replaces the second source once that is
// confirmed. Queries return the same throughout.
func TestShrinkingHistoryOfRelease070(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	var s store070
	if err := json.Unmarshal(unzip(t, release070+"/expected.json.gz"), &s); err != nil {
		t.Fatal(err)
	}
	promQL := slices.DeleteFunc(slices.Clone(s.Responses), func(r releasedResponse) bool { return strings.HasPrefix(r.Path, "/api/v1/sql") })
	s.node = newNode(t, s.Config)
	unpack(t, release070+"/data.tar.gz", s.node.dir)
	s.node.startReady()
	s.maintain()
	s.node.checkResponses(t, s.StoredResponses) // The upgrade itself rewrites nothing.

	status := s.retentionCommand(t, "status")
	confirm := regexp.MustCompile(`(?s)tenant sources is overdue.*2023-03-01\.\.2023-03-31.*herringbone retention confirm (\w+)`).FindStringSubmatch(status)
	if confirm == nil {
		t.Fatalf("the status does not offer a confirmation:\n%s", status)
	}
	s.retentionCommand(t, "confirm", confirm[1])

	const fine = `{"resolution": "5m", "after": "30d", "keep_samples": false}`
	const coarse = `{"resolution": "1h", "after": "180d", "keep_samples": false, "keep_finer": false}`
	for _, step := range []struct{ rules, files string }{{fine, "aggregates-5m 12"}, {fine + "," + coarse, "aggregates-1h 12"}} {
		s.node.withToken(s.Tokens["operator"]).mustDo(http.MethodPatch, "/api/v1/admin/tenants/year", "application/json", `{"settings": {"downsampling": [`+step.rules+`]}}`)
		s.awaitFiles(t, "year", step.files)
		s.node.checkResponses(t, promQL)
	}
	s.awaitFiles(t, "sources", "aggregates-1h 1")
	s.node.checkResponses(t, promQL)
	s.node.process.stop()
	s.node.fsck()
}

// maintain ends all waits, and compacts.
func (s store070) maintain() {
	for _, path := range []string{"/-/expire", "/-/compact"} {
		s.node.withToken(s.Tokens["operator"]).mustDo(http.MethodPost, path, "", "")
	}
}

func (s store070) retentionCommand(t *testing.T, args ...string) string {
	t.Helper()
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte(s.Tokens["operator"]), 0o600); err != nil {
		t.Fatal(err)
	}
	return runCommand(t, true, slices.Concat([]string{"retention"}, args, []string{"--bearer-token-file=" + token, "--url=" + s.node.url("")})...)
}

// awaitFiles runs maintenance until a tenant has only one kind of files, in a given number.
func (s store070) awaitFiles(t *testing.T, tenant, kindAndCount string) {
	t.Helper()
	const query = "SELECT string_agg(k) FROM (SELECT kind || ' ' || count(*) AS k FROM system.files GROUP BY kind)"
	await(t, kindAndCount, 2*time.Minute, func() error {
		s.maintain()
		got := s.node.withToken(s.Tokens[tenant]).mustDo(http.MethodGet, "/api/v1/sql?query="+url.QueryEscape(query), "", "")
		if !strings.Contains(got, `"`+kindAndCount+`"`) {
			return fmt.Errorf("the files of %s are %s", tenant, got)
		}
		return nil
	})
}
