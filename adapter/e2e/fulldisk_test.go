package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sys/unix"

	"herringbone/adapter/datadir"
	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/reserve"
)

// fillDisk leaves no byte free, because a few kilobytes are enough for a commit. It can be called repeatedly.
func fillDisk(t testing.TB, disk string) {
	t.Helper()
	await(t, "the disk to be full", time.Minute, func() error {
		dir, err := os.MkdirTemp(disk, "other")
		if err != nil {
			return err
		}
		fsystest.Fill(t, dir)
		var space unix.Statfs_t
		if err := unix.Statfs(disk, &space); err != nil || space.Bavail == 0 {
			return err
		}
		return fmt.Errorf("%d blocks are free", space.Bavail)
	})
}

// fillDiskBesideReserve is fillDisk for a running node. While the node writes to its catalog on a full disk, its reserve is
// free for anybody to take. So the node is paused, at a moment when the reserve is complete or has taken all the free space.
func (n *runningNode) fillDiskBesideReserve(disk string) {
	n.t.Helper()
	tenth, err := datadir.TenthOfDisk(disk)
	if err != nil {
		n.t.Fatal(err)
	}
	await(n.t, "the reserve to hold all the space that it can", time.Minute, func() error {
		n.process.signal(syscall.SIGSTOP)
		defer n.process.signal(syscall.SIGCONT)
		var stopped unix.Siginfo
		var space unix.Statfs_t
		err := errors.Join(unix.Waitid(unix.P_PID, n.process.pid(), &stopped, unix.WSTOPPED|unix.WNOWAIT, nil), unix.Statfs(disk, &space))
		held, statErr := os.Stat(filepath.Join(n.dir, datadir.ReserveName))
		if err := errors.Join(err, statErr); err != nil {
			return err
		}
		if held.Size() < reserve.SizeFor(10*tenth) && space.Bavail > 0 {
			return fmt.Errorf("it has %d bytes, and %d blocks are free", held.Size(), space.Bavail)
		}
		fillDisk(n.t, disk)
		return nil
	})
}

// sendRandom writes samples that take over 600 KB in a file.
func (n *runningNode) sendRandom(r *rand.Rand, metric string, from time.Time) {
	history := sent{labels: labels.FromStrings("__name__", metric)}
	for k := range int64(80_000) {
		history.points = append(history.points, floatPoint(from.UnixMilli()+k, r.NormFloat64()))
	}
	n.mustSend(protocolOne, []sent{history})
}

// A node without a size limit frees its own disk, although it has to write to the catalog first.
func TestExpiryFreesAFullDisk(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	// The timeouts must be below the grace period.
	const shortGrace = `
collection: {grace: 3s, interval: 1s}
query: {timeout: 2900ms}
sql: {timeout: 2s, max_timeout: 2s}
`
	fsystest.SmallDisk(t, 32<<20, func(disk string) {
		n, r := newNode(t, "storage: {retention: 100d}"+shortGrace+calmConfig), seed.Rand(t)
		n.move(filepath.Join(disk, "data"))
		w := newWorn(n)
		w.shortTimeouts = true
		for day := range 7 {
			n.sendRandom(r, "old", daysAgo(t, 50+5*day))
			n.flush()
		}
		shorten := func(from, to string) {
			t.Helper()
			n.configure(func(text string) string { return strings.Replace(text, "retention: "+from, "retention: "+to, 1) })
			n.mustDo(http.MethodPost, "/-/reload", "", "")
			var id string
			await(t, "the change", time.Minute, func() error {
				if id, _ = n.pendingChange(); id == "" {
					return fmt.Errorf("the period of %s is not pending", to)
				}
				return nil
			})
			runCommand(t, true, "retention", "confirm", id, "--url="+n.url(""))
		}
		for i := range 3 { // More than a flush can borrow, so the changes are classified without one.
			n.sendRandom(r, fmt.Sprint("unflushed_", i), time.Now().Add(-5*time.Minute))
		}

		// This change frees nothing. It uses a part of the reserve, and the rest stays out of reach of other programs.
		n.fillDiskBesideReserve(disk)
		shorten("100d", "90d")
		w.wantRefused("write", w.write("rejected"), "reserved for the catalog", http.StatusServiceUnavailable)
		_, err := n.do(http.MethodPost, "/-/flush", "", nil)
		w.wantRefused("flush", err, "no space left", http.StatusInsufficientStorage)
		n.fillDiskBesideReserve(disk)
		shorten("90d", "10d")
		w.recovers()

		// After a normal stop, SQLite needs space to open the catalog.
		n.process.stop()
		n.configure(func(text string) string { return strings.Replace(text, shortGrace, "", 1) })
		w.shortTimeouts = false
		fillDisk(t, disk)
		n.startReady()
		await(t, "queries", time.Minute, w.ask)

		n.process.kill()
		if err := os.Remove(filepath.Join(n.dir, datadir.ReserveName)); err != nil {
			t.Fatal(err)
		}
		fillDisk(t, disk)
		n.startReady()
		w.wantRefused("write without room for the reserve", w.write("rejected"), "reserved for the catalog", http.StatusServiceUnavailable)
		n.process.kill()
	})
}
