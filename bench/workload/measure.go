package workload

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file reads what a server costs from outside of it: CPU time and memory of
// its process from the operating system, and quantiles of
// how long its answers took.
//
// CPU time and memory can be read on Linux; elsewhere they are errors that wrap
// errors.ErrUnsupported. Sizes are bytes.

// Cost is the wall-clock time of an operation and the CPU time that a server used during it.
type Cost struct{ Wall, CPU time.Duration }

// Measure runs f and adds its cost to c. clock is CPUTime or CPUTimeWithChildren, and is not read if pid is 0.
func (c *Cost) Measure(clock func(pid int) (time.Duration, error), pid int, f func() error) error {
	if pid == 0 {
		clock = func(int) (time.Duration, error) { return 0, nil }
	}
	return c.MeasureWith(func() (time.Duration, error) { return clock(pid) }, f)
}

// MeasureWith is Measure for any CPU clock.
func (c *Cost) MeasureWith(clock func() (time.Duration, error), f func() error) error {
	before, err := clock()
	if err != nil {
		return err
	}
	begin := time.Now()
	err = f()
	c.Wall += time.Since(begin)
	after, cpuErr := clock()
	if cpuErr == nil {
		c.CPU += after - before
	}
	return errors.Join(err, cpuErr)
}

// SumMetrics adds up series in the Prometheus text format. A name selects all series of a metric, or one series if it
// includes the labels.
func SumMetrics(page []byte, names ...string) (sum float64, err error) {
	for line := range strings.Lines(string(page)) {
		if slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(line, n+" ") || strings.HasPrefix(line, n+"{") }) {
			v, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' ')+1:]), 64)
			if err != nil {
				return 0, fmt.Errorf("parse metrics: %w", err)
			}
			sum += v
		}
	}
	return sum, nil
}

// CPUTimeWithChildren is CPUTime of a process and of its children. Children that have exited count in ticks of 10 ms.
func CPUTimeWithChildren(pid int) (time.Duration, error) {
	sum, err := CPUTime(pid)
	if err != nil {
		return 0, err
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	for _, field := range strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))[13:15] { // cutime and cstime.
		ticks, _ := strconv.Atoi(field)
		sum += time.Duration(ticks) * 10 * time.Millisecond
	}
	lists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	if err != nil {
		return 0, err
	}
	for _, list := range lists {
		text, err := os.ReadFile(list)
		if err != nil {
			continue // The thread has ended.
		}
		for _, field := range strings.Fields(string(text)) {
			child, err := strconv.Atoi(field)
			if err != nil {
				return 0, fmt.Errorf("read %s: %w", list, err)
			}
			if spent, err := CPUTime(child); err == nil { // Else it has ended.
				sum += spent
			}
		}
	}
	return sum, nil
}

// Memory is what /proc/<pid>/status says, in bytes.
type Memory struct {
	Peak     int64 // VmHWM: the most that was ever resident, mapped files included.
	Resident int64 // VmRSS: resident now, mapped files included.
	Anon     int64 // RssAnon: resident now and not backed by a file.
}

// ReadMemory reads the memory of a process that runs.
func ReadMemory(pid int) (Memory, error) {
	f, err := os.Open(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return Memory{}, fmt.Errorf("read process memory: %w", err)
	}
	defer f.Close()
	return parseMemory(f)
}

func parseMemory(r io.Reader) (Memory, error) {
	m := Memory{Peak: -1, Resident: -1, Anon: -1}
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		key, value, _ := strings.Cut(lines.Text(), ":")
		var field *int64
		switch key {
		case "VmHWM":
			field = &m.Peak
		case "VmRSS":
			field = &m.Resident
		case "RssAnon":
			field = &m.Anon
		default:
			continue
		}
		kib, ok := strings.CutSuffix(strings.TrimSpace(value), " kB")
		n, err := strconv.ParseInt(kib, 10, 64)
		if err != nil || !ok {
			return Memory{}, fmt.Errorf("read process memory: %s is %q", key, value)
		}
		*field = n << 10
	}
	if err := lines.Err(); err != nil {
		return Memory{}, fmt.Errorf("read process memory: %w", err)
	}
	if m.Peak < 0 || m.Resident < 0 || m.Anon < 0 {
		return Memory{}, fmt.Errorf("read process memory: VmHWM, VmRSS or RssAnon is missing because the process has exited")
	}
	return m, nil
}

// WatchMemory runs f, samples the memory of a process during that time, and returns the maximum of each figure.
// The figures are 0 if there is no such process.
func WatchMemory(pid int, every time.Duration, f func() error) (most Memory, err error) {
	done := make(chan error)
	go func() { done <- f() }()
	for {
		m, _ := ReadMemory(pid)
		most = Memory{Peak: max(most.Peak, m.Peak), Resident: max(most.Resident, m.Resident), Anon: max(most.Anon, m.Anon)}
		select {
		case <-time.After(every):
		case err := <-done:
			return most, err
		}
	}
}

// Latency summarises durations, in milliseconds.
type Latency struct{ P50, Max float64 }

// Summarise sorts durations in place.
func Summarise(durations []time.Duration) Latency {
	slices.Sort(durations)
	return Latency{
		P50: Millis(Quantile(durations, 0.5)),
		Max: Millis(Quantile(durations, 1)),
	}
}

// Quantile returns the smallest element such that at least the share q of all
// elements is not greater (the nearest rank); 0 if there is none.
func Quantile(sorted []time.Duration, q float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	rank := int(math.Ceil(q * float64(len(sorted))))
	return sorted[max(rank, 1)-1]
}

// Millis is d in milliseconds.
func Millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// WriteJSON writes v to a file; no path, no file.
func WriteJSON(path string, v any) error {
	if path == "" {
		return nil
	}
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("write results: %w", err)
	}
	if err := os.WriteFile(path, append(text, '\n'), 0o644); err != nil {
		return fmt.Errorf("write results: %w", err)
	}
	return nil
}

// tolerance is how far two values may be apart, relative to the greater one:
// sums depend on their order in the last digits.
const tolerance = 1e-9

// Near reports whether two answers agree in a value: within the tolerance, or both NaN.
func Near(a, b float64) bool {
	if a == b || (math.IsNaN(a) && math.IsNaN(b)) {
		return true
	}
	return math.Abs(a-b) <= tolerance*max(math.Abs(a), math.Abs(b)) && !math.IsInf(a, 0) && !math.IsInf(b, 0)
}

// Ratio is a/b, 0 if b is 0.
func Ratio(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}
