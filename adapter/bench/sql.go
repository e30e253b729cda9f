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
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"

	"herringbone/adapter/bench/workload"
	"herringbone/adapter/terminal"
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
	Adapter string // Our binary; empty is the one that workload.Adapter finds.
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
	if b.Adapter, err = workload.Adapter(b.Adapter); err != nil {
		return err
	}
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
	return workload.Peer{
		Name: "herringbone", Binary: binary, Version: []string{"version"},
		Ready: "/-/ready", Write: "/api/v1/write", After: "/-/flush",
		Args: func(dir, address string) ([]string, error) {
			config := filepath.Join(filepath.Dir(dir), "config.yml")
			if err := os.WriteFile(config, fmt.Appendf(nil, sqlConfig, memoryMiB), 0o644); err != nil {
				return nil, fmt.Errorf("write configuration: %w", err)
			}
			return []string{
				"--config.file=" + config, "--data.dir=" + dir, "--web.listen-address=" + address,
				"--web.enable-admin-api", "--self-monitoring=false",
			}, nil
		},
	}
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
	// sqlLead is how many minutes of the data's time a connection may be ahead.
	sqlLead = 60
)

// fill makes a node write the load into a fresh directory, in time order, flushes
// and stops it. It notes in the directory that the load is whole.
func (b *sqlBench) fill(ctx context.Context) (w sqlWritten, err error) {
	s, err := sqlPeer(b.Adapter, b.MemoryMiB).Start(ctx, b.root)
	if err != nil {
		return w, err
	}
	defer func() { err = errors.Join(err, s.Stop()) }()
	begin := time.Now()
	if w.Rows, err = b.send(ctx, s); err != nil {
		return w, fmt.Errorf("write load: %w", err)
	}
	client := workload.NewClient(1, 30*time.Minute)
	defer client.CloseIdleConnections()
	if err := workload.Post(ctx, client, s.Base+s.Peer.After); err != nil {
		return w, err
	}
	w.Seconds = time.Since(begin).Seconds()
	if err := workload.WriteJSON(filepath.Join(b.root, writtenFile), w); err != nil {
		return w, err
	}
	return w, workload.WriteJSON(filepath.Join(b.root, workload.LoadFile), b.Load)
}

const writtenFile = "written.json"

// send writes the load through as many connections as sqlConnections, each with
// series of its own, and returns the number of acknowledged samples.
func (b *sqlBench) send(ctx context.Context, to *workload.Server) (samples int64, err error) {
	shape := workload.DefaultShape()
	shape.Retries = 200
	client := workload.NewClient(sqlConnections, 5*time.Minute)
	defer client.CloseIdleConnections()
	p := workload.NewPace(sqlConnections, sqlLead, 0)
	senders := make([]*workload.Sender, sqlConnections)
	var sent atomic.Int64 // Rows.
	defer terminal.Show(os.Stderr, "write load", func() (int64, int64) { return sent.Load(), b.Load.Rows })()
	g, ctx := errgroup.WithContext(ctx)
	for i := range senders {
		senders[i] = workload.NewSender(client, to.Base+to.Peer.Write, shape)
		g.Go(func() error {
			defer p.Done(i)
			return sendShard(ctx, workload.NewSQLShard(b.Load, sqlRequest, i, sqlConnections), senders[i], p, i, &sent)
		})
	}
	err = g.Wait()
	for _, s := range senders {
		samples += s.Samples
	}
	return samples, err
}

func sendShard(ctx context.Context, f workload.Feed, s *workload.Sender, p *workload.Pace, connection int, sent *atomic.Int64) error {
	for {
		b, ok := f.Next(int(^uint(0) >> 1))
		if !ok {
			return nil
		}
		if err := p.Wait(ctx, connection, b.Step); err != nil {
			return err
		}
		if err := s.Send(ctx, b); err != nil {
			return err
		}
		sent.Add(int64(b.Samples))
	}
}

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
	fmt.Fprintf(out, "machine: %d CPUs, %s/%s\n", runtime.NumCPU(), runtime.GOOS, runtime.GOARCH)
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

// mostGrowth is the bound of the promise.
const mostGrowth = 64 << 20

func (m *answerMemory) growth() int64 { return m.Most - m.Before }

// watchAnswer asks for about AnswerBytes of CSV and reads it slowly.
func (b *sqlBench) watchAnswer(ctx context.Context) (*answerMemory, error) {
	const columns = "time, value, dc, instance, job, cpu, mode"
	ask := func(rows int64) string {
		return fmt.Sprintf("SELECT %s FROM %s LIMIT %d", columns, workload.MetricCPU, rows)
	}
	const few = 10_000
	n, _, err := b.readSlowly(ctx, ask(few))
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
	watchCtx, stop := context.WithCancel(ctx)
	seen := make(chan workload.Memory)
	go func() { seen <- workload.WatchMost(watchCtx, pid, 20*time.Millisecond) }()
	begin := time.Now()
	m.Bytes, _, err = b.readSlowly(ctx, m.Query)
	m.Seconds = time.Since(begin).Seconds()
	stop()
	most := <-seen
	m.Most, m.Peak = most.Resident, most.Peak
	return m, err
}

