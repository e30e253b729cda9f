package datadir

import (
	"fmt"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"herringbone/internal/instrument"
)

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
