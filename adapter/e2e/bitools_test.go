package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"herringbone/internal/tier"
)

// Real Superset and dbt read a view, and their monthly totals match the generated truth.
func TestBITools(t *testing.T) {
	tier.In(t, tier.BI)
	venvs := os.Getenv("HERRINGBONE_BI_TOOLS")
	if venvs == "" {
		t.Fatal("HERRINGBONE_BI_TOOLS is not set; run make long-bi")
	}
	n := newClientNode(t, "", "")
	n.startReady()
	python := filepath.Join(venvs, "dbt", "bin", "python")
	out, err := exec.CommandContext(t.Context(), python, "-B", "testdata/bitools/check.py", n.url(""), n.postgres, venvs).CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
}
