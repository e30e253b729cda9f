package e2e

import (
	"debug/elf"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
)

// packagesVariable passes the directory with the packages to a test's child process.
const packagesVariable = "E2E_PACKAGES"

// withPackages calls build, which can download what it needs, and then continues like withNetwork, where the default
// ports are free. It returns the directory that build has filled.
func withPackages(t *testing.T, build func(dir string)) (dir string, inside bool) {
	t.Helper()
	integrationtest.NeedsRoot(t, "install packages")
	if dir = os.Getenv(packagesVariable); dir == "" {
		dir = t.TempDir()
		build(dir)
	}
	return dir, withNetwork(t, packagesVariable+"="+dir)
}

// TestImage runs the container image with a real Prometheus.
func TestImage(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	if dir, inside := withPackages(t, func(dir string) { makePackages(t, dir, "1.0.0", "image") }); inside {
		testImage(t, dir)
	}
}

// TestPackages: on a system with nothing else, the program runs as a package starts it, takes what a real
// Prometheus sends, and answers. Upgrades, and the way back that docs/operating/upgrading.md shows, keep all of that.
func TestPackages(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	dir, inside := withPackages(t, func(dir string) {
		makePackages(t, dir, "1.0.0", "deb,rpm")
		makePackages(t, dir, "1.1.0~rc1", "deb,rpm")
		makeDebian(t, dir)
	})
	if !inside {
		return
	}
	for _, kind := range []string{"deb", "rpm"} {
		t.Run(kind, func(t *testing.T) { testPackage(t, dir, kind) })
		t.Run("linked-"+kind, func(t *testing.T) { testLinkedConfiguration(t, dir, kind) })
		t.Run("bench-"+kind, func(t *testing.T) { testBenchPackage(t, dir, kind) })
		t.Run("restart-"+kind, func(t *testing.T) { testRestartAfterCheck(t, dir, kind) })
	}
	t.Run("checklist", func(t *testing.T) { testChecklist(t, dir) })
}

// makePackages makes one version of the packages. The programs are those that the tests have built, if they
// are linked statically, as they are by make test-integration.
func makePackages(t *testing.T, dir, version, kinds string) {
	t.Helper()
	if err := findBench(); err != nil {
		t.Fatal(err)
	}
	programs := ""
	if static(t, adapterBinary) {
		programs = filepath.Dir(adapterBinary)
	}
	run(t, "make", "-C", "../..", "dist", "ARCHITECTURES="+runtime.GOARCH, "PROGRAMS="+programs, "DIST="+filepath.Join(dir, version), "VERSION="+version, "KINDS="+kinds)
}

// makeDebian installs a minimal Debian of this machine's release.
func makeDebian(t *testing.T, dir string) {
	t.Helper()
	text, err := os.ReadFile("/etc/os-release")
	if err != nil {
		t.Fatal(err)
	}
	release := "stable"
	if name := regexp.MustCompile(`(?m)^VERSION_CODENAME=(.*)$`).FindSubmatch(text); name != nil && regexp.MustCompile(`(?m)^ID=debian$`).Match(text) {
		release = string(name[1])
	}
	if out, err := exec.Command("mmdebstrap", "--variant=minbase", "--quiet", release, filepath.Join(dir, "debian")).CombinedOutput(); err != nil {
		t.Fatalf("make an empty Debian (needs the package mmdebstrap, and Debian's mirrors): %v\n%s", err, out)
	}
}

// static reports whether a program needs no library of the machine.
func static(t *testing.T, name string) bool {
	t.Helper()
	f, err := elf.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	return !slices.ContainsFunc(f.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP })
}

