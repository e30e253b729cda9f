package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sys/unix"

	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
)

// worn is a node that goes on being used while something is used up.
type worn struct {
	*runningNode
	written map[string]int // Samples that were acknowledged, by metric.
	last    int64          // Time of the last sample, in milliseconds.
	// shortTimeouts means that a busy machine can exceed the node's query timeouts. A timeout then counts as a refusal.
	shortTimeouts bool
}

// write writes samples of one metric, as many as fill a generation of 1 MiB about.
func (w *worn) write(metric string) error {
	const samples = 2000
	one := sent{labels: labels.FromStrings("__name__", metric, "instance", "a")}
	for range samples {
		w.last++
		one.points = append(one.points, floatPoint(w.last, float64(w.last%1000)/7))
	}
	body, err := encodeTwo([]sent{one})
	if err != nil {
		w.t.Fatal(err)
	}
	code, _, text, err := w.runningNode.write(protocolTwo, body)
	if err != nil {
		return err
	}
	if code != http.StatusNoContent {
		return &answerError{code, text}
	}
	w.written[metric] += samples
	return nil
}

// wantRefused wants one of the statuses, and the cause in the text.
func (w *worn) wantRefused(what string, err error, cause string, statuses ...int) {
	w.t.Helper()
	var a *answerError
	if !errors.As(err, &a) {
		w.t.Errorf("%s: %v", what, err)
		return
	}
	for _, s := range statuses {
		if a.status == s && strings.Contains(string(a.body), cause) {
			return
		}
	}
	w.t.Errorf("%s: %v; want %v and %q", what, err, statuses, cause)
}

// ask asks for all metrics in both languages: what is answered is right. It returns
// the last refusal.
func (w *worn) ask() (refused error) {
	w.t.Helper()
	for metric, want := range w.written {
		for _, sql := range []bool{false, true} {
			switch got, err := w.countSpread(metric, sql); {
			case err == nil && got != want:
				w.t.Errorf("%s has %d samples (SQL: %v), not %d", metric, got, sql, want)
			case w.shortTimeouts && timedOut(err):
				refused = err
			case err != nil && !clear422or503(err):
				w.t.Errorf("%s (SQL: %v): %v", metric, sql, err)
			case err != nil:
				refused = err
			}
		}
	}
	return refused
}

func timedOut(err error) bool {
	a, ok := errors.AsType[*answerError](err)
	return ok && a.status == http.StatusGatewayTimeout
}

// recovers wants that everything works again, soon and without a restart.
func (w *worn) recovers() {
	w.t.Helper()
	await(w.t, "writes to work again", time.Minute, func() error { return w.write("after") })
	w.flush()
	await(w.t, "queries to work again", time.Minute, w.ask)
}

func newWorn(n *runningNode) *worn {
	n.startReady()
	w := &worn{runningNode: n, written: map[string]int{}, last: time.Now().Add(-time.Hour).UnixMilli()}
	for i := range 3 {
		if err := w.write(fmt.Sprint("before_", i)); err != nil {
			n.t.Fatal(err)
		}
		n.flush()
	}
	return w
}

// On a full disk writes and flushes are refused with the cause, queries answer, also
// after the node was killed there, and with space everything goes on without a restart.
func TestFullDisk(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	fsystest.SmallDisk(t, 64<<20, func(dir string) {
		n := newNode(t, "storage: {memory_per_generation: 1MiB}\n"+calmConfig)
		n.dir = filepath.Join(dir, "data")
		n.args = append(n.args, "--data.dir="+n.dir)
		for i, a := range n.args {
			if strings.HasPrefix(a, "--data.dir=") && i < len(n.args)-1 {
				n.args = append(n.args[:i], n.args[i+1:]...)
				break
			}
		}
		w := newWorn(n)
		free := fsystest.Fill(t, dir)
		var err error
		for i := 0; i < 1000 && err == nil; i++ {
			err = w.write(fmt.Sprint("full_", i%2))
		}
		w.wantRefused("write", err, "no space left", http.StatusServiceUnavailable)
		_, err = n.do(http.MethodPost, "/-/flush", "", nil)
		w.wantRefused("flush", err, "no space left", http.StatusInsufficientStorage)
		_ = w.ask()
		n.process.kill()
		freeMore := fsystest.Fill(t, n.dir) // What the process gave back.
		n.startReady()
		for metric, want := range w.written {
			if got, err := w.countSpread(metric, false); err != nil || got != want {
				t.Errorf("after a start on a full disk %s has %d samples, not %d: %v", metric, got, want, err)
			}
		}
		w.wantRefused("write after a start", w.write("full_0"), "no space left", http.StatusServiceUnavailable)
		free()
		freeMore()
		w.recovers()
		n.process.stop()
		n.fsck()
	})
}

