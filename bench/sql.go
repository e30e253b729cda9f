package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/cespare/xxhash/v2"

	"herringbone/bench/workload"
	"herringbone/internal/work"
	"herringbone/sql/duck"
	"herringbone/storage/series"
)

// This file measures SQL: our node against DuckDB alone, over the same files.
//
// Life story: Run writes a workload.SQLLoad (days of many series, a year of few) to a
// node of its own, or takes the one that an earlier run left in the directory. It asks
// the node and DuckDB the same questions in alternation, compares the answers and
// reports times, files opened and the node's memory in the course of a large answer.
// Answers that differ are an error; slow ones are not.

// sqlOptions say what bench sql measures.
type sqlOptions struct {
	Load workload.SQLLoad
	// Data is a directory that is kept. A load that is in it already, wholly, is
	// used instead of Load. Empty: a temporary directory, removed in the end.
	Data    string
	Adapter string // Our binary; empty is the one that workload.Herringbone finds.
	// MemoryMiB is the node's memory of a generation, and so the size of files.
	MemoryMiB int
	Only      string // Ask only questions with this text in their name; empty: all.
	Runs      int    // Of each question.
	LastRuns  int    // Of each question for a last value.
	// AnswerBytes is the size of the answer in whose course the node's memory is
	// watched, about; 0: it is not watched. It is read at ReadRate bytes a second.
	AnswerBytes, ReadRate int64
	Timeout               time.Duration
	JSON                  string // File for all results; empty is none.
}

// DefaultOptions are those of the published figures.
func DefaultOptions() sqlOptions {
	return sqlOptions{
		Load: workload.DefaultSQLLoad(), MemoryMiB: 512, Runs: 5, LastRuns: 25,
		AnswerBytes: 1e9, ReadRate: 100e6, Timeout: 2 * time.Hour,
	}
}

// Validate checks the bounds, but not the load's, which may come from a file.
// Errors wrap series.ErrInvalid.
func (o sqlOptions) Validate() error {
	switch {
	case o.MemoryMiB < 1 || o.MemoryMiB > 1<<16:
		return series.Errorf(series.ErrInvalid, "--memory is %d, but must be between 1 and %d", o.MemoryMiB, 1<<16)
	case o.Runs < 1 || o.LastRuns < 1:
		return series.Errorf(series.ErrInvalid, "--runs (%d) and --last-runs (%d) must be positive", o.Runs, o.LastRuns)
	case o.AnswerBytes < 0 || o.ReadRate < 1<<16:
		return series.Errorf(series.ErrInvalid, "--answer-bytes (%d) must not be negative, and --read-rate (%d) must be at least 65536", o.AnswerBytes, o.ReadRate)
	case o.Timeout <= 0:
		return series.Errorf(series.ErrInvalid, "timeout %v must be positive", o.Timeout)
	}
	return nil
}

// sqlBench is one run.
type sqlBench struct {
	sqlOptions
	root  string   // Directory of everything.
	files []string // All sample files.

	node   *workload.Server
	client *sqlClient
	plain  *plainDuck
	copies *copies // Made when first needed.
}

// temp is where DuckDB alone spills and where copies are.
func (b *sqlBench) temp() string { return filepath.Join(b.root, "temp") }

// plainOptions are those that a child of a node with default configuration has.
func (b *sqlBench) plainOptions() duck.Options {
	return duck.Options{Threads: runtime.GOMAXPROCS(0), MemoryBytes: 512 << 20, TempDir: b.temp(), TempBytes: 8 << 30, ExpressionDepth: 1000}
}

func readJSON(path string, v any) error {
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, v)
	}
	if err != nil {
		return fmt.Errorf("read results: %w", err)
	}
	return nil
}

// copies are a metric's columns in a file of their own, twice: DuckDB rounds times
// without a zone faster, and only the two copies differ in nothing else.
type copies struct{ zoned, zoneless []string }

// sqlResults is what the JSON file holds.
type sqlResults struct {
	CPUs    int              `json:"cpus"`
	Load    workload.SQLLoad `json:"load"`
	Written sqlWritten       `json:"written"`
	Queries []sqlTimes       `json:"queries"`
	Last    []lastTimes      `json:"last"`
	Memory  *answerMemory    `json:"memory,omitempty"`
}

