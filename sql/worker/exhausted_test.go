package worker_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/sql/worker"
	"herringbone/storage/series"
)

// lines counts the lines of a log that hold a text.
type lines struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lines) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

// exhaust takes all descriptors of the process but left, until release is called.
func exhaust(t *testing.T, left int) (release func()) {
	t.Helper()
	var old syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &old); err != nil {
		t.Fatal(err)
	}
	few := old
	few.Cur = 256
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &few); err != nil {
		t.Fatal(err)
	}
	var taken []*os.File
	for {
		f, err := os.Open("/dev/null")
		if err != nil {
			break
		}
		taken = append(taken, f)
	}
	for _, f := range taken[:left] {
		f.Close()
	}
	taken = taken[left:]
	var once sync.Once
	release = func() {
		once.Do(func() {
			for _, f := range taken {
				f.Close()
			}
			if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &old); err != nil {
				t.Error(err)
			}
		})
	}
	t.Cleanup(release)
	return release
}

// Without descriptors no child can be started, wherever it is that they end: who
// asks is told so, each try leaves nothing behind, the log says it once, and with
// descriptors all is well again.
func TestTooManyOpenFilesToStartAChild(t *testing.T) {
	for left := range 8 {
		o := options(t)
		o.MaxUses = 1
		var log lines
		p, err := worker.NewPool(o, prometheus.NewRegistry(), slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- p.Run(ctx) }()
		idle(t, p, 0)
		s := take(t, p, acme)
		idle(t, p, 1)
		release := exhaust(t, left)
		s.Close() // Its child has had its uses and is replaced.
		if left == 0 {
			wantNotReady(t, p)
		}
		release()
		idle(t, p, 0)
		answers(t, p, acme)
		idle(t, p, 0)
		entries, err := os.ReadDir(o.Dir)
		if err != nil {
			t.Fatal(err)
		}
		if len(entries) > o.Children+1 {
			t.Errorf("with %d descriptors: %d directories are left of %d children", left, len(entries), o.Children+1)
		}
		if n := log.count("failed to start an SQL process"); n > 1 {
			t.Errorf("with %d descriptors: said %d times that no process could be started", left, n)
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

// wantNotReady takes children, each for one use, until there is none.
func wantNotReady(t *testing.T, p *worker.Pool) {
	t.Helper()
	for range 10 {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		s, err := p.Take(ctx, acme)
		cancel()
		if err != nil {
			if !errors.Is(err, series.ErrNotReady) || !errors.Is(err, syscall.EMFILE) {
				t.Errorf("take: %v", err)
			}
			return
		}
		s.Close()
	}
	t.Error("children are started without descriptors")
}
