package terminal

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Where there is no terminal, a line comes every ten seconds, and none for short work.
func TestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		began := time.Now()
		work := func(d time.Duration) string {
			out.Reset()
			began = time.Now()
			stop := every(lineEvery, func(done, total int64) { line(&out, "check", done, total) }, func() (int64, int64) {
				return int64(time.Since(began).Seconds()), 40
			})
			time.Sleep(d)
			stop()
			return out.String()
		}
		if got := work(9 * time.Second); got != "" {
			t.Errorf("short work: %q", got)
		}
		if got, want := work(25*time.Second), "check: 25% done\ncheck: 50% done\n"; got != want {
			t.Errorf("long work: %q, want %q", got, want)
		}
	})
}

// A bar says how far the work is, also when its total grows, and leaves nothing.
func TestBar(t *testing.T) {
	var out bytes.Buffer
	b := newBar(&out, "merge")
	b.show(0, 0) // Not known yet.
	b.show(50, 100)
	b.show(50, 200)
	b.show(500, 200)
	for _, want := range []string{"merge", "50%", "25%"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in %q", want, out.String())
		}
	}
	out.Reset()
	b.show(-1, 0)
	if left := strings.TrimSpace(strings.ReplaceAll(out.String(), "\x1b[2K", "")); left != "" {
		t.Errorf("what is left of it: %q", left)
	}
}

func TestBarIsNotRedrawnAfterItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		b := newBar(&out, "merge")
		b.show(50, 100)
		b.show(-1, 0)
		out.Reset()
		time.Sleep(time.Second)
		synctest.Wait()
		if out.Len() > 0 {
			t.Errorf("the bar wrote %q over the results", out.String())
		}
	})
}
