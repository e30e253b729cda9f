package main

import (
	"io"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"herringbone/adapter/config"
)

func TestEmptySettingIsAnError(t *testing.T) {
	for text, valid := range map[string]bool{
		"retention=": false, "retention= ": false, "limits.active_series=": false, "retention=#30d": false, "retention=null": true, "retention=30d": true,
	} {
		if _, err := settingsOf([]string{text}); (err == nil) != valid {
			t.Errorf("%q: error %v", text, err)
		}
	}
}

func TestTenantDeleteNeedsTheName(t *testing.T) {
	for typed, confirmed := range map[string]bool{"team-a\n": true, "y\n": false, "\n": false, "": false} {
		if err := confirmDelete(t.Context(), "team-a", strings.NewReader(typed), io.Discard); (err == nil) != confirmed {
			t.Errorf("%q: error %v", typed, err)
		}
	}
}

func TestEmptyListEntryIsAnError(t *testing.T) {
	for _, key := range []string{"retention_rules", "downsampling", "partition_tags"} {
		if err := config.CheckTenantSettings([]byte(`{"` + key + `": [null]}`)); err == nil {
			t.Errorf("%s accepts a null entry", key)
		}
	}
}

func TestEmptyExpiryIsAnError(t *testing.T) {
	out, code := runAdapter("token", "create", "x", "--operator", "--right=read", "--expires-in=", "--url=http://127.0.0.1:0")
	if code == 0 || !strings.Contains(out, "--expires-in has an empty value") {
		t.Errorf("exit code %d, output %s", code, out)
	}
}

func TestTokenCreateReportsAnImposedExpiry(t *testing.T) {
	t.Parallel()
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "herringbone.yml")
	writeFile(t, file, "tenants: {mode: token}")
	p := startNode(t, dir, "--self-monitoring=false", "--config.file="+file)
	defer p.stop(t)
	run := func(creator string, args ...string) (token, warning string) {
		t.Helper()
		var stderr strings.Builder
		cmd := adapterCommand(args...)
		cmd.Env, cmd.Stderr = append(cmd.Env, tokenVariable+"="+creator), &stderr
		out, err := cmd.Output()
		if err != nil || len(strings.Fields(string(out))) != 1 {
			t.Fatalf("%v: %v, output %q, errors %q", args, err, out, &stderr)
		}
		return string(out), stderr.String()
	}
	create := []string{"token", "create", "x", "--operator", "--right=admin", "--url=" + p.url}
	first, _ := run("", "token", "first", "--data.dir="+dir)
	if _, warning := run(first, create...); warning != "" {
		t.Errorf("a token that does not expire: %s", warning)
	}
	limited, _ := run(first, append(create, "--expires-in=8h")...)
	for flag, capped := range map[string]bool{"--expires-in=1y": true, "--right=read": true, "--expires-in=1h": false} {
		if _, warning := run(limited, append(create, flag)...); strings.Contains(warning, "the token expires at 2") != capped {
			t.Errorf("%s: standard error is %q", flag, warning)
		}
	}
}

func TestOverriddenKeepSamplesIsReported(t *testing.T) {
	t.Parallel()
	const (
		rules = "[{resolution: 5m, after: 1d, keep_samples: true}, {resolution: 1h, after: 9d, keep_samples: false}]"
		want  = "keep_samples: true in downsampling[0] overrides keep_samples: false in downsampling[1]"
	)
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "herringbone.yml")
	writeFile(t, file, "{}")
	flags := []string{"--self-monitoring=false", "--web.enable-admin-api", "--config.file=" + file}
	p := startNode(t, dir, flags...)
	wantOutput(t, 0, "Warning: "+want, "tenant", "create", "a", "downsampling="+rules, "--url="+p.url)
	if line := p.await(t, want); line["tenant"] != "a" {
		t.Errorf("log line: %v", line)
	}
	writeFile(t, file, "downsampling: "+rules)
	wantOutput(t, 0, "WARNING: "+want, "check-config", file)
	if err := p.cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	p.await(t, "configuration reloaded")
	p.stop(t)
	restarted := startNode(t, dir, flags...)
	restarted.stop(t)
	for _, log := range []string{p.log(), restarted.log()} {
		if strings.Count(log, want) != 2 {
			t.Errorf("want one warning for the file and one for the tenant:\n%s", log)
		}
	}
}

func TestModeChangeWarns(t *testing.T) {
	dir := t.TempDir()
	startNode(t, dir).stop(t)
	for i, step := range []struct {
		mode  string
		warns bool
	}{{"off", false}, {"header", false}, {"token", false}, {"header", true}, {"off", true}, {"token", false}, {"off", true}} {
		if out, code := runAdapter("tenant", "mode", step.mode, "--data.dir="+dir); code != 0 || strings.Contains(out, "Warning:") != step.warns {
			t.Errorf("step %d: exit code %d, output %s", i, code, out)
		}
	}
}

func TestTokenListMarksExpiredTokens(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for seconds, want := range map[int64]string{0: "-", now.Unix() + 1: "2026-03-01", now.Unix(): "2026-03-01(expired)"} {
		if got := expiry(seconds, now); got != want {
			t.Errorf("expiry at %d: got %q, want %q", seconds, got, want)
		}
	}
}
