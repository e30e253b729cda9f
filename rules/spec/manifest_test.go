package spec

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestKubernetesManifestGetsHint(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rules.yml")
	if err := os.WriteFile(path, []byte("{kind: PrometheusRule, spec: {groups: []}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadFile(path, "default", nil); err == nil || !strings.Contains(err.Error(), "contents of its spec") {
		t.Errorf("got %v", err)
	}
}
