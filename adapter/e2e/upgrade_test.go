package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"herringbone/internal/tier"
)

// released is the commit of the last release, 0.11.0, whose nodes are upgraded here.
const released = "6a1bfeea"

// findReleased returns the binary of the last release.
func findReleased(t *testing.T) string {
	t.Helper()
	return findBinary(t, released)
}

// buildingRelease lets parallel tests share one build.
var buildingRelease sync.Mutex

// findBinary returns the binary of a commit, which is built once and kept outside the repository.
func findBinary(t *testing.T, commit string) string {
	t.Helper()
	buildingRelease.Lock()
	defer buildingRelease.Unlock()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(cache, "herringbone", "herringbone-"+commit)
	if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return name
	}
	if err := exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run(); err != nil {
		t.Fatalf("this clone lacks the commit %s, whose program is upgraded: git fetch --unshallow gets it", commit)
	}
	source := t.TempDir()
	run(t, "sh", "-euc", `git -C ../.. archive "$1" | tar -x -C "$2"`, "sh", commit, source)
	beside := fmt.Sprintf("%s.%d", name, os.Getpid())
	// These are the Makefile's flags, so the packages that have not changed since the release come from the build cache.
	run(t, "go", "-C", source, "build", "-trimpath", "-ldflags=-s", "-tags", cmp.Or(os.Getenv("HERRINGBONE_TAGS"), "osusergo"), "-o", beside, "./adapter")
	if err := os.Rename(beside, name); err != nil {
		t.Fatal(err)
	}
	return name
}

// TestUpgrade: the nodes of a cluster get today's program one after the other, while they are written
// to and asked through the balancer of deploy. No request fails, and nothing that was acknowledged is
// lost. Then all go back as docs/operating/upgrading.md says, and have what they had.
func TestUpgrade(t *testing.T) {
	tier.In(t, tier.Normal, tier.Release)
	t.Parallel()
	t.Run("rollback", upgradeAndRollBack)
	t.Run("tokens", upgradeWithTokens)
	t.Run("shards", upgradeTwoShards)
	t.Run("unflushed", upgradeWithUnflushedSamples)
}

func upgradeAndRollBack(t *testing.T) {
	r := prepareReplicas(t, 3, 3)
	old := findReleased(t)
	all := append(r.nodes[:3:3], r.reader)
	restart := func(binary string) {
		for _, n := range all {
			n.binary = binary
		}
		r.startAll()
		r.reader.startReady()
	}
	restart(old)
	write := func(cohort string) {
		for _, w := range r.writers {
			w.begin(cohort)
		}
		r.load(func() { r.awaitWrites(100) })
	}
	write("before")
	save, restore := blocks(t, "upgrading.md", "before.dump")
	dir := t.TempDir()
	documented := func(commands string) {
		t.Helper()
		commands = strings.NewReplacer("http://node-a:9201", r.nodes[0].url(""), "postgres://herringbone@db.example.org/herringbone", r.database).Replace(commands)
		run(t, "sh", "-euc", `cd "$1"`+"\n"+commands, "sh", dir)
	}
	documented(save)

	b := newBalanced(t, r.nodes)
	for _, w := range r.writers {
		w.begin("during")
	}
	r.load(func() {
		b.goesOn()
		for i, n := range all {
			n.process.stop()
			n.binary = adapterBinary
			began := time.Now()
			n.startReady()
			b.sendsTo(len(r.nodes))
			b.goesOn()
			t.Logf("node %d has today's program, ready after %v; the slowest request took %v", i, time.Since(began).Round(time.Millisecond), b.slowest())
		}
	})
	b.end()
	for _, n := range all {
		r.node = n
		r.verifyAll()
	}
	t.Logf("%d samples acknowledged, %d read back and compared", r.acked(), r.verdict.samples)

	for _, n := range all {
		n.process.stop()
	}
	n := r.nodes[0]
	documented(restore)
	// The catalog log has commits that the dump lacks, and the nodes would catch up with them.
	run(t, old, "catalog", "claim", "--abandon-commits", "--config.file="+n.config, "--data.dir="+n.dir)
	restart(old)
	write("again")
	for _, n := range all {
		r.node = n
		r.verify("before", whole)
		r.verify("again", whole)
		r.check()
	}
	n.flush()
	r.verify("again", whole)
	r.check()
}
