package node

import (
	"math"
	"os"
	"runtime/debug"
	"testing"

	"herringbone/adapter/config"
)

// Whatever the limit and the configuration are, a quarter of the descriptors is
// left for the log, the catalog and SQL processes.
func TestTuneRuntime(t *testing.T) {
	percent, limit := debug.SetGCPercent(100), debug.SetMemoryLimit(-1)
	t.Cleanup(func() {
		debug.SetGCPercent(percent)
		debug.SetMemoryLimit(limit)
	})
	reset := func() {
		debug.SetGCPercent(100)
		debug.SetMemoryLimit(math.MaxInt64)
	}
	tests := map[string]struct {
		gogc, gomemlimit string
		config           config.RuntimeConfig
		percent          int
		limit            int64 // 0: something of the machine's.
	}{
		"from the file":         {config: config.RuntimeConfig{GCPercent: 60, MemoryLimit: 300 << 20}, percent: 60, limit: 300 << 20},
		"from the machine":      {config: config.RuntimeConfig{GCPercent: 75, MemoryLimit: 0}, percent: 75},
		"the environment wins":  {gogc: "50", gomemlimit: "1GiB", config: config.RuntimeConfig{GCPercent: 60, MemoryLimit: 300 << 20}, percent: 100, limit: math.MaxInt64},
		"each one on its own":   {gogc: "50", config: config.RuntimeConfig{GCPercent: 60, MemoryLimit: 300 << 20}, percent: 100, limit: 300 << 20},
		"each one on its own 2": {gomemlimit: "1GiB", config: config.RuntimeConfig{GCPercent: 60, MemoryLimit: 300 << 20}, percent: 60, limit: math.MaxInt64},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			reset()
			setOrUnset(t, "GOGC", tt.gogc)
			setOrUnset(t, "GOMEMLIMIT", tt.gomemlimit)
			c := config.Default()
			c.Runtime, c.SQL.Enabled = tt.config, false
			if err := TuneRuntime(c); err != nil {
				t.Fatal(err)
			}
			gotPercent, gotLimit := debug.SetGCPercent(100), debug.SetMemoryLimit(-1)
			if gotPercent != tt.percent {
				t.Errorf("GC percent is %d, want %d", gotPercent, tt.percent)
			}
			if tt.limit != 0 && gotLimit != tt.limit || tt.limit == 0 && (gotLimit == math.MaxInt64 || gotLimit <= 0) {
				t.Errorf("memory limit is %d, want %d", gotLimit, tt.limit)
			}
		})
	}
}

// What SQL's processes may take is taken off the node's limit, in small containers too.
func TestSQLMemory(t *testing.T) {
	percent, limit := debug.SetGCPercent(100), debug.SetMemoryLimit(-1)
	t.Cleanup(func() {
		debug.SetGCPercent(percent)
		debug.SetMemoryLimit(limit)
	})
	setOrUnset(t, "GOMEMLIMIT", "")
	for _, all := range []config.Size{64 << 20, 921 << 20, 16 << 30} {
		c := config.Default()
		c.Runtime.MemoryLimit = all
		ours := sqlMemory(c, int64(all))
		if wanted := c.SQL.Children("", false, int64(all)).TakesBytes(); ours != wanted && ours != int64(sqlShare*float64(all)) || ours > wanted {
			t.Errorf("of %v, SQL has %d bytes, and would take %d", all, ours, wanted)
		}
		if err := TuneRuntime(c); err != nil {
			t.Fatal(err)
		}
		if got := debug.SetMemoryLimit(-1); got+ours != int64(all) {
			t.Errorf("of %v, the node has %d and SQL %d bytes", all, got, ours)
		}
		c.SQL.Enabled = false
		if err := TuneRuntime(c); err != nil {
			t.Fatal(err)
		}
		if got := debug.SetMemoryLimit(-1); got != int64(all) {
			t.Errorf("without SQL the node has %d bytes of %v", got, all)
		}
	}
}

func TestLimitOf(t *testing.T) {
	for machine, want := range map[int64]int64{100 << 20: 50 << 20, 512 << 20: 400 << 20, 1000 << 20: 888 << 20, 2000 << 20: 1800 << 20} {
		if got := LimitOf(machine); got != want {
			t.Errorf("of %d MiB the limit is %d MiB, want %d", machine>>20, got>>20, want>>20)
		}
	}
}

func setOrUnset(t *testing.T, key, v string) {
	t.Helper()
	t.Setenv(key, v) // Also puts it back at the end.
	if v != "" {
		return
	}
	if err := os.Unsetenv(key); err != nil {
		t.Fatal(err)
	}
}
