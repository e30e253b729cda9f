package node

import (
	"fmt"
	"math"
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"herringbone/adapter/config"
	"herringbone/sql/worker"
)

// Go's soft limit is nine tenths of the container's or machine's memory, but leaves at
// least uncounted for what Go does not count: the resident part of the program's own
// code (63 MB at the start), SQLite's pages, the page cache.
const (
	memoryShare = 0.9
	uncounted   = 112 << 20
)

// sqlShare is the most that SQL's processes get of the memory of all.
const sqlShare = 0.3

// TuneRuntime configures Go's garbage collector. The soft limit leaves room for the SQL workers. Environment variables take
// precedence.
func TuneRuntime(c config.Config) error {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(c.Runtime.GCPercent)
	}
	return setMemoryLimit(c)
}

func setMemoryLimit(c config.Config) error {
	if os.Getenv("GOMEMLIMIT") != "" {
		return nil
	}
	all, err := processLimit(c)
	if err != nil {
		return fmt.Errorf("set soft memory limit: %w", err)
	}
	debug.SetMemoryLimit(all - sqlMemory(c, all))
	return nil
}

// sqlWorkers returns the options of SQL's processes, within their share of all memory.
func sqlWorkers(c config.Config, all int64, dir string, unconfined bool) worker.Options {
	return c.SQL.Children(dir, unconfined, sqlSizingLimit(c, all)).Within(sqlMemory(c, all))
}

// sqlMemory is what the processes of SQL may take together; 0 if there are none.
func sqlMemory(c config.Config, all int64) int64 {
	if !c.SQL.Enabled || !c.Roles.Has(config.Query) {
		return 0
	}
	return min(c.SQL.Children("", false, sqlSizingLimit(c, all)).TakesBytes(), int64(sqlShare*float64(all)))
}

// sqlSizingLimit is the memory that the number of SQL workers follows. It is 0 with GOMEMLIMIT, which would leave no room for more.
func sqlSizingLimit(c config.Config, all int64) int64 {
	if os.Getenv("GOMEMLIMIT") != "" {
		return 0
	}
	return c.SizingLimit(all)
}

// processLimit is the memory of the node and SQL's processes together.
func processLimit(c config.Config) (int64, error) {
	if c.Runtime.MemoryLimit > 0 {
		return int64(c.Runtime.MemoryLimit), nil
	}
	return machineLimit()
}

// Memory is Go's soft limit, or what it would be by default where the
// environment has turned it off.
func Memory() (int64, error) {
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		return limit, nil
	}
	return machineLimit()
}

func machineLimit() (int64, error) {
	all, err := memlimit.ApplyFallback(memlimit.FromCgroup, memlimit.FromSystem)()
	if err != nil {
		return 0, fmt.Errorf("detect available memory: %w", err)
	}
	return LimitOf(int64(min(all, math.MaxInt64))), nil
}

// LimitOf is Go's soft limit on a machine, or in a container, with so many bytes.
func LimitOf(machine int64) int64 {
	share := int64(memoryShare * float64(machine))
	return max(min(share, machine-uncounted), machine/2)
}