// runSQL writes a load to a node of its own, asks questions in runSQL of it and of
// DuckDB alone over the same files, in alternation, and prints tables. The node
// is stopped whatever happened. Answers that differ are an error; slow ones are
// not.
func runSQL(ctx context.Context, o sqlOptions, out io.Writer) (err error) {
	if err := o.Validate(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	b := &sqlBench{sqlOptions: o, root: o.Data}
	if b.root == "" {
		if b.root, err = os.MkdirTemp("", "herringbone-bench-"); err != nil {
			return fmt.Errorf("create directory: %w", err)
		}
		defer func() { err = errors.Join(err, os.RemoveAll(b.root)) }()
	}
	if b.root, err = filepath.Abs(b.root); err != nil {
		return fmt.Errorf("find directory: %w", err)
	}
	results := sqlResults{CPUs: runtime.NumCPU()}
	if results.Written, err = b.prepare(ctx, out); err != nil {
		return err
	}
	results.Load = b.Load
	printSQLLoad(out, b.Load, results.Written)
	err = b.measure(ctx, &results, out)
	return errors.Join(err, workload.WriteJSON(o.JSON, results))
}

// measure starts the node anew, so that its memory is that of queries, and goes
// through the parts.
func (b *sqlBench) measure(ctx context.Context, r *sqlResults, out io.Writer) (err error) {
	if b.node, err = sqlPeer(b.Adapter, b.MemoryMiB).Start(ctx, b.root); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.node.Stop()) }()
	b.client = &sqlClient{http: workload.NewClient(2, 0), base: b.node.Base}
	defer b.client.http.CloseIdleConnections()
	if err := os.MkdirAll(b.temp(), 0o755); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.temp())) }()
	if b.plain, err = openPlain(ctx, b.plainOptions()); err != nil {
		return err
	}
	defer b.plain.instance.Close()
	if err := b.checkRows(ctx, r.Written.Rows); err != nil {
		return err
	}
	var errs []error
	r.Queries, err = b.askAll(ctx, out)
	errs = append(errs, err)
	printSQLTimes(out, b.sqlOptions, r.Queries)
	if ctx.Err() == nil && strings.Contains("last value", b.Only) {
		r.Last, err = b.lastValues(ctx)
		errs = append(errs, err)
		printLast(out, b.sqlOptions, r.Last)
	}
	if ctx.Err() == nil && b.AnswerBytes > 0 && strings.Contains("memory", b.Only) {
		r.Memory, err = b.watchAnswer(ctx)
		errs = append(errs, err)
		printAnswerMemory(out, r.Memory)
	}
	return errors.Join(errs...)
}

// checkRows wants every row that was acknowledged, both in the files and in our
// answer.
func (b *sqlBench) checkRows(ctx context.Context, rows int64) error {
	ours, err := b.client.answer(ctx, "SELECT count(*) AS n FROM samples", true, false)
	if err != nil {
		return err
	}
	plain, err := b.plain.answer(ctx, "SELECT count(*) AS n FROM "+readParquet(b.files, false), true)
	if err != nil {
		return err
	}
	want := appendText(nil, fmt.Sprint(rows))
	for name, a := range map[string]*sqlAnswer{"the API": ours, "the files": plain} {
		if len(a.kept) != 1 || a.kept[0].key != string(want) {
			return fmt.Errorf("%d rows were acknowledged, but %s has %v", rows, name, a.kept)
		}
	}
	return nil
}

// sqlConfig makes files of a sensible size without a compactor: memory holds
// some ten days of the default load, and only its size makes it flush.
const sqlConfig = `storage:
  memory_per_generation: %dMiB
  flush_interval: 24h
sql:
  timeout: 10m
  max_timeout: 10m
`

// sqlPeer is our own binary as bench sql starts it.
func sqlPeer(binary string, memoryMiB int) workload.Peer {
	return workload.Herringbone(binary, fmt.Sprintf(sqlConfig, memoryMiB))
}