// Without a descriptor left, whoever needs one is refused with the cause. With some
// again everything works, and no more are in use than before.
func TestNoDescriptorIsLeft(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, calmConfig)
	n.client.Transport.(*http.Transport).MaxConnsPerHost = 1 // It stays open: no other would be accepted.
	w := newWorn(n)
	if err := w.ask(); err != nil {
		t.Fatal(err)
	}
	before := n.openFiles()
	restore := n.limit("nofile", 3)
	if err := w.write("short"); err != nil { // The log is open.
		t.Error(err)
	}
	_, err := n.do(http.MethodPost, "/-/flush", "", nil)
	w.wantRefused("flush", err, "too many open files", http.StatusServiceUnavailable)
	for range 3 {
		_ = w.ask()
	}
	restore()
	w.recovers()
	await(t, "descriptors to be given back", time.Minute, func() error {
		if now := n.openFiles(); now > before+8 { // Two metrics more, and another child's socket.
			return fmt.Errorf("%d are open, %d were before", now, before)
		}
		return nil
	})
	if left := count(t, filepath.Join(n.dir, "sql")); left > 3 {
		t.Errorf("%d directories of SQL processes are left", left)
	}
	n.process.stop()
	n.fsck()
}

// Where no process can be started any more, SQL is refused with the cause while all
// else goes on, and answers again when there can be some. Threads count as processes:
// the node has made those that it needs before.
func TestNoProcessIsLeft(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	integrationtest.NeedsRoot(t, "run the node as a user who has no other processes")
	n := newNode(t, calmConfig)
	as := n.asSomebody()
	w := newWorn(n)
	n.askAtOnce(40, func(i int) (string, int) { return "before_0", w.written["before_0"] })
	pid := n.process.pid()
	// The runtime ends a process that needs a thread and gets none: a few are left for it, fewer than
	// a process of SQL needs.
	const spareThreads = 3
	restore := n.limit("nproc", count(t, fmt.Sprintf("/proc/%d/task", pid))+spareThreads, as...)
	for _, child := range children(t, pid) {
		if err := syscall.Kill(child, syscall.SIGKILL); err != nil {
			t.Error(err)
		}
	}
	await(t, "SQL to be refused for want of a process", time.Minute, func() error {
		_, err := n.countSpread("before_0", true)
		var a *answerError
		if errors.As(err, &a) && a.status == http.StatusServiceUnavailable && strings.Contains(string(a.body), "temporarily unavailable") {
			return nil
		}
		return fmt.Errorf("it says %w", err)
	})
	if err := w.write("short"); err != nil {
		t.Error(err)
	}
	n.flush()
	if got, err := n.countSpread("short", false); err != nil || got != w.written["short"] {
		t.Errorf("%d samples, %v", got, err)
	}
	restore()
	w.recovers()
	if left := count(t, filepath.Join(n.dir, "sql")); left > 3 {
		t.Errorf("%d directories of SQL processes are left", left)
	}
	n.process.stop()
}

// limit changes a limit of the running process, by the name that prlimit has for it,
// until restore is called. as is what asSomebody returned.
func (n *runningNode) limit(name string, most int, as ...string) (restore func()) {
	n.t.Helper()
	set := func(value string) {
		n.t.Helper()
		args := append(slices.Clone(as), "prlimit", "--pid="+strconv.Itoa(n.process.pid()), "--"+name+"="+value+":")
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			n.t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	set(strconv.Itoa(most))
	resource := map[string]int{"nofile": unix.RLIMIT_NOFILE, "nproc": unix.RLIMIT_NPROC}[name]
	return func() {
		var ours unix.Rlimit // Its greatest value is the node's as well.
		if err := unix.Getrlimit(resource, &ours); err != nil {
			n.t.Fatal(err)
		}
		if ours.Max == unix.RLIM_INFINITY {
			set("unlimited")
			return
		}
		set(strconv.FormatUint(ours.Max, 10))
	}
}

// asSomebody lets a node run as a user of its own, because the limit of processes does not
// apply to root. It returns the beginning of a command of that user's.
func (n *runningNode) asSomebody() (as []string) {
	const somebody = 61_234
	for dir := filepath.Dir(n.dir); dir != os.TempDir() && dir != "/"; dir = filepath.Dir(dir) {
		if err := os.Chmod(dir, 0o755); err != nil {
			n.t.Fatal(err)
		}
	}
	files, err := filepath.Glob(filepath.Join(filepath.Dir(n.dir), "*"))
	for _, f := range append(files, filepath.Dir(n.dir)) {
		err = errors.Join(err, os.Chown(f, somebody, somebody))
	}
	if err = errors.Join(err, os.Chmod(filepath.Dir(n.binary), 0o755)); err != nil {
		n.t.Fatal(err)
	}
	as = []string{"setpriv", fmt.Sprint("--reuid=", somebody), fmt.Sprint("--regid=", somebody), "--clear-groups"}
	n.args = append(append(slices.Clone(as[1:]), n.binary), n.args...)
	n.binary = as[0]
	return as
}

// count is the number of names in a directory.
func count(t testing.TB, dir string) int {
	t.Helper()
	list, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	return len(list)
}

// children are the processes that pid has started.
func children(t *testing.T, pid int) (pids []int) {
	t.Helper()
	lists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range lists {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, field := range strings.Fields(string(text)) {
			child, err := strconv.Atoi(field)
			if err != nil {
				t.Fatal(err)
			}
			pids = append(pids, child)
		}
	}
	return pids
}

// openFiles is the number of descriptors of the node's process.
func (n *runningNode) openFiles() int {
	n.t.Helper()
	return count(n.t, fmt.Sprintf("/proc/%d/fd", n.process.pid()))
}
