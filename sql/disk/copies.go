package disk

import (
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
)

// copies counts the bytes of one kind of file that the node writes for SQL workers.
type copies struct {
	held    atomic.Int64
	written atomic.Int64 // Since the node started.
}

// HoldUnflushed counts a file from Writer as held, until release is first called.
func (d *Disk) HoldUnflushed(bytes int64) (release func()) {
	d.unflushed.held.Add(bytes)
	return sync.OnceFunc(func() { d.unflushed.held.Add(-bytes) })
}

// Register exports the sizes of the copies.
func (d *Disk) Register(reg prometheus.Registerer) {
	f := instrument.New(reg, "herringbone_sql_")
	for source, c := range map[string]*copies{"files": &d.extracts, "unflushed": &d.unflushed} {
		labels := prometheus.Labels{"source": source}
		f.LabeledGaugeFunc("copies_bytes", "Current size of the rows that were copied to disk for SQL statements, from files or from unflushed samples. Cached copies of files count only while in use.",
			labels, func() float64 { return float64(c.held.Load()) })
		f.LabeledCounterFunc("copied_bytes_total", "Total bytes of rows copied to disk for SQL statements, from files or from unflushed samples.",
			labels, func() float64 { return float64(c.written.Load()) })
	}
}