// sqlWritten is what making the data took.
type sqlWritten struct {
	Rows    int64   `json:"rows"`
	Seconds float64 `json:"seconds"` // With the flush.
	Reused  bool    `json:"reused"`
	Files   int     `json:"files"`
	Bytes   int64   `json:"bytes"`
}

const (
	sqlConnections = 8
	sqlRequest     = 5000 // Samples.
)

// fill makes a node write the load into a fresh directory, in time order, flushes
// and stops it. It notes in the directory that the load is whole.
func (b *sqlBench) fill(ctx context.Context) (w sqlWritten, err error) {
	s, err := sqlPeer(b.Adapter, b.MemoryMiB).Start(ctx, b.root)
	if err != nil {
		return w, err
	}
	defer func() { err = errors.Join(err, s.Stop()) }()
	shape := workload.Shape{Protocol: workload.Protocol1, Retries: 200, MaxSkew: time.Hour}
	var feeds []workload.Feed
	for i := range sqlConnections {
		feeds = append(feeds, workload.NewSQLShard(b.Load, sqlRequest, i, sqlConnections))
	}
	run, begin := newWriteRun(s.WriteTarget(), shape, time.Minute, feeds), time.Now()
	defer run.client.CloseIdleConnections()
	if err := cmp.Or(run.load(ctx, 0, b.Load.Ticks()), s.Flush(ctx)); err != nil {
		return w, fmt.Errorf("write load: %w", err)
	}
	w.Rows, w.Seconds = run.result().Samples, time.Since(begin).Seconds()
	if err := workload.WriteJSON(filepath.Join(b.root, writtenFile), w); err != nil {
		return w, err
	}
	return w, workload.WriteJSON(filepath.Join(b.root, workload.LoadFile), b.Load)
}

const writtenFile = "written.json"

// objects is where a node keeps its files, below the directory of the run.
func (b *sqlBench) objects() string {
	return filepath.Join(b.root, "herringbone", "data", "objects")
}

// sampleFiles lists the files with samples. Nothing is compacted or deleted, so
// what is there is what the catalog holds.
func sampleFiles(objects string) (names []string, bytes int64, err error) {
	err = filepath.WalkDir(objects, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".parquet") || strings.Contains(path, "/exemplars/") {
			return err
		}
		stat, err := d.Info()
		if err != nil {
			return err
		}
		names, bytes = append(names, path), bytes+stat.Size()
		return nil
	})
	slices.Sort(names)
	if err == nil && len(names) == 0 {
		err = fmt.Errorf("no files in %s", objects)
	}
	return names, bytes, err
}

// prepare fills the directory, unless it holds a load already.
func (b *sqlBench) prepare(ctx context.Context, out io.Writer) (w sqlWritten, err error) {
	l, found, err := workload.ReadSQLLoad(b.root)
	if err != nil {
		return w, err
	}
	if found {
		b.Load, w.Reused = l, true
		if err := readJSON(filepath.Join(b.root, writtenFile), &w); err != nil {
			return w, err
		}
	} else {
		b.Load = b.Load.Aligned(time.Now())
		if err := b.Load.Validate(); err != nil {
			return w, err
		}
		fmt.Fprintf(out, "writing about %d rows\n", b.Load.Rows)
		if w, err = b.fill(ctx); err != nil {
			return w, err
		}
	}
	w.Reused = found
	b.files, w.Bytes, err = sampleFiles(b.objects())
	w.Files = len(b.files)
	return w, err
}

func printSQLLoad(out io.Writer, l workload.SQLLoad, w sqlWritten) {
	fmt.Fprintln(out, machine())
	fmt.Fprintf(out, "load: %d rows: %d series over %d days, one sample every %v, and %d series over %d days, one a minute; seed %d, end %s\n",
		w.Rows, l.Series, l.Days, l.Step(), l.YearSeries, l.YearDays, l.Seed, l.End.Format(time.RFC3339))
	how := fmt.Sprintf("written in %.1f s, %.0f rows/s with flush", w.Seconds, float64(w.Rows)/w.Seconds)
	if w.Reused {
		how += " (by an earlier run)"
	}
	fmt.Fprintf(out, "%s; %d files, %.1f MB, %.2f bytes a row\n", how, w.Files, float64(w.Bytes)/1e6, float64(w.Bytes)/float64(w.Rows))
}