// unitCommand is how systemd would start the service: its command, its user, and the variables of a
// file that an administrator may write.
func unitCommand(s system) (args []string, user string, environment []string) {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(s.root, "usr/lib/systemd/system/herringbone.service"))
	if err != nil {
		s.t.Fatal(err)
	}
	values := map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^(\w+)=-?(.*)$`).FindAllStringSubmatch(string(text), -1) {
		values[m[1]] = m[2]
	}
	if text, err := os.ReadFile(filepath.Join(s.root, values["EnvironmentFile"])); err == nil {
		environment = regexp.MustCompile(`(?m)^\w+=.*$`).FindAllString(string(text), -1)
	}
	return strings.Fields(values["ExecStart"]), s.user(values["User"]), environment
}

// installed is a node at its default address that runs in a system.
func installed(s system, user string, environment []string, args ...string) *runningNode {
	program, line := s.command(user, environment, args...)
	return &runningNode{server: newServer(s.t, "herringbone", program, "127.0.0.1:9201", line...)}
}

// takesSamples lets a real Prometheus write to the node until both languages answer.
func (n *runningNode) takesSamples() {
	n.t.Helper()
	s, file := newPrometheus(n.t, "prometheus", "")
	config := fmt.Sprintf("global: {scrape_interval: 1s}\nscrape_configs: [{job_name: self, static_configs: [{targets: [%q]}]}]\nremote_write: [{url: %q, queue_config: {batch_send_deadline: 200ms}}]\n",
		s.address, n.url("/api/v1/write"))
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		n.t.Fatal(err)
	}
	s.startReady()
	await(n.t, "samples of a Prometheus", time.Minute, n.answers)
	s.process.stop()
}

// answers is an error unless PromQL and SQL find what Prometheus has written.
func (n *runningNode) answers() error {
	text, err := n.get(`/api/v1/query?query=count(last_over_time(up{job="self"}[1h]))`)
	if err != nil || !strings.Contains(string(text), `"1"]`) {
		return fmt.Errorf("PromQL: %s, %w", text, err)
	}
	rows, err := n.sqlRows(`SELECT count(*) > 0 FROM up WHERE job = 'self'`)
	if err != nil || len(rows.Rows) != 1 || rows.Rows[0][0] != true {
		return fmt.Errorf("SQL: %v, %w", rows.Rows, err)
	}
	return nil
}

// newDebian returns a fresh copy of the minimal system.
func newDebian(t *testing.T, dir, name string) system {
	s := system{t, filepath.Join(t.TempDir(), name)}
	run(t, "cp", "-a", filepath.Join(dir, "debian"), s.root)
	return s
}

func packageFile(t *testing.T, dir, version, name, kind string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, version, name+"?[0-9]*."+kind))
	if err != nil || len(found) != 1 {
		t.Fatalf("packages %v, %v", found, err)
	}
	return found[0]
}

// install installs or upgrades a .deb or an .rpm.
func (s system) install(file string) {
	s.t.Helper()
	if filepath.Ext(file) == ".rpm" {
		run(s.t, "rpm", "--root="+s.root, "--upgrade", "--nodeps", file)
		return
	}
	run(s.t, "cp", file, filepath.Join(s.root, "package.deb"))
	s.run("dpkg", "--install", "/package.deb")
}

// testLinkedConfiguration: an existing adapter.yml becomes the target of herringbone.yml, and stays so after an upgrade.
func testLinkedConfiguration(t *testing.T, dir, kind string) {
	s := newDebian(t, dir, kind)
	s.run("sh", "-euc", `mkdir /etc/herringbone; echo 'storage: {retention: 90d}' > /etc/herringbone/adapter.yml`)
	for _, version := range []string{"1.0.0", "1.1.0~rc1"} {
		s.install(packageFile(t, dir, version, "herringbone", kind))
		if out := s.run("herringbone", "config", "--config.file=/etc/herringbone/herringbone.yml"); !strings.Contains(out, "retention: 90d") {
			t.Errorf("version %s does not use adapter.yml:\n%s", version, out)
		}
	}
}

// systemdStandIns make the package's scripts find systemd. systemd-run applies the user and the environment file.
// systemctl records a restart in /restarted, unless the unit refused it at the last reload.
const systemdStandIns = `mkdir -p /run/systemd/system; cd /usr/local/bin
cat > systemctl <<'EOF'
#!/bin/sh
case "$*" in
*daemon-reload) cat /run/systemd/system/herringbone.service.d/*.conf > /loaded 2>/dev/null || true ;;
*restart*) ! grep -qx RefuseManualStop=yes /loaded && touch /restarted ;;
esac
EOF
cp systemctl deb-systemd-invoke
cat > systemd-run <<'EOF'
#!/bin/sh -a
while [ "${1#--}" != "$1" ]; do
	case $1 in
	--uid=*) user=${1#*=} ;;
	--property=EnvironmentFile=-*) . "${1#*=-}" ;;
	esac
	shift
done
exec setpriv --reuid="$user" --regid="$user" --clear-groups "$@"
EOF
chmod +x *; mv * /usr/bin/`

// testRestartAfterCheck: an upgrade leaves the service running if the new version would not start, and says why.
func testRestartAfterCheck(t *testing.T, dir, kind string) {
	s := newDebian(t, dir, "restart-"+kind)
	s.install(packageFile(t, dir, "1.0.0", "herringbone", kind))
	s.run("sh", "-euc", systemdStandIns)
	versions := []string{"1.0.0", "1.1.0~rc1"}
	replace := func() string { // Installs the other version, and returns the output.
		slices.Reverse(versions)
		file := packageFile(t, dir, versions[0], "herringbone", kind)
		if kind == "deb" {
			run(t, "cp", file, filepath.Join(s.root, "package.deb"))
			return s.run("dpkg", "--install", "/package.deb")
		}
		out, err := exec.CommandContext(t.Context(), "rpm", "--root="+s.root, "--upgrade", "--oldpackage", "--nodeps", file).CombinedOutput()
		if err != nil {
			t.Fatalf("rpm: %v: %s", err, out)
		}
		return string(out)
	}
	for name, tt := range map[string]struct{ config, variables, problem string }{
		"valid":       {config: "storage: {retention: 90d}"},
		"removed key": {config: "query: {split_range: true}", problem: `unknown key "split_range"`},
		"exposed":     {variables: "HERRINGBONE_WEB_LISTEN_ADDRESS=0.0.0.0:9201", problem: "refusing to listen"},
	} {
		s.run("sh", "-euc", `echo "$1" > /etc/herringbone/herringbone.yml; echo "$2" > /etc/default/herringbone`, "sh", tt.config, tt.variables)
		out := replace()
		restarted, explained := os.Remove(filepath.Join(s.root, "restarted")) == nil, strings.Contains(out, "was not restarted")
		if restarted != (tt.problem == "") || explained == restarted || !strings.Contains(out, tt.problem) {
			t.Errorf("%s:\n%s", name, out)
		}
		s.run("sh", "-euc", "systemctl restart herringbone; rm /restarted") // The administrator can restart it afterwards.
	}
}

func testBenchPackage(t *testing.T, dir, kind string) {
	s := newDebian(t, dir, kind)
	s.install(packageFile(t, dir, "1.0.0", "herringbone", kind))
	s.install(packageFile(t, dir, "1.0.0", "herringbone-bench", kind))
	if out := s.run("herringbone", "bench", "--help"); !strings.Contains(out, "kubernetes") {
		t.Errorf("bench from its own package: %s", out)
	}
}

// testPackage installs, upgrades and removes packages. The ones for rpm are put beside those of a Debian,
// whose programs their scripts find: no other system can be made of Debian's packages.
func testPackage(t *testing.T, dir, kind string) {
	s := newDebian(t, dir, kind)
	made := func(version string) string { return packageFile(t, dir, version, "herringbone", kind) }
	install := func(version string) { s.install(made(version)) }
	var n *runningNode
	restart := func() {
		t.Helper()
		if n != nil && !n.process.ended() {
			n.process.stop()
		}
		args, user, environment := unitCommand(s)
		n = installed(s, user, environment, args...)
		n.startReady()
	}

	began := time.Now()
	install("1.0.0")
	restart()
	t.Logf("%v from the package to a ready node", time.Since(began).Round(time.Millisecond))
	n.takesSamples()
	if licences := s.run("cat", "/usr/share/doc/herringbone/LICENSES-of-others"); !strings.Contains(licences, "libdivsufsort") {
		t.Error("the package lacks a licence that is only in a source file")
	}
	if kind == "deb" {
		there, back := blocks(t, "upgrading.md", "/var/lib/herringbone.before")
		previous := strings.Split(filepath.Base(made("1.0.0")), "_")[1]
		back = strings.Replace(back, "VERSION", previous, 1)
		for _, step := range []struct{ version, commands string }{{"1.1.0~rc1", there}, {"1.0.0", back}} {
			n.process.stop()
			run(t, "sh", "-euc", `rm -f "$2"/herringbone_*; cp "$1" "$2"`, "sh", made(step.version), s.root)
			s.run("sh", "-euc", `sudo() { "$@"; }; systemctl() { :; }; apt() { command apt --yes "$@"; }; cd /`+"\n"+step.commands)
			restart()
			if err := n.answers(); err != nil {
				t.Errorf("with version %s: %v", step.version, err)
			}
			if is := s.run("dpkg-query", "--show", "herringbone"); !strings.HasSuffix(is, "\t"+step.version+"\n") {
				t.Errorf("%s instead of %s", is, step.version)
			}
		}
	}

	const config = "etc/herringbone/herringbone.yml"
	name := filepath.Join(s.root, config)
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	changed := strings.Replace(string(text), "#storage:\n#  retention: 400d", "storage:\n  retention: 90d", 1)
	if err := os.WriteFile(name, []byte(changed), 0o640); err != nil || changed == string(text) {
		t.Fatalf("change %s: %v", config, err)
	}
	if err := os.WriteFile(filepath.Join(s.root, "etc/default/herringbone"), []byte("HERRINGBONE_WEB_ENABLE_ADMIN_API=true\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	install("1.1.0~rc1") // The node goes on meanwhile.
	if err := n.answers(); err != nil {
		t.Error(err)
	}
	restart()
	if err := n.answers(); err != nil {
		t.Errorf("after the upgrade: %v", err)
	}
	if text, err := n.get("/api/v1/status/config"); err != nil || !strings.Contains(string(text), "retention: 90d") {
		t.Errorf("the upgrade has changed the configuration: %v\n%s", err, text)
	}
	n.flush() // The admin API is on.
	n.process.stop()

	kept := config
	if kind == "rpm" {
		run(t, "rpm", "--root="+s.root, "--erase", "herringbone")
		kept += ".rpmsave"
	} else {
		s.run("dpkg", "--remove", "herringbone")
	}
	if s.has("usr/bin/herringbone") || !s.has(kept) || !s.has("var/lib/herringbone/catalog.db") {
		t.Error("removed: the program is still there, or the configuration or the data is not")
	}
	if kind == "rpm" {
		return
	}
	said := s.run("dpkg", "--purge", "herringbone")
	if s.has(config) || !s.has("var/lib/herringbone/catalog.db") || !strings.Contains(said, "/var/lib/herringbone") {
		t.Errorf("purged: the configuration is still there, or the data is not, or nobody says where:\n%s", said)
	}
}

// image is what a runtime reads of an image.
type image struct {
	Config struct {
		User            string
		Env, Entrypoint []string
		Healthcheck     struct{ Test []string }
	}
}

// asInGuide returns the environment of a container that is started with the installation guide's command.
func (i image) asInGuide(t *testing.T) []string {
	t.Helper()
	env := slices.Clone(i.Config.Env)
	for _, m := range regexp.MustCompile(`-e (\S+)`).FindAllStringSubmatch(documentedBlock(t, "installation.md", "docker run"), -1) {
		env = append(env, m[1])
	}
	return env
}

// unpackImage makes a container's file system of the image that docker load would take.
func unpackImage(t *testing.T, dir string) (system, image) {
	t.Helper()
	made, err := filepath.Glob(filepath.Join(dir, "1.0.0/*.image.tar"))
	if err != nil || len(made) != 1 {
		t.Fatalf("images %v, %v", made, err)
	}
	s, packed := system{t, filepath.Join(dir, "container")}, t.TempDir()
	if err := os.Mkdir(s.root, 0o755); err != nil {
		t.Fatal(err)
	}
	run(t, "tar", "-xf", made[0], "-C", packed)
	read := func(name string, into any) {
		t.Helper()
		text, err := os.ReadFile(filepath.Join(packed, name))
		if err == nil {
			err = json.Unmarshal(text, into)
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	var list []struct {
		Config string
		Layers []string
	}
	read("manifest.json", &list)
	var i image
	read(list[0].Config, &i)
	for _, layer := range list[0].Layers {
		run(t, "tar", "-xzf", filepath.Join(packed, layer), "-C", s.root, "--same-owner")
	}
	return s, i
}

func testImage(t *testing.T, dir string) {
	s, i := unpackImage(t, dir)
	if strings.HasPrefix(i.Config.User, "0") || i.Config.User == "" {
		t.Fatalf("it runs as %q", i.Config.User)
	}
	program, line := s.command(i.Config.User, i.Config.Env, i.Config.Entrypoint...)
	if out, err := exec.CommandContext(t.Context(), program, append(line, "check-config")...).CombinedOutput(); err == nil || !strings.Contains(string(out), "refusing to listen") {
		t.Errorf("the image is open by default: %v: %s", err, out)
	}
	n := installed(s, i.Config.User, i.asInGuide(t), i.Config.Entrypoint...)
	began := time.Now()
	n.startReady()
	t.Logf("ready after %v", time.Since(began).Round(time.Millisecond))
	if log := n.process.tail(100); !strings.Contains(log, "listening on a non-loopback address") {
		t.Errorf("the log does not say that others reach it:\n%s", log)
	}
	outside := newServer(t, "the node, as others reach it", "", "127.0.0.2:9201")
	if _, err := outside.get("/-/ready"); err != nil {
		t.Errorf("a published port would not reach it: %v", err)
	}
	if !s.has("data/catalog.db") {
		t.Error("its data is not in /data")
	}
	n.takesSamples()
	healthy := func() error {
		program, line := s.command(i.Config.User, i.Config.Env, i.Config.Healthcheck.Test[1:]...)
		out, err := exec.Command(program, line...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	if err := healthy(); err != nil {
		t.Error(err)
	}
	n.process.stop()
	if healthy() == nil {
		t.Error("a stopped node is healthy")
	}
}

// TestArm64: what make dist makes for arm64 takes writes and answers PromQL on an emulated processor. SQL
// cannot confine its processes there, and says so.
func TestArm64(t *testing.T) {
	tier.In(t, tier.Arm64)
	dir, inside := withPackages(t, func(dir string) {
		run(t, "make", "-C", "../..", "dist", "ARCHITECTURES=arm64", "DIST="+filepath.Join(dir, "1.0.0"), "VERSION=1.0.0", "KINDS=image")
	})
	if !inside {
		return
	}
	s, i := unpackImage(t, dir)
	emulator, err := exec.LookPath("qemu-aarch64-static")
	if err != nil {
		t.Fatalf("Debian's package qemu-user-static: %v", err)
	}
	run(t, "cp", emulator, filepath.Join(s.root, "emulator"))
	n := installed(s, i.Config.User, i.asInGuide(t), "/emulator", "/usr/bin/herringbone")
	began := time.Now()
	n.start()
	await(t, "an emulated node to be ready", 10*time.Minute, func() error { _, err := n.get("/-/ready"); return err })
	t.Logf("ready after %v", time.Since(began).Round(time.Millisecond))
	now := time.Now()
	n.mustSend(protocolTwo, []sent{{labels: labels.FromStrings("__name__", "emulated"), points: []point{floatPoint(now.UnixMilli(), 42)}}})
	if text, err := n.get("/api/v1/query?query=emulated"); err != nil || !strings.Contains(string(text), `"42"]`) {
		t.Errorf("PromQL: %s, %v", text, err)
	}
	if text, err := n.get("/api/v1/sql?query=" + url.QueryEscape("SELECT value FROM emulated")); err == nil || !strings.Contains(err.Error(), "cannot sandbox SQL worker processes") {
		t.Errorf("SQL is not refused for want of a sandbox: %s, %v", text, err)
	}
	n.process.stop()
}

// TestInstallFromClone: make install in a clone of any URL gives programs that somebody else runs, who
// may not read the clone.
func TestInstallFromClone(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	top, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	clone, to := filepath.Join(dir, "clone"), filepath.Join(dir, "to")
	run(t, "git", "-c", "safe.directory=*", "clone", "--quiet", "--depth=1", "file://"+top, clone)
	run(t, "make", "-C", clone, "install", "DESTDIR="+to, "PREFIX=/opt/herringbone")
	head, err := exec.Command("git", "-C", clone, "rev-parse", "HEAD").Output()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(clone); err != nil {
		t.Fatal(err)
	}
	home, err := os.MkdirTemp("", "herringbone-home-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(home) })
	n := newNode(t, "")
	n.binary, n.args = filepath.Join(home, "herringbone"), []string{"--data.dir=" + filepath.Join(home, "data"), "--web.listen-address=" + n.address}
	if err := os.Rename(filepath.Join(to, "opt/herringbone/bin/herringbone"), n.binary); err != nil {
		t.Fatal(err)
	}
	if os.Getuid() == 0 {
		const nobody = 65534
		if err := os.Chown(home, nobody, nobody); err != nil {
			t.Fatal(err)
		}
		n.args = append([]string{"--reuid=65534", "--regid=65534", "--clear-groups", n.binary}, n.args...)
		n.binary = "setpriv"
	}
	n.startReady()
	if _, err := n.sqlRows("SELECT 1"); err != nil {
		t.Error(err)
	}
	n.process.stop()
	out, err := exec.Command(filepath.Join(home, "herringbone"), "--version").Output()
	if err != nil || !strings.Contains(string(out), strings.TrimSpace(string(head))) {
		t.Errorf("the version does not name the commit %s: %s, %v", head, out, err)
	}
	for _, name := range []string{"bin/herringbone-bench", "share/man/man1/herringbone.1", "share/bash-completion/completions/herringbone", "share/doc/herringbone/herringbone.yml"} {
		if f, err := os.Stat(filepath.Join(to, "opt/herringbone", name)); err != nil || f.Size() == 0 {
			t.Errorf("%s: %v", name, err)
		}
	}
}
