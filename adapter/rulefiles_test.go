package main

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
)

func TestRuleTypoStopsNothing(t *testing.T) {
	tier.In(t, tier.Normal)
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

func TestRuleTypoDoesNotBlockAReload(t *testing.T) {
	t.Parallel()
	dir, data := t.TempDir(), t.TempDir()
	configure := func(text string) { writeFile(t, dir+"/node.yml", "rule_files: [a.rules]\n"+text) }
	setRule := func(expr string) {
		writeFile(t, dir+"/a.rules", "groups: [{name: g, rules: [{record: r, expr: '"+expr+"'}]}]")
	}
	var p *process
	start := func() {
		p = startNode(t, data, "--config.file="+dir+"/node.yml", "--self-monitoring=false", "--web.enable-lifecycle")
	}
	shows := func(path, part string, want bool) {
		t.Helper()
		if _, body := get(t, p.url+path); strings.Contains(body, part) != want {
			t.Errorf("%s has %q: %v, want %v", path, part, !want, want)
		}
	}
	const typo, limit = "unclosed left parenthesis", "query: {max_samples: 4321}\n"
	setRule("last_valid")
	configure("")
	start()

	setRule("sum(")
	configure(limit)
	wantAnswer(t, p, "/-/reload", http.StatusBadRequest, typo)
	shows("/api/v1/status/config", "4321", false) // The node could not start like this either.

	configure(limit + "rules: {watch_files: true}")
	wantAnswer(t, p, "/-/reload", http.StatusBadRequest, "query.max_samples")
	wantAnswer(t, p, "/-/reload", http.StatusBadRequest, typo)
	shows("/api/v1/status/config", "4321", true)
	shows("/api/v1/rules", "last_valid", true)
	shows("/metrics", "last_reload_successful 0", true)

	configure("rules: {watch_files: true, tenant: other}")
	wantAnswer(t, p, "/-/reload", http.StatusBadRequest, typo)
	shows("/metrics", "rule_files_missing 1", true)
	configure("rules: {watch_files: true}")
	wantAnswer(t, p, "/-/reload", http.StatusBadRequest, typo)
	shows("/api/v1/rules", "last_valid", true)

	p.kill(t)
	start()
	shows("/api/v1/rules", "last_valid", true)
	wantAnswer(t, p, "/-/reload", http.StatusBadRequest, typo)
	setRule("corrected")
	p.await(t, "rule files reloaded")
	awaitAnswer(t, p, "/metrics", "last_reload_successful 1") // Without another reload.
}
