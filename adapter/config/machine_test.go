package config

import (
	"runtime"
	"testing"
	"time"
)

func TestCompactionFollowsTheMachine(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	const mib, gib = 1 << 20, 1 << 30
	for name, tt := range map[string]struct {
		cores  int
		limit  int64
		set    CompactionConfig
		jobs   int
		memory int64
	}{
		"few cores":                       {cores: 7, limit: 200 * gib, jobs: 1, memory: 256 * mib},
		"a small container on a big host": {cores: 384, limit: 2 * gib, jobs: 1, memory: 256 * mib},
		"bounded by cores":                {cores: 16, limit: 200 * gib, jobs: 4, memory: gib},
		"bounded by memory":               {cores: 64, limit: 13 * gib, jobs: 3, memory: 768 * mib},
		"configured memory":               {cores: 64, limit: 200 * gib, set: CompactionConfig{Memory: 600 * mib}, jobs: 2, memory: 600 * mib},
		"one configured job":              {cores: 64, limit: 200 * gib, set: CompactionConfig{Concurrency: 1}, jobs: 1, memory: 256 * mib},
		"more jobs than memory":           {cores: 2, limit: 8 * gib, set: CompactionConfig{Concurrency: 16}, jobs: 16, memory: 512 * mib},
	} {
		runtime.GOMAXPROCS(tt.cores)
		c := Default()
		c.Compaction.Concurrency, c.Compaction.Memory = tt.set.Concurrency, tt.set.Memory
		o, err := c.CompactorOptions(tt.limit)
		if err != nil || o.Concurrency != tt.jobs || o.MemoryBytes != tt.memory {
			t.Errorf("%s: got %d jobs in %d bytes and the error %v, want %d in %d", name, o.Concurrency, o.MemoryBytes, err, tt.jobs, tt.memory)
		}
	}
}

func TestAShortScrubIntervalDoesNotRaiseTheRate(t *testing.T) {
	const day = 24 * time.Hour
	for interval, want := range map[time.Duration]time.Duration{time.Hour: 15 * day, 30 * day: 15 * day, 90 * day: 45 * day} {
		if got := (ScrubConfig{Interval: Duration(interval)}).schedule().LongestPass; got != want {
			t.Errorf("with an interval of %v, a pass may take %v, want %v", interval, got, want)
		}
	}
}
