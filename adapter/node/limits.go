package node

import (
	"fmt"
	"log/slog"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"sync"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"herringbone/adapter/config"
	"herringbone/storage/instrument"
	"herringbone/storage/work"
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

// TuneRuntime sets up Go's scheduler and garbage collector. The soft limit leaves what SQL's processes may
// take. Environment variables take precedence, as operators of Go programs expect.
func TuneRuntime(c config.Config) error {
	if c.Tenants.Mode != "" && os.Getenv("GOMAXPROCS") == "" {
		work.Spare() // It costs some processor time, which is worth it where one's work must not delay another's.
	}
	err := setMemoryLimit(c)
	if os.Getenv("GOGC") == "" {
		var headroom int64
		if c.Tenants.Mode != "" {
			headroom = min(tenantsHeadroom, debug.SetMemoryLimit(-1)/headroomShare)
		}
		gcPace.set(c.Runtime.GCPercent, headroom)
	}
	return err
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

// With tenants the heap may grow by at least so many bytes between two garbage collections, or by one in so many of
// Go's memory limit if that is less. A collection takes all idle cores and delays the requests of all tenants; on a small
// heap, the wide queries of one would start several a second.
const tenantsHeadroom, headroomShare = 256 << 20, 16

// gcPacer raises GOGC while the heap is small. Other than a ballast, that takes nothing from the memory limit.
type gcPacer struct {
	mu       sync.Mutex // Guards what follows.
	percent  int        // The least.
	headroom int64      // Bytes; 0: GOGC is percent.
	waiting  bool       // For the next collection.
}

var gcPace gcPacer

func (p *gcPacer) set(percent int, headroom int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.percent, p.headroom = percent, headroom
	p.applyLocked()
}

func (p *gcPacer) collected() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting = false; p.headroom > 0 {
		p.applyLocked()
	}
}

func (p *gcPacer) applyLocked() {
	const smallest = 16 << 20 // Go counts stacks and global variables, too, which matter below that.
	live := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}}
	runtimemetrics.Read(live)
	debug.SetGCPercent(max(p.percent, int(100*p.headroom/max(int64(live[0].Value.Uint64()), smallest))))
	if p.headroom > 0 && !p.waiting {
		p.waiting = true
		runtime.AddCleanup(new(*byte), (*gcPacer).collected, p) // Garbage at once.
	}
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

const (
	huge = 2 << 30 // The most of the heap that is asked to be of huge pages.
	// Go clears a slice whole if any of its addresses was in use before, as those of the
	// first may have been.
	hugePortion = 16 << 20
)

// PreferHugePages asks the kernel for huge pages where the heap will grow, up to half of
// Go's memory limit. Where the system leaves the choice to programs ("madvise"), Go
// itself never asks, and a first scrape of a million series takes a third more CPU.
//
// Go maps the heap's addresses when it first needs them. So slices of the wanted size are
// made, not touched, and given back: what is allocated there later comes on huge pages.
// They take no memory. To be called once, before there is much on the heap. Errors are
// those of a kernel without huge pages: everything works without.
func PreferHugePages() error {
	limit, err := Memory()
	if err != nil {
		return err
	}
	var heap [][]byte
	for range min(limit/2, huge) / hugePortion {
		heap = append(heap, make([]byte, hugePortion))
		if err := unix.Madvise(heap[len(heap)-1], unix.MADV_HUGEPAGE); err != nil {
			return err
		}
	}
	runtime.KeepAlive(heap)
	heap = nil
	runtime.GC()
	return nil
}