// sqlAnswer is an answer that does not depend on the order of its rows.
type sqlAnswer struct {
	columns string // Names.
	rows    int64
	// digest adds up the hashes of all rows, floats bit by bit.
	digest uint64
	// kept are the rows, if they were to be kept.
	keep bool
	kept []sqlRow
}

// sqlRow is a row in two parts, because floats may differ in the last digits.
type sqlRow struct {
	key    string // All values that are no floats.
	floats []float64
}

// Add takes the rows of a batch.
func (a *sqlAnswer) Add(b arrow.RecordBatch) {
	if a.columns == "" {
		for _, f := range b.Schema().Fields() {
			a.columns += f.Name + ","
		}
	}
	var key []byte
	var floats []float64
	for r := range int(b.NumRows()) {
		key, floats = key[:0], floats[:0]
		for _, c := range b.Columns() {
			if f, ok := c.(*array.Float64); ok && f.IsValid(r) {
				floats = append(floats, f.Value(r))
				continue
			}
			key = appendCell(key, c, r)
		}
		a.rows++
		if a.keep {
			a.kept = append(a.kept, sqlRow{key: string(key), floats: slices.Clone(floats)})
		}
		for _, f := range floats {
			key = binary.LittleEndian.AppendUint64(key, math.Float64bits(f))
		}
		a.digest += xxhash.Sum64(key)
	}
}

// appendCell writes one value with its length, times in microseconds.
func appendCell(key []byte, c arrow.Array, r int) []byte {
	if t, ok := c.(*array.Timestamp); ok && t.IsValid(r) {
		unit := t.DataType().(*arrow.TimestampType).Unit
		return binary.LittleEndian.AppendUint64(key, uint64(int64(t.Value(r))*int64(unit.Multiplier()/time.Microsecond)))
	}
	return appendText(key, c.ValueStr(r))
}

func appendText(key []byte, text string) []byte {
	key = binary.AppendUvarint(key, uint64(len(text)))
	return append(key, text...)
}

// sqlDifference says in a few words how b differs from a; empty if it does not.
func sqlDifference(a, b *sqlAnswer) string {
	switch {
	case a.rows != b.rows:
		return fmt.Sprintf("%d rows, not %d", b.rows, a.rows)
	case a.columns != b.columns && a.rows > 0:
		return fmt.Sprintf("columns %s not %s", b.columns, a.columns)
	case a.digest == b.digest:
		return ""
	case !a.keep || !b.keep:
		return "rows with other values"
	}
	order := func(x, y sqlRow) int {
		return cmp.Or(strings.Compare(x.key, y.key), slices.Compare(x.floats, y.floats))
	}
	slices.SortFunc(a.kept, order)
	slices.SortFunc(b.kept, order)
	for i, x := range a.kept {
		y := b.kept[i]
		if x.key != y.key || !slices.EqualFunc(x.floats, y.floats, workload.Near) {
			return fmt.Sprintf("row %q %v, not %q %v", y.key, y.floats, x.key, x.floats)
		}
	}
	return ""
}

// answerMemory is the node's memory while it gives one long answer. Its child
// processes are not counted.
type answerMemory struct {
	Query   string  `json:"query"`
	Rows    int64   `json:"rows"` // About; of the question, not counted in the answer.
	Bytes   int64   `json:"bytes"`
	Seconds float64 `json:"seconds"`
	// Before is VmRSS before the question, Most the greatest while it was answered,
	// Peak is VmHWM after it, of the node's whole life.
	Before int64 `json:"before_bytes"`
	Most   int64 `json:"most_bytes"`
	Peak   int64 `json:"peak_bytes"`
}

