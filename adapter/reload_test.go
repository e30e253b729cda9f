package main

import (
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// SIGHUP changes what can be changed, names what cannot, and a wrong file changes nothing.
func TestReload(t *testing.T) {
	file, now := filepath.Join(t.TempDir(), "node.yml"), time.Now()
	writeFile(t, file, "log: {level: info}\n")
	p := launch(t, "--data.dir="+t.TempDir(), "--log.format=json", "--config.file="+file, "--web.enable-admin-api", "--web.listen-address=127.0.0.1:0", "--self-monitoring=false")
	p.await(t, "ready")
	push(t, p.url, 10, now)
	wantMetrics := func(values ...string) {
		t.Helper()
		_, body := get(t, p.url+"/metrics")
		for _, want := range values {
			if !strings.Contains(body, want+"\n") {
				t.Errorf("/metrics lacks %s", want)
			}
		}
	}
	wantMetrics("herringbone_config_last_reload_successful 1")

	writeFile(t, file, `
log: {level: debug}
query: {max_samples: 5, memory: 64MiB}
sql: {max_rows: 3, max_queue: 7}
remote_write: {max_body: 100B}
storage: {max_open_files: 50, limits: {labels_per_series: 4}}
compaction: {duty: 0.5}
runtime: {profiles: true}
`)
	if err := p.cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	line := p.await(t, "configuration reloaded")
	if got := line["needs_restart"]; !sameList(got, "storage.max_open_files", "sql.max_queue") {
		t.Errorf("a restart is needed for %v", got)
	}
	if got := line["changed"]; !sameList(got, "storage.limits.labels_per_series", "query.memory", "query.max_samples", "sql.max_rows",
		"remote_write.max_body", "compaction.duty", "runtime.profiles", "log.level") {
		t.Errorf("changed: %v", got)
	}
	wantNew := func() {
		t.Helper()
		wantAnswer(t, p, "/api/v1/query?query=pushed", http.StatusUnprocessableEntity, "too many samples")
		wantAnswer(t, p, "/api/v1/sql?query=SELECT+*+FROM+pushed", http.StatusUnprocessableEntity, "3 rows")
		wantMetrics("herringbone_query_memory_limit_bytes 6.7108864e+07")
		if _, body := get(t, p.url+"/api/v1/status/config"); !strings.Contains(body, "max_samples: 5") || strings.Contains(body, "max_open_files: 50") {
			t.Errorf("status/config shows %s", body)
		}
	}
	wantNew()
	if answer := tryPush(p.url, 100, now); !strings.Contains(answer, "the limit is 100") {
		t.Errorf("a large body was answered %q", answer)
	}
	p.await(t, "write request failed") // Of level debug.

	for text, want := range map[string]string{
		"query: {max_samples: 9}\nquerry: {}\n":                             `line 2: unknown key`,
		"query: {max_samples: -1}\n":                                        "query.max_samples",
		"query: {timeout: 2h}\ncollection: {grace: 3h}\nlog: {level: info}": "only valid after a restart, because collection.grace cannot be reloaded",
	} {
		writeFile(t, file, text)
		wantAnswer(t, p, "/-/reload", http.StatusBadRequest, want)
		wantMetrics("herringbone_config_last_reload_successful 0")
		wantNew()
	}
	writeFile(t, file, "")
	wantAnswer(t, p, "/-/reload", http.StatusOK, "query.max_samples")
	wantMetrics("herringbone_config_last_reload_successful 1")
	wantPushed(t, p.url, 10, now)
	wantAnswer(t, p, "/-/reload", http.StatusOK, "No settings changed.")
	p.stop(t)
}

func sameList(got any, want ...string) bool {
	list, _ := got.([]any)
	if len(list) != len(want) {
		return false
	}
	for i := range list {
		if list[i] != want[i] {
			return false
		}
	}
	return true
}

func TestSizeLimitBeyondTheDiskWarnsBeforeItApplies(t *testing.T) {
	t.Parallel()
	const warning = "but the disk of the data directory"
	file, data := filepath.Join(t.TempDir(), "node.yml"), t.TempDir()
	writeFile(t, file, "storage: {retention_size: 16MiB}")
	if out, code := runAdapter("check-config", file, "--data.dir="+data); code != 0 || strings.Contains(out, warning) {
		t.Errorf("a limit that fits: exit code %d, output %s", code, out)
	}
	writeFile(t, file, "{}")
	p := startNode(t, data, "--config.file="+file, "--self-monitoring=false", "--web.enable-lifecycle")
	push(t, p.url, 10, time.Now()) // With data, a new limit waits.

	writeFile(t, file, "storage: {retention_size: 1000000GiB}")
	wantOutput(t, 0, warning, "check-config", file, "--data.dir="+data+"/not/created")
	wantAnswer(t, p, "/-/reload", http.StatusOK, warning)
	p.await(t, "storage.retention_size is")
	wantOutput(t, 0, warning, "retention", "status", "--url="+p.url)
}
