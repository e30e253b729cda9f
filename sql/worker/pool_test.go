package worker_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"herringbone/sql/duck"
	"herringbone/sql/worker"
	"herringbone/storage/series"
)

func TestFullQueueRefuses(t *testing.T) {
	o := options(t)
	o.Queue = 1
	p := newPool(t, o)
	busy := take(t, p, acme)
	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	waited := make(chan error, 1)
	queued := make(chan struct{})
	go func() {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(200*time.Millisecond, cancel)
		close(queued)
		_, err := p.Take(ctx, acme)
		waited <- err
	}()
	<-queued
	for { // Until the other one waits, this one is the one in the queue.
		_, err := p.Take(short, acme)
		if errors.Is(err, series.ErrOverload) && !errors.Is(err, context.DeadlineExceeded) {
			break
		}
		if err == nil {
			t.Fatal("two sessions of one child")
		}
		short, cancel = context.WithTimeout(t.Context(), 5*time.Millisecond)
		defer cancel()
	}
	if err := <-waited; !errors.Is(err, series.ErrOverload) || !errors.Is(err, context.Canceled) {
		t.Errorf("waited: %v", err)
	}
	busy.Close()
	answers(t, p, acme)
}

func TestChildIsReplacedAfterItsUses(t *testing.T) {
	o := options(t)
	o.MaxUses = 2
	p := newPool(t, o)
	var pids []int
	for range 4 {
		s := take(t, p, acme)
		pids = append(pids, s.PID())
		s.Close()
		// Both processes may be ready; the tenant's own is preferred, once it is back.
		idle(t, p, 0)
	}
	if pids[0] != pids[1] || pids[1] == pids[2] || pids[2] != pids[3] {
		t.Errorf("processes %v, want two uses each", pids)
	}
}

// idle waits until all processes are ready.
func idle(t *testing.T, p *worker.Pool, sessions int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := p.WaitIdle(ctx, sessions); err != nil {
		t.Fatal(err)
	}
}

