package e2e

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	promconfig "github.com/prometheus/prometheus/config"
	"go.yaml.in/yaml/v3"

	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
)

const deploy = "../../deploy/"

// knownFlags: the node has the flags that a file of deploy gives it.
func knownFlags(t *testing.T, file string, args []string) {
	t.Helper()
	help, err := exec.Command(adapterBinary, "--help").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, help)
	}
	found := 0
	for _, a := range args {
		name, isFlag := strings.CutPrefix(a, "--")
		if !isFlag {
			continue
		}
		found++
		name, _, _ = strings.Cut(name, "=")
		if !regexp.MustCompile(`--(\[no-\])?` + regexp.QuoteMeta(name) + `[= \n]`).Match(help) {
			t.Errorf("%s: the node has no flag --%s", file, name)
		}
	}
	if found == 0 {
		t.Errorf("%s: no flags found", file)
	}
}

// TestSystemdUnit: systemd takes the unit, and the node its flags.
func TestSystemdUnit(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	integrationtest.Needs(t, "systemd-analyze")
	text, err := os.ReadFile(deploy + "systemd/herringbone.service")
	if err != nil {
		t.Fatal(err)
	}
	line := regexp.MustCompile(`(?m)^ExecStart=(.*)$`).FindSubmatch(text)
	if line == nil {
		t.Fatal("no ExecStart")
	}
	knownFlags(t, "herringbone.service", strings.Fields(string(line[1])))
	unit := filepath.Join(t.TempDir(), "herringbone.service")
	// It looks whether the program is there.
	text = []byte(strings.ReplaceAll(string(text), "/usr/local/bin/herringbone", adapterBinary))
	if err := os.WriteFile(unit, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("systemd-analyze", "verify", "--man=no", "--recursive-errors=no", unit).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("systemd-analyze verify (Debian's package systemd): %v\n%s", err, out)
	}
}

// composeFile is what the test asks of compose.yml.
type composeFile struct {
	Services map[string]struct {
		Build   struct{ Context, Dockerfile string }
		Image   string
		Command []string
		Volumes []string
	}
	Volumes map[string]any
}

// TestCompose: whatever the services mount is there and is taken by the program that
// reads it.
func TestCompose(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	for dir, node := range map[string]string{"compose": "herringbone", "cluster": "a"} {
		t.Run(dir, func(t *testing.T) { testCompose(t, deploy+dir+"/", node) })
	}
	for _, name := range []string{"datasources", "dashboards"} {
		text, err := os.ReadFile(deploy + "compose/grafana/" + name + ".yml")
		if err != nil {
			t.Fatal(err)
		}
		if err := yaml.Unmarshal(text, &map[string]any{}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func testCompose(t *testing.T, dir, node string) {
	text, err := os.ReadFile(dir + "compose.yml")
	if err != nil {
		t.Fatal(err)
	}
	var c composeFile
	if err := yaml.Unmarshal(text, &c); err != nil {
		t.Fatal(err)
	}
	for name, s := range c.Services {
		if s.Image == "" {
			if _, err := os.Stat(filepath.Join(dir, s.Build.Context, s.Build.Dockerfile)); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		for _, v := range s.Volumes {
			source, _, _ := strings.Cut(v, ":")
			if _, named := c.Volumes[source]; named {
				continue
			}
			if _, err := os.Stat(filepath.Join(dir, source)); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	knownFlags(t, "compose.yml", c.Services[node].Command)
	if !slices.Contains(c.Services[node].Command, "--web.enable-admin-api") {
		t.Error("compose.yml: the node refuses deletes, maintenance and the other calls of the documents that need the admin API")
	}
	if _, err := promconfig.LoadFile(dir+"prometheus.yml", false, slog.New(slog.DiscardHandler)); err != nil {
		t.Error(err)
	}
}
