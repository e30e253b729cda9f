package scan

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"herringbone/sql/disk"
	"herringbone/sql/syntax"
	"herringbone/storage/budget"
	"herringbone/storage/manifest"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// Session is the part of a worker.Session that creates tables and views.
type Session interface {
	Exec(ctx context.Context, statements ...string) error
	Load(ctx context.Context, table string, write func(io.Writer) error) error
	Dir() string
}

// Env is what a statement runs with. The caller releases all of it, after Statement.Close.
type Env struct {
	Tenant  series.Tenant
	Filter  restrict.Filter // The series that the caller may read.
	Session Session
	Memory  *budget.Reservation // nil is unlimited.
	Disk    *disk.Account

	MaxFiles int  // 0 is unlimited.
	NoIndex  bool // The request has indexed=false.
	Explain  bool // Collect the figures for Table.Explain.
}

// Needs is what a statement needs of its tables, in addition to what each Ref says.
type Needs struct {
	NoRows    bool // Only the columns.
	AllRows   bool // Even where distinct labels are enough, because the request has progressive=false.
	Estimates bool // The number of rows in each scan, because it joins them.
	// Nearest, if not nil, says that only the newest or oldest samples of each series can be in the result.
	Nearest *syntax.Top
}

// Statement delivers the rows of one SQL statement. It and its tables are used by one goroutine at a time.
type Statement struct {
	node *Node
	ctx  context.Context

	// As in Env.
	tenant   series.Tenant
	filter   restrict.Filter
	memory   *budget.Reservation
	disk     *disk.Account
	maxFiles int
	noIndex  bool
	explain  bool

	gate *gate

	// Set by Look.
	needs    Needs
	snapshot *manifest.Snapshot
	tables   []*Table

	releases []func()     // Of files that were opened.
	loaded   int          // Tables that were loaded into the worker.
	indexes  int          // Files whose index was opened.
	hashed   int64        // Bytes that were read for checksums.
	fetched  series.Reads // Counts the reads from an object store for whole files and extracts.

	fetchedEarlier int64 // Bytes that were fetched by index for views that have been replaced. It requires explain.

	scouts  int    // How many there have been.
	scouted Report // What they have read.
}

// Begin starts a statement, which lasts as long as ctx at most. The caller closes it.
func (n *Node) Begin(ctx context.Context, e Env) *Statement {
	return &Statement{
		node: n, ctx: ctx, tenant: e.Tenant, filter: e.Filter, memory: e.Memory, disk: e.Disk,
		maxFiles: e.MaxFiles, noIndex: e.NoIndex, explain: e.Explain,
		gate: newGate(e.Filter, e.Session),
	}
}

// ErrDeleted means that rows were deleted during Look. Memory may then have held what the files' tombstones hide.
var ErrDeleted = errors.New("rows were deleted while the query was planned")

// Look finds the rows of the tables: first those in memory, and then the files of one snapshot. In that order, rows that are
// flushed meanwhile are seen twice, and deduplicated, but never missed.
//
// The caller may look again, and must after ErrDeleted. The tables of the earlier call are then invalid.
func (st *Statement) Look(refs []Ref, needs Needs) ([]*Table, error) {
	st.needs, st.tables = needs, nil
	store := st.node.opts.Store
	deletes := store.Snapshot().TombstonesVersion()
	for _, ref := range refs {
		r := st.newTable(ref)
		st.tables = append(st.tables, r)
		if err := st.findUnflushed(r); err != nil {
			return nil, fmt.Errorf("select rows in memory: %w", err)
		}
	}
	st.snapshot = store.Snapshot()
	if st.snapshot.TombstonesVersion() != deletes {
		return nil, ErrDeleted
	}
	st.node.verified.Forget(st.snapshot)
	for _, r := range st.tables {
		st.prune(r)
	}
	return slices.Clone(st.tables), nil
}

// Hide takes our directories and the names of loaded tables out of DuckDB's text.
func (st *Statement) Hide(text string) string {
	text = st.gate.hide(text)
	for _, r := range st.tables {
		for _, s := range r.sources {
			if isGenerated := s.Memory() && s.Path != "" && s.Path != r.ref.Name; isGenerated {
				text = strings.ReplaceAll(text, s.Path, "handed_over")
			}
		}
	}
	return text
}

// Report is what a statement has read so far.
type Report struct {
	OpenedFiles   int   // Their index was read.
	PrunedFiles   int   // Those of them without a matching series.
	ScannedFiles  int64 // The worker got them whole, or extracts of them.
	ScannedBytes  int64
	UnflushedRows int64
	VerifiedBytes int64 // Read for checksums.
	FetchedBytes  int64 // From an object store. Reads by index count only with Env.Explain.

	// These require Env.Explain.
	KnownFiles   int   // In the catalog, before pruning.
	IndexedFiles int64 // The current views have rows of them that were read by index.
	IndexedBytes int64
}

// Report returns what the statement has read so far.
func (st *Statement) Report() Report {
	sum := st.scouted
	sum.OpenedFiles, sum.VerifiedBytes = st.indexes, st.hashed
	sum.FetchedBytes += st.fetched.FetchedBytes() + st.fetchedEarlier
	for _, r := range st.tables {
		sum.KnownFiles += r.pruned.Known
		sum.PrunedFiles += r.pruned.bySeries
		sum.UnflushedRows += r.unflushedRows()
		r.reportReads(&sum)
	}
	return sum
}

// reportReads adds the files whose rows r has read.
func (r *Table) reportReads(sum *Report) {
	sum.ScannedFiles += r.pruned.opened
	sum.ScannedBytes += r.pruned.bytes
	if r.indexed != nil && r.indexed.trace != nil {
		f := r.indexed.trace.Figures()
		sum.IndexedFiles += f.FilesOpened - f.FilesEmpty
		sum.IndexedBytes += f.BytesRead
		sum.FetchedBytes += f.BytesFetched
	}
}

// Close releases the statement's open files. Closing the session removes the files that the worker got.
func (st *Statement) Close() Report {
	for _, release := range st.releases {
		release()
	}
	return st.Report()
}
