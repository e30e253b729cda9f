package workload

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// burn uses CPU until our clock has advanced by d.
func burn(t *testing.T, d time.Duration) {
	t.Helper()
	begin, err := CPUTime(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	for now := begin; now < begin+d; {
		if now, err = CPUTime(os.Getpid()); err != nil {
			t.Fatal(err)
		}
	}
}

// ticks reads utime and stime from /proc/<pid>/stat, in the kernel's 10 ms.
func ticks(t *testing.T, pid int) time.Duration {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, ok := strings.Cut(string(text), ") ")
	if !ok {
		t.Fatalf("stat is %q", text)
	}
	fields := strings.Fields(rest) // From field 3 on; utime and stime are 14 and 15.
	var sum time.Duration
	for _, f := range fields[11:13] {
		n, err := strconv.Atoi(f)
		if err != nil {
			t.Fatal(err)
		}
		sum += time.Duration(n) * 10 * time.Millisecond
	}
	return sum
}

func TestCPUTimeIsWhatTheKernelCounts(t *testing.T) {
	burn(t, 100*time.Millisecond)
	before := ticks(t, os.Getpid())
	got, err := CPUTime(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	after := ticks(t, os.Getpid())
	const tick = 20 * time.Millisecond // utime and stime are each cut to 10 ms.
	if got < before-tick || got > after+tick {
		t.Errorf("CPU time is %v, /proc/self/stat says %v and then %v", got, before, after)
	}
	if got < 100*time.Millisecond {
		t.Errorf("CPU time is %v after burning 100ms", got)
	}
}

func TestCPUTimeOfNoProcess(t *testing.T) {
	if d, err := CPUTime(1 << 22); err == nil {
		t.Errorf("a process that cannot exist has used %v", d)
	}
}

func TestMemoryOfThisProcess(t *testing.T) {
	before, err := ReadMemory(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	const size = 64 << 20
	block := make([]byte, size)
	for i := 0; i < size; i += 4096 {
		block[i] = 1
	}
	after, err := ReadMemory(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	if after.Anon < before.Anon+size/2 || after.Peak < after.Anon {
		t.Errorf("memory was %+v, is %+v after filling %d bytes", before, after, len(block))
	}
	if block[4096] != 1 {
		t.Error("BUG: block was not filled")
	}
}

func TestParseMemory(t *testing.T) {
	f := func(text string, want Memory, ok bool) {
		t.Helper()
		got, err := parseMemory(strings.NewReader(text))
		if (err == nil) != ok || got != want {
			t.Errorf("%q: got %+v, %v", text, got, err)
		}
	}
	f("Name:\tx\nVmHWM:\t  12 kB\nVmRSS:\t 7 kB\nRssAnon:\t 3 kB\n", Memory{Peak: 12 << 10, Resident: 7 << 10, Anon: 3 << 10}, true)
	f("Name:\tzombie\n", Memory{}, false)
	f("VmHWM:\t  12 MB\nRssAnon:\t 3 kB\n", Memory{}, false)
	f("VmHWM:\t  12 kB\nRssAnon:\t 3 kB\n", Memory{}, false)
}

func TestQuantile(t *testing.T) {
	f := func(q float64, want time.Duration, sorted ...time.Duration) {
		t.Helper()
		if got := Quantile(sorted, q); got != want {
			t.Errorf("quantile %v of %d is %d, want %d", q, sorted, got, want)
		}
	}
	f(0.5, 0)
	f(0.5, 3, 3)
	f(1, 3, 3)
	f(0.5, 1, 1, 2)
	f(0.5, 2, 1, 2, 3)
	f(0.9, 9, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
	f(0.99, 10, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
	f(1, 10, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
	f(0, 1, 1, 2)
}

func TestSummariseSorts(t *testing.T) {
	got := Summarise([]time.Duration{4e6, 1e6, 3e6, 2e6})
	want := Latency{P50: 2, Max: 4}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
