package node

import (
	"fmt"
	"log/slog"
	"math"
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"herringbone/adapter/config"
	"herringbone/internal/instrument"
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

// SQLMemory is what the processes of SQL may take together; 0 if there are none.
func SQLMemory(c config.Config) (int64, error) {
	all, err := processLimit(c)
	return sqlMemory(c, all), err
}

func sqlMemory(c config.Config, all int64) int64 {
	if !c.SQL.Enabled || !c.Roles.Has(config.Query) {
		return 0
	}
	return min(c.SQL.Children("", false).TakesBytes(), int64(sqlShare*float64(all)))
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

// What follows says how much of the machine the process may use: open files and memory.

// maxConnections is how many connections may be open at once by default, where the limit of
// open files allows so many.
const maxConnections = 4096

// Descriptors says how the file descriptors of the process are divided, so that no part
// takes those that another needs. Go has already raised the soft limit to the hard one.
type Descriptors struct {
	Reads       int // Object files of queries.
	Background  int // Object files of compaction and checks.
	Connections int
	limit       int // Of the process.
	wanted      int // Object files by configuration; 0: a share.
	// What is left is for the log, the catalog, files being written and SQL
	// processes.
}

const (
	fewestDescriptors = 128 // With fewer, hardly anything works.
	mostDescriptors   = 1 << 17
)

// DivideDescriptors divides what the process may have: half for object files,
// a quarter of them for compaction; a quarter for connections. openFiles is how
// many object files are wanted, 0 is a share.
func DivideDescriptors(openFiles int) (Descriptors, error) {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return Descriptors{}, fmt.Errorf("read the open file limit: %w", err)
	}
	if limit.Cur < fewestDescriptors {
		return Descriptors{}, fmt.Errorf("the open file limit (ulimit -n) is %d; raise it to at least %d", limit.Cur, fewestDescriptors)
	}
	return divide(int(min(limit.Cur, mostDescriptors)), openFiles), nil
}

func divide(limit, openFiles int) Descriptors {
	files := limit / 2
	if openFiles > 0 {
		files = min(openFiles, files)
	}
	background := max(files/4, 4)
	return Descriptors{
		limit: limit, wanted: openFiles,
		Reads: max(files-background, 4), Background: background, Connections: min(maxConnections, limit/4),
	}
}

// WithConnections returns d with so many connections, as far as there are descriptors for them.
// 0 leaves it as it is.
func (d Descriptors) WithConnections(n int) Descriptors {
	if n > 0 {
		d.Connections = min(n, d.limit/4)
	}
	return d
}

// Show logs the division and exposes the number of connections as a metric.
func (d Descriptors) Show(reg prometheus.Registerer, log *slog.Logger) {
	f := instrument.New(reg, "herringbone_")
	f.Gauge("max_connections", "Maximum number of concurrent HTTP connections.").Set(float64(d.Connections))
	log.Info("file descriptor limits", "limit", d.limit, "query_files", d.Reads, "background_files", d.Background, "connections", d.Connections)
	if files := d.Reads + d.Background; d.wanted > files {
		log.Warn("storage.max_open_files is capped at half of the open file limit; raise ulimit -n", "max_open_files", d.wanted, "limit", d.limit, "effective", files)
	}
}
