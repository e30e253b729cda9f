package main

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
)

func TestRuleTypoStopsNothing(t *testing.T) {
	tier.In(t, tier.CI)
	t.Parallel()
	dir, data := t.TempDir(), t.TempDir()
	watched, unwatched := "--config.file="+dir+"/watched.yml", "--config.file="+dir+"/unwatched.yml"
	writeFile(t, dir+"/watched.yml", "rule_files: [a.rules]\nrules: {watch_files: true}")
	writeFile(t, dir+"/unwatched.yml", "rule_files: [a.rules]")
	group := func(expr string) string {
		return "{name: g, partial_response_strategy: warn, rules: [{record: r, expr: '" + expr + "'}]}"
	}
	setRule := func(expr string) { writeFile(t, dir+"/a.rules", "groups: ["+group(expr)+"]") }
	var p *process
	start := func() { p = startNode(t, data, watched, "--self-monitoring=false", "--web.enable-admin-api") }
	shows := func(path string, parts ...string) {
		t.Helper()
		_, body := get(t, p.url+path)
		for _, want := range parts {
			if !strings.Contains(body, want) {
				t.Errorf("%s lacks %s: %.1000s", path, want, body)
			}
		}
	}
	const typo, ignored = "unclosed left parenthesis", "partial_response_strategy is ignored"

	setRule("sum(")
	wantOutput(t, 1, typo, "check-config", watched)
	wantOutput(t, 1, typo, unwatched, "--data.dir="+t.TempDir(), "--web.listen-address=127.0.0.1:0")
	start()
	push(t, p.url, 10, time.Now())
	shows("/api/v1/status/identity", `"state":"missing"`, typo)
	shows("/metrics", "rule_files_missing 1", "last_reload_successful 0")

	setRule("from_watcher")
	wantOutput(t, 0, ignored, "check-config", watched)
	wantOutput(t, 0, ignored, "check-rules", watched)
	p.await(t, "rule files reloaded")
	shows("/metrics", "rule_files_missing 0")
	p.kill(t)
	if strings.Count(p.log(), ignored) != 1 {
		t.Errorf("want one warning in: %s", p.log())
	}

	for _, last := range []string{"from_watcher", "from_reload"} {
		setRule("sum(")
		start()
		shows("/api/v1/rules", last, dir+"/a.rules")
		shows("/api/v1/status/identity", `"state":"stale"`, typo)
		shows("/metrics", "rule_files_missing 0", "last_reload_successful 0")
		setRule("from_reload")
		wantAnswer(t, p, "/-/reload", http.StatusOK, "reloaded")
		shows("/metrics", "last_reload_successful 1")
		p.kill(t)
	}

	start()
	res, err := http.Post(p.url+"/config/v1/rules/api", "application/yaml", strings.NewReader(group("up")))
	if err != nil {
		t.Fatal(err)
	}
	if code, body := readAnswer(t, res); code != http.StatusAccepted || !strings.Contains(body, ignored) {
		t.Errorf("storing a group returned %d %s", code, body)
	}
}
