package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// checklistShell stands in for sudo and systemctl, which the minimal system does not have.
const checklistShell = `sudo() { if [ "$1" = -u ]; then u=$2; shift 2; setpriv --reuid=$u --regid=$u --init-groups --reset-env "$@"; else "$@"; fi; }
systemctl() { :; }
cd /root
`

// documentedBlock returns the first code block of a page that contains text.
func documentedBlock(t *testing.T, page, text string) string {
	t.Helper()
	for _, b := range docBlocks(t) {
		if filepath.Base(b.file) == page && strings.Contains(b.text, text) {
			return b.text
		}
	}
	t.Fatalf("%s has no block with %s", page, text)
	return ""
}

// testChecklist runs the example in the production checklist on the installed .deb. It changes only the host name
// and the intervals.
func testChecklist(t *testing.T, dir string) {
	s := newDebian(t, dir, "checklist")
	s.install(packageFile(t, dir, "1.0.0", "herringbone", "deb"))
	home := filepath.Join(s.root, "root")
	run(t, "sh", "-euc", "cd \"$1\"\n"+documentedBlock(t, "production-checklist.md", "openssl req"), "sh", home)
	step := func(text string) string {
		return strings.NewReplacer("herringbone.example.org", "127.0.0.1", "every: 1m", "every: 1s").Replace(documentedBlock(t, "production-checklist.md", text))
	}
	shell := func(script string) string { return s.run("sh", "-euc", checklistShell+script) }
	succeeds := func(script string) func() error {
		return func() error {
			program, line := s.command("0:0", []string{"PATH=/usr/bin:/bin"}, "sh", "-euc", checklistShell+script)
			if out, err := exec.Command(program, line...).CombinedOutput(); err != nil {
				return errors.New(string(out))
			}
			return nil
		}
	}
	start := func() *runningNode {
		args, user, environment := unitCommand(s)
		n := installed(s, user, environment, args...)
		n.start()
		return n
	}

	shell(step("sudo tee"))
	n := start()
	shell(step("token first"))
	prometheus, file := newPrometheus(t, "prometheus", "global: {scrape_interval: 1s}\n"+strings.TrimSpace(step("rule_files"))+"\n    queue_config: {batch_send_deadline: 200ms}\n")
	for _, name := range []string{"usr/share/herringbone/rules.yml", "root/server.crt", "root/write.token", "root/metrics.token"} {
		run(t, "cp", filepath.Join(s.root, name), filepath.Dir(file))
	}
	prometheus.startReady()

	const client = "export HERRINGBONE_URL=https://127.0.0.1:9201 HERRINGBONE_CA_FILE=server.crt\n"
	const scraped = client + `herringbone sql --bearer-token-file=read.token "SELECT upper('found') AS x FROM up WHERE job = 'herringbone' AND value = 1 LIMIT 1" | grep FOUND`
	await(t, "a successful scrape to arrive over remote write", time.Minute, succeeds(scraped))
	prometheus.process.stop()
	// Of two more restore points, the second began after the samples arrived.
	const points = "$(herringbone backup list --from=/var/backups/herringbone/continuous | tail -n +2 | wc -l)"
	await(t, "a new restore point", time.Minute, succeeds("[ "+points+" -ge "+strings.TrimSpace(shell("echo $(("+points+" + 2)) 2>/dev/null"))+" ]"))
	t.Log(shell(client + step("backup verify")))
	if log := n.process.tail(1000); strings.Contains(log, "backup failed") || strings.Contains(log, "readable by other users") {
		t.Errorf("server log:\n%s", log)
	}
	n.process.stop()

	// The restored copy has the samples and the tokens, and an offline command that root runs leaves it usable.
	data := filepath.Join(s.root, "var/lib/herringbone")
	if err := errors.Join(os.RemoveAll(data), os.Rename(filepath.Join(s.root, "var/tmp/restore-test"), data)); err != nil {
		t.Fatal(err)
	}
	n = start()
	await(t, "the restored node to return the samples", time.Minute, succeeds(scraped))
	n.process.stop()
	shell("herringbone compact --config.file=/etc/herringbone/herringbone.yml --data.dir=/var/lib/herringbone")
	if out := shell("find /var/lib/herringbone /var/backups/herringbone ! -user herringbone"); out != "" {
		t.Errorf("files that do not belong to the service:\n%s", out)
	}
}