// TestBusyChildIsWaitedFor: where no other child can be started, a query waits for the one
// that its tenant has, as it does when all are busy. Who has none is refused.
func TestBusyChildIsWaitedFor(t *testing.T) {
	o := options(t)
	o.Children = 2
	p := newPool(t, o)
	busy, s := take(t, p, acme), take(t, p, acme)
	idle(t, p, 2)
	for n := range 1000 { // The directories of later children cannot be made.
		if err := os.WriteFile(filepath.Join(o.Dir, strconv.Itoa(n)), nil, 0o600); err != nil && !errors.Is(err, syscall.EISDIR) {
			t.Fatal(err)
		}
	}
	for i := range 2 {
		if i > 0 {
			s = take(t, p, acme)
		}
		if err := syscall.Kill(s.PID(), syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		s.Close()
	}
	if _, err := p.Take(t.Context(), "other"); !errors.Is(err, series.ErrNotReady) || !errors.Is(err, syscall.ENOTDIR) {
		t.Errorf("a tenant without a child: %v", err)
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := p.Take(gone, acme); !errors.Is(err, series.ErrOverload) || !errors.Is(err, context.Canceled) {
		t.Errorf("while the child is busy: %v", err)
	}
	busy.Close()
	answers(t, p, acme) // It is being reset.
}

func TestLeftoversAreRemoved(t *testing.T) {
	o := options(t)
	left := filepath.Join(o.Dir, "7", "files")
	if err := os.MkdirAll(left, 0o700); err != nil {
		t.Fatal(err)
	}
	p := newPool(t, o)
	answers(t, p, acme)
	if _, err := os.Stat(filepath.Dir(left)); !os.IsNotExist(err) {
		t.Errorf("left over: %v", err)
	}
}

func TestStoppedPoolEndsItsChildren(t *testing.T) {
	o := options(t)
	p, err := worker.NewPool(o, prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	s := take(t, p, acme)
	pid := s.PID()
	cancel()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
		t.Errorf("process %d lives: %v", pid, err)
	}
	if _, err := s.AST(t.Context(), "SELECT 1"); !isDied(err) {
		t.Errorf("running session: %v", err)
	}
	s.Close()
	if _, err := p.Take(t.Context(), acme); !errors.Is(err, series.ErrNotReady) {
		t.Errorf("take: %v", err)
	}
}

func TestOptionsAreChecked(t *testing.T) {
	for name, change := range map[string]func(*worker.Options){
		"relative": func(o *worker.Options) { o.Dir = "x" },
		"none":     func(o *worker.Options) { o.Children = 0 },
		"memory":   func(o *worker.Options) { o.MemoryBytes = 1 },
		"patience": func(o *worker.Options) { o.KillAfter = 0 },
	} {
		o := options(t)
		change(&o)
		if _, err := worker.NewPool(o, nil, slog.Default()); !errors.Is(err, series.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSessionTalksToDuckDB(t *testing.T) {
	p := newPool(t, options(t))
	s := take(t, p, acme)
	defer s.Close()
	ast, err := s.AST(t.Context(), "SELECT a FROM t WHERE b = $x")
	if err != nil {
		t.Fatal(err)
	}
	ast = bytes.Replace(ast, []byte(`"SELECT_NODE"`), []byte(`"SELECT_NODE","cte_map":{"map":[]}`), 1)
	if sql, err := s.SQL(t.Context(), ast); err != nil || sql != `SELECT a FROM t WHERE (b = $"x")` {
		t.Errorf("%q %v", sql, err)
	}
	_, err = rows(t.Context(), s, "SELECT 1; SELECT 2")
	wantClass(t, "two statements", err, duck.Parser)
	_, err = rows(t.Context(), s, "SELECT nope")
	var e *duck.Error
	if !errors.As(err, &e) || e.Class != duck.Binder || e.Position != 7 {
		t.Errorf("%v", err)
	}
	_, err = rows(t.Context(), s, "SELECT $1")
	wantClass(t, "missing parameter", err, duck.Parameter)
	plan, err := rows(t.Context(), s, "EXPLAIN ANALYZE SELECT count(*) FROM range(10)")
	if err != nil || len(plan) == 0 {
		t.Errorf("plan: %v %v", plan, err)
	}
	at := time.UnixMicro(1_700_000_000_123_456)
	got, err := rows(t.Context(), s, "SELECT $1, $2, $3, $4, $5::VARCHAR, epoch_us($6), $7 = 'a'::BLOB", nil, true, int64(-5), uint64(1<<64-1), 0.1, at, []byte("a"))
	if err != nil || got[0] != "(null)|1|-5|18446744073709551615|0.1|1700000000123456|1" {
		t.Errorf("%v %v", got, err)
	}
}

// All children together keep to what there is for them, as long as each can work.
func TestWithin(t *testing.T) {
	o := worker.Default()
	if all := o.TakesBytes(); o.Within(all).MemoryBytes != o.MemoryBytes {
		t.Errorf("%d bytes are too little for what takes as many", all)
	}
	for _, most := range []int64{300 << 20, 1 << 30} {
		if less := o.Within(most); less.TakesBytes() != most {
			t.Errorf("within %d bytes, children take %d", most, less.TakesBytes())
		}
	}
	o = o.Within(1)
	o.Dir = t.TempDir()
	if err := o.Validate(); err != nil {
		t.Error(err)
	}
}

func TestBoundTemp(t *testing.T) {
	o := options(t)
	o.TempBytes = 64 << 20
	p := newPool(t, o)
	for bytes, want := range map[int64]string{16 << 20: "16.0 MiB", 1 << 40: "64.0 MiB"} {
		s := take(t, p, acme)
		if err := s.Bound(0, bytes); err != nil {
			t.Fatal(err)
		}
		res, err := s.Query(t.Context(), "SELECT current_setting('max_temp_directory_size')", duck.Params{}, worker.QueryOptions{})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for res.Next() {
			got = strings.Clone(res.Batch().Column(0).ValueStr(0))
		}
		if got != want {
			t.Errorf("bound to %d bytes it may spill %q, want %s: %v", bytes, got, want, res.Err())
		}
		res.Close()
		s.Close()
	}
}

// A tenant's memory is that of its child, also for the next query, and can be taken back.
func TestBoundMemory(t *testing.T) {
	p := newPool(t, options(t))
	for _, c := range []struct {
		bytes int64
		want  string
	}{{48 << 20, "48.0 MiB"}, {48 << 20, "48.0 MiB"}, {0, ""}, {1 << 50, ""}} {
		s := take(t, p, acme)
		if err := s.Bound(c.bytes, 0); err != nil {
			t.Fatal(err)
		}
		res, err := s.Query(t.Context(), "SELECT current_setting('memory_limit')", duck.Params{}, worker.QueryOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for res.Next() {
			if got := res.Batch().Column(0).ValueStr(0); (got == "48.0 MiB") != (c.want != "") {
				t.Errorf("bound to %d bytes it may have %s", c.bytes, got)
			}
		}
		if res.Err() != nil {
			t.Error(res.Err())
		}
		res.Close()
		s.Close()
	}
}

// Where the processor is short, the node goes before its children.
func TestChildrenAreNice(t *testing.T) {
	s := take(t, newPool(t, options(t)), acme)
	defer s.Close()
	threads, err := filepath.Glob("/proc/" + strconv.Itoa(s.PID()) + "/task/*")
	if err != nil || len(threads) == 0 {
		t.Fatal(threads, err)
	}
	for _, thread := range threads {
		id, err := strconv.Atoi(filepath.Base(thread))
		if err != nil {
			t.Fatal(err)
		}
		if raw, err := unix.Getpriority(unix.PRIO_PROCESS, id); err != nil || raw > 20-10 { // As the kernel has it.
			t.Errorf("thread %d: %d, %v", id, 20-raw, err)
		}
	}
}
