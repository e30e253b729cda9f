package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// The plan names what each of the three steps has to do; compact says what it
// has done.
func TestCompactSaysWhatItDoes(t *testing.T) {
	dir, configs, now := t.TempDir(), t.TempDir(), time.Now()
	const retention = "storage: {retention_rules: [{match: '{__name__=\"pushed\",i!=\"3\"}', keep: 5d}]}"
	patient := filepath.Join(configs, "patient.yml")
	writeFile(t, patient, retention)
	rule, impatient := filepath.Join(configs, "rule.yml"), filepath.Join(configs, "impatient.yml")
	const eager = "compaction: {level0_files: 2, level0_age: 0s, lateness: 0s, settle: 0s, late_age: 0s}\n"
	writeFile(t, rule, eager+retention)
	writeFile(t, impatient, eager+"query: {timeout: 1ms}\nsql: {timeout: 1ms, max_timeout: 1ms}\ncollection: {grace: 2ms}")
	for range 2 { // So that there is something to merge.
		p := startNode(t, dir, "--self-monitoring=false")
		for _, age := range []time.Duration{40, 20, 0} { // Days.
			push(t, p.url, 10, now.Add(-age*24*time.Hour))
		}
		p.stop(t)
	}

	run := func(config string, args ...string) string {
		t.Helper()
		out, code := runAdapter(append([]string{"compact", "--data.dir=" + dir, "--config.file=" + config, "--override-retention"}, args...)...)
		if code != 0 {
			t.Fatalf("exit code %d, output %s", code, out)
		}
		return out
	}
	wantText := func(got string, lines ...string) {
		t.Helper()
		for _, line := range lines {
			if !regexp.MustCompile("(?m)^" + line).MatchString(got) {
				t.Errorf("no line %s in\n%s", line, got)
			}
		}
	}
	const someFiles = `[1-9]\d* files? \([1-9][\d.]* (Ki)?B\)`
	wantText(run(rule, "--plan"), `1\. merge default `,
		`tenant default, \{__name__="pushed",i!="3"\}, retention 5d: samples up to \S+Z expire, affecting at most 4 files \([\d.]+ KiB\); nothing is marked as deleted yet\.$`,
		`tenant default, default, retention forever: nothing expires\.$`,
		`0 files \(0 B\) removed from the catalog before \S+Z would be deleted\.$`, `This plan does not .*retention\.max_share`)
	wantText(run(patient), `Retention: 0 files removed; tenant default, \{__name__="pushed",i!="3"\}: marked as deleted up to \S+Z\.$`, `Compaction: 0 jobs completed`)
	wantText(run(patient, "--plan"), `Nothing to do\.$`, `tenant default, .*\); already marked as deleted up to \S+Z\.$`)
	wantText(run(rule), `Retention: 0 files removed`,
		`Compaction: [1-9]\d* jobs? completed, 0 not completed\. Rows dropped: [1-9]\d* duplicate, [1-9]\d* deleted or expired, 0 downsampled`,
		`Garbage collection: 0 files \(0 B\) deleted\.$`,
		`Storage: 6 files \([\d.]+ KiB\) before, [23] files \([\d.]+ KiB\) now; `+someFiles+` awaiting garbage collection\.$`)
	wantText(run(impatient, "--plan"), `Nothing to do\.$`, someFiles+` removed from the catalog before \S+Z would be deleted\.$`)
	wantText(run(impatient), `Garbage collection: `+someFiles+` deleted\.$`, `Storage: .*; 0 files \(0 B\) awaiting`)
}

// The store has samples only in its WAL, and no record of settings. It is not new, so its first size limit waits.
func TestCompactNamesTheChangeThatItSkips(t *testing.T) {
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "herringbone.yml")
	writeFile(t, file, "compaction: {enabled: false}")
	p := startNode(t, dir, "--self-monitoring=false", "--config.file="+file)
	push(t, p.url, 10, time.Now())
	p.kill(t)
	writeFile(t, file, "storage: {retention_size: 1GiB}")
	startNode(t, dir, "--self-monitoring=false", "--config.file="+file).stop(t)

	compact := []string{"compact", "--data.dir=" + dir, "--config.file=" + file}
	wantOutput(t, 0, "GiB), which is waiting.\nTo apply", compact...)
	if out, code := runAdapter(append(compact, "--override-retention")...); code != 0 || strings.Contains(out, "Skipped") {
		t.Errorf("exit code %d, output %s", code, out)
	}
}