// readSlowly reads an answer at no more than ReadRate.
func (b *sqlBench) readSlowly(ctx context.Context, statement string) (n int64, took time.Duration, err error) {
	begin := time.Now()
	body, err := b.client.open(ctx, statement, "csv", false)
	if err != nil {
		return 0, 0, err
	}
	defer body.Close()
	const piece = 1 << 20
	for {
		got, err := io.CopyN(io.Discard, body, piece)
		n += got
		if errors.Is(err, io.EOF) {
			return n, time.Since(begin), nil
		}
		if err != nil {
			return n, 0, fmt.Errorf("read response after %d bytes: %w", n, err)
		}
		ahead := time.Duration(float64(n)/float64(b.ReadRate)*float64(time.Second)) - time.Since(begin)
		if err := workload.Pause(ctx, max(0, ahead)); err != nil {
			return n, 0, err
		}
	}
}

func printSQLTimes(out io.Writer, o sqlOptions, results []sqlTimes) {
	fmt.Fprintf(out, "\nMedians of %d runs in alternation, milliseconds; answers are Arrow over HTTP, read to their end, and equal to DuckDB's.\n", o.Runs)
	fmt.Fprintf(out, "DuckDB: alone, in a process that is warm, with the same threads and settings, on the files that the question needs; all: on all files.\n")
	fmt.Fprintf(out, "over: what is above %.1f × DuckDB; up to %d is the promise.\n\n", mostRatio, mostOverhead)
	fmt.Fprintln(out, "| query | rows | files | Herringbone | DuckDB | ratio | over | all | promise |")
	fmt.Fprintln(out, "|---|--:|--:|--:|--:|--:|--:|--:|---|")
	for _, t := range results {
		if t.Error != "" {
			fmt.Fprintf(out, "| %s | | | | | | | | error |\n", t.Query)
			continue
		}
		fmt.Fprintf(out, "| %s | %d | %d | %.1f | %.1f | %.2f | %.1f | %.1f | %s |\n",
			t.Query, t.Rows, t.Files, t.Ours, t.Plain, t.ratio(), t.overhead(), t.All, kept(t.overhead() <= mostOverhead))
	}
	printBuckets(out, results)
	for _, t := range results {
		if t.Error != "" {
			fmt.Fprintf(out, "\n%s: %s\n", t.Query, t.Error)
		}
	}
}

func printBuckets(out io.Writer, results []sqlTimes) {
	begun := false
	for _, t := range results {
		if t.Zoneless == 0 {
			continue
		}
		if !begun {
			fmt.Fprintln(out, "\n| rounding times | Herringbone | DuckDB | DuckDB, copy, TIMESTAMPTZ | DuckDB, copy, TIMESTAMP | ratio to that | over |")
			fmt.Fprintln(out, "|---|--:|--:|--:|--:|--:|--:|")
			begun = true
		}
		fmt.Fprintf(out, "| %s | %.1f | %.1f | %.1f | %.1f | %.2f | %.1f |\n",
			t.Query, t.Ours, t.Plain, t.Zoned, t.Zoneless, t.Ours/t.Zoneless, t.Ours-mostRatio*t.Zoneless)
	}
}

func kept(ok bool) string {
	if ok {
		return "kept"
	}
	return "**not kept**"
}

func printLast(out io.Writer, o sqlOptions, results []lastTimes) {
	fmt.Fprintf(out, "\n%s: one sample a minute, %d series, %d days; in alternation.\n\n", workload.MetricYear, o.Load.YearSeries, o.Load.YearDays)
	fmt.Fprintln(out, "| query | runs | median ms | p90 ms | files opened | of |")
	fmt.Fprintln(out, "|---|--:|--:|--:|--:|--:|")
	medians := map[string]float64{}
	for _, r := range results {
		opened, of := "", ""
		if r.Progressive {
			opened, of = fmt.Sprint(r.Opened), fmt.Sprint(r.Files)
		}
		fmt.Fprintf(out, "| %s | %d | %.2f | %.2f | %s | %s |\n", r.Query, r.Runs, r.Median, r.P90, opened, of)
		medians[r.Query] = r.Median
	}
	if len(results) == 0 {
		return
	}
	flat, gain := medians[lastYear]/medians[lastHour], medians[lastYearWhole]/medians[lastYear]
	fmt.Fprintf(out, "\na year's range takes %.2f × an hour's (promise: up to 2): %s; without progressive evaluation %.0f × as long (promise: 100 or more): %s\n",
		flat, kept(flat <= 2), gain, kept(gain >= 100))
}

func printAnswerMemory(out io.Writer, m *answerMemory) {
	if m == nil {
		return
	}
	const mib = 1 << 20
	fmt.Fprintf(out, "\nan answer of %.0f MB of CSV, read in %.1f s: resident memory of the node before %.1f MiB, at most %.1f MiB, growth %.1f MiB (promise: up to %d): %s; the most in its life %.1f MiB\n",
		float64(m.Bytes)/1e6, m.Seconds, float64(m.Before)/mib, float64(m.Most)/mib, float64(m.growth())/mib, mostGrowth/mib,
		kept(m.growth() <= mostGrowth), float64(m.Peak)/mib)
}