// watchAnswer asks for about AnswerBytes of CSV and reads it slowly.
func (b *sqlBench) watchAnswer(ctx context.Context) (*answerMemory, error) {
	const columns = "time, value, dc, instance, job, cpu, mode"
	ask := func(rows int64) string {
		return fmt.Sprintf("SELECT %s FROM %s LIMIT %d", columns, workload.MetricCPU, rows)
	}
	const few = 10_000
	n, err := b.readSlowly(ctx, ask(few))
	if err != nil {
		return nil, err
	}
	m := &answerMemory{Rows: max(1, b.AnswerBytes/max(1, n/few))}
	m.Query = ask(m.Rows)
	pid := b.node.PID()
	before, err := workload.ReadMemory(pid)
	if err != nil {
		return nil, err
	}
	m.Before = before.Resident
	begin := time.Now()
	most, err := workload.WatchMemory(pid, 20*time.Millisecond, func() (err error) {
		m.Bytes, err = b.readSlowly(ctx, m.Query)
		return err
	})
	m.Seconds, m.Most, m.Peak = time.Since(begin).Seconds(), most.Resident, most.Peak
	return m, err
}

// readSlowly reads an answer at no more than ReadRate.
func (b *sqlBench) readSlowly(ctx context.Context, statement string) (n int64, err error) {
	begin := time.Now()
	body, err := b.client.open(ctx, statement, "csv", false)
	if err != nil {
		return 0, err
	}
	defer body.Close()
	const piece = 1 << 20
	for {
		got, err := io.CopyN(io.Discard, body, piece)
		n += got
		if errors.Is(err, io.EOF) {
			return n, nil
		}
		if err != nil {
			return n, fmt.Errorf("read response after %d bytes: %w", n, err)
		}
		ahead := time.Duration(float64(n)/float64(b.ReadRate)*float64(time.Second)) - time.Since(begin)
		if err := work.Sleep(ctx, max(0, ahead)); err != nil {
			return n, err
		}
	}
}

func printSQLTimes(out io.Writer, o sqlOptions, results []sqlTimes) {
	fmt.Fprintf(out, "\nMedians of %d alternating runs, in milliseconds. Herringbone returns Arrow over HTTP, and its results equal DuckDB's.\n", o.Runs)
	fmt.Fprint(out, "DuckDB is embedded, warm and has the same settings. It reads the files that the query needs, all files, or a copy with or without time zones.\n\n")
	fmt.Fprintln(out, "| query | rows | files | Herringbone | DuckDB | ratio | all files | copy, TIMESTAMPTZ | copy, TIMESTAMP |\n|---|--:|--:|--:|--:|--:|--:|--:|--:|")
	for _, t := range results {
		if t.Error != "" {
			fmt.Fprintf(out, "| %s | error: %s |\n", t.Query, t.Error)
			continue
		}
		fmt.Fprintf(out, "| %s | %d | %d | %.1f | %.1f | %.2f | %.1f | %s | %s |\n",
			t.Query, t.Rows, t.Files, t.Ours, t.Plain, t.Ours/t.Plain, t.All, known("%.1f", t.Zoned), known("%.1f", t.Zoneless))
	}
}

func printLast(out io.Writer, o sqlOptions, results []lastTimes) {
	fmt.Fprintf(out, "\n%s: one sample a minute, %d series, %d days; in alternation.\n\n", workload.MetricYear, o.Load.YearSeries, o.Load.YearDays)
	fmt.Fprintln(out, "| query | runs | median ms | p90 ms | files opened | of |\n|---|--:|--:|--:|--:|--:|")
	for _, r := range results {
		fmt.Fprintf(out, "| %s | %d | %.2f | %.2f | %s | %s |\n", r.Query, r.Runs, r.Median, r.P90, known("%.0f", float64(r.Opened)), known("%.0f", float64(r.Files)))
	}
}

func printAnswerMemory(out io.Writer, m *answerMemory) {
	if m == nil {
		return
	}
	const mib = 1 << 20
	fmt.Fprintf(out, "\n%.0f MB of CSV, read in %.1f s: the node's resident memory was %.1f MiB before and grew by %.1f MiB; its peak since startup is %.1f MiB\n",
		float64(m.Bytes)/1e6, m.Seconds, float64(m.Before)/mib, float64(m.Most-m.Before)/mib, float64(m.Peak)/mib)
}
