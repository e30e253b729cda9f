package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestCommandLineSuggestions(t *testing.T) {
	wantOutput(t, 1, "did you mean --data.dir?", "--storage.tsdb.path=x")
	wantOutput(t, 1, "did you mean --storage.retention?", "--storage.retension=1d")
	wantOutput(t, 1, "did you mean --web.listen-address?", "--web.listen_address=:1")
	wantOutput(t, 1, "did you mean --orphans?", "fsck", "--orphan")
	wantOutput(t, 1, "did you mean --config.file?", "-config.file=x")
	wantOutput(t, 1, "did you mean --web.listen-address?", "-httpListenAddr=:1")
	wantOutput(t, 1, "did you mean --ca-file?", "sql", "--cacert=x")
	wantOutput(t, 1, "did you mean compact?", "compcat")
	wantOutput(t, 1, "did you mean revoke?", "token", "revok")
}

func TestExpansionIsOptIn(t *testing.T) {
	file := filepath.Join(t.TempDir(), "herringbone.yml")
	writeFile(t, file, "storage: {retention: ${NOT_SET_HERE:-90d}}")
	wantOutput(t, 1, "parse configuration", "config", "--config.file="+file)
	wantOutput(t, 0, "retention: 90d", "config", "--config.file="+file, "--config.expand-env")
	wantOutput(t, 0, "retention: 90d", "config", "--config.file="+file, "--config.expand-env=true")
	wantOutput(t, 1, "--operator must be true or false", "token", "create", "--operator=no")
	wantOutput(t, 1, "not confirmed", "tenant", "delete", "a", "--yes=false")
	wantOutput(t, 0, "", "check-config", "--connect=false", "--config.file="+file, "--config.expand-env=1")
	wantOutput(t, 1, "parse configuration", "config", "--config.file="+file, "--config.expand-env=false")
}

func TestBooleanFlagValues(t *testing.T) {
	wantOutput(t, 1, "no backup location", "backup", "--checksum=false")
	wantOutput(t, 1, "--checksum must be true or false", "backup", "--checksum=no")
	wantOutput(t, 1, "not confirmed", "tenant", "delete", "a", "--no-yes=true")
	wantOutput(t, 1, "not confirmed", "tenant", "delete", "a", "--no-yes")
	for arg, want := range map[string]string{"--no-all=true": "--no-all", "--no-all=false": "--all"} {
		if got, err := newCommandLine().withoutBooleanValues([]string{"config", arg}); err != nil || got[1] != want {
			t.Errorf("%s became %v, %v, want %s", arg, got, err, want)
		}
	}
}

func TestPlainPasswordInWebConfiguration(t *testing.T) {
	file := filepath.Join(t.TempDir(), "web.yml")
	writeFile(t, file, "basic_auth_users: {ann: secret}")
	wantOutput(t, 1, `user "ann" in basic_auth_users is not a bcrypt hash`, "check-config", "--web.config.file="+file)
}

func TestTokenFilesAndNames(t *testing.T) {
	dir, files := t.TempDir(), t.TempDir()
	p := startNode(t, dir, "--self-monitoring=false", "--web.enable-admin-api")
	defer p.stop(t)
	create := func(name, file string) []string {
		return []string{"token", "create", name, "--operator", "--right=read", "--url=" + p.url, "--output-file=" + filepath.Join(files, file)}
	}
	wantOutput(t, 0, "", create("grafana", "a")...)
	if info, err := os.Stat(filepath.Join(files, "a")); err != nil || info.Mode().Perm() != 0o600 || info.Size() == 0 {
		t.Errorf("token file: %v, %v", info, err)
	}
	wantOutput(t, 1, "file exists", create("grafana", "a")...)
	wantOutput(t, 0, `Revoked token "grafana"`, "token", "revoke", "grafana", "--url="+p.url)
	writeFile(t, filepath.Join(files, "b"), "") // As a failed command can leave it.
	if err := os.Chmod(filepath.Join(files, "b"), 0o644); err != nil {
		t.Fatal(err)
	}
	wantOutput(t, 1, "file exists", create("twice", "b")...)
	if err := os.Chmod(filepath.Join(files, "b"), 0o600); err != nil {
		t.Fatal(err)
	}
	wantOutput(t, 0, "", create("twice", "b")...)
	wantOutput(t, 0, "", create("twice", "c")...)
	wantOutput(t, 1, "several tokens are named", "token", "revoke", "twice", "--url="+p.url)
}

func TestExportReportsSurprises(t *testing.T) {
	p, out := startNode(t, t.TempDir(), "--self-monitoring=false"), t.TempDir()
	defer p.stop(t)
	push(t, p.url, 10, time.Now().Add(-48*time.Hour))
	wantOutput(t, 0, "Exported 0 samples", "export", "csv", filepath.Join(out, "empty.csv"), "--start=-1h", "--url="+p.url)
	wantOutput(t, 0, "is not empty", "export", "tsdb", out, "--start=now-3d", "--url="+p.url)
}
