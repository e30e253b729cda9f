package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
)

// This file tests the store that release 0.9.0 wrote. testdata/released/README.md describes it.

const release090 = "cc9e80ab"

type store090 struct {
	Config    string
	Clock     string // The time that the catalog has recorded.
	Responses []releasedResponse
}

func loadStore090(t *testing.T) store090 {
	t.Helper()
	var s store090
	if err := json.Unmarshal(unzip(t, release090+"/expected.json.gz"), &s); err != nil || s.Clock == "" || len(s.Responses) == 0 {
		t.Fatalf("the fixture has the clock %q and %d responses, error %v", s.Clock, len(s.Responses), err)
	}
	return s
}

// All samples of the store are past its retention period, and nobody has confirmed the clock. So none may expire,
// whether the recorded time is still there or was lost with the database.
func TestRelease090(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	want := loadStore090(t)
	for name, prepare := range waysToOpen(release090) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t, want.Config)
			prepare(t, n.dir)
			n.startReady()
			n.checkResponses(t, want.Responses)

			if _, err := n.do(http.MethodPost, "/-/expire", "", nil); err != nil && !strings.Contains(err.Error(), "409") {
				t.Fatal(err)
			}
			n.mustDo(http.MethodPost, "/-/compact", "", "")
			n.checkResponses(t, want.Responses)
			n.process.stop()
			n.fsck()
		})
	}
}

func TestRelease090KeepsClockAndRuleFiles(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	want := loadStore090(t)
	n := newNode(t, want.Config)
	unpack(t, release090+"/data.tar.gz", n.dir)
	rules := filepath.Join(filepath.Dir(n.config), "rules")
	if err := os.Mkdir(rules, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(rules, "saved.yml"), []byte("groups: [invalid"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.startReady()
	for path, part := range map[string]string{
		"/api/v1/status/compactor": "clock at " + want.Clock,
		"/api/v1/rules":            "host:cpu:max",
	} {
		await(t, path, time.Minute, func() error {
			if body := n.mustDo(http.MethodGet, path, "", ""); !strings.Contains(body, part) {
				return fmt.Errorf("the response lacks %q: %s", part, body)
			}
			return nil
		})
	}
}
