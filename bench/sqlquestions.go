package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow/ipc"

	"herringbone/bench/workload"
	"herringbone/sql/duck"
)

// sqlQuestion is one SELECT on one metric, in parts: the metric is a table for us
// and a condition on __name__ for DuckDB alone.
type sqlQuestion struct {
	name    string
	metric  string
	columns string
	where   string // Empty: none.
	tail    string
	// buckets: it rounds times, which DuckDB does more slowly with a time zone;
	// the copies of the column with and without one are asked too.
	buckets bool
	// whole: the answer is rows as they are, too many to hold, and compared by
	// their digest.
	whole bool
}

// ours is the question as the API takes it.
func (q sqlQuestion) ours() string {
	return q.over(`"`+q.metric+`"`, q.where)
}

// plain is the question to DuckDB alone, over files. union: not all have the same
// columns.
func (q sqlQuestion) plain(files []string, union bool) string {
	where := "__name__ = '" + q.metric + "'"
	if q.where != "" {
		where += " AND (" + q.where + ")"
	}
	return q.over(readParquet(files, union), where)
}

// readParquet is a table of files in Run. Our directories look like columns to
// DuckDB.
func readParquet(files []string, union bool) string {
	quoted := make([]string, len(files))
	for i, f := range files {
		quoted[i] = duck.Quote(f)
	}
	return fmt.Sprintf("read_parquet([%s], hive_partitioning = false, union_by_name = %t)", strings.Join(quoted, ", "), union)
}

func (q sqlQuestion) over(from, where string) string {
	text := "SELECT " + q.columns + " FROM " + from
	if where != "" {
		text += " WHERE " + where
	}
	if q.tail != "" {
		text += " " + q.tail
	}
	return text
}

// wideRows is how many rows the wide scan answers with, if there are as many.
const wideRows = 5_000_000

// sqlQuestions are those whose times are published.
func sqlQuestions(l workload.SQLLoad) []sqlQuestion {
	one := fmt.Sprintf("instance = '%s' AND cpu = '0' AND mode = 'idle'", workload.SQLInstance(l.Series/workload.SQLHostSeries/2))
	return []sqlQuestion{
		{name: "count", metric: workload.MetricCPU, columns: "count(*) AS n"},
		{name: "sum", metric: workload.MetricCPU, columns: "sum(value) AS s"},
		{name: "avg by label", metric: workload.MetricCPU, columns: "mode, avg(value) AS a", tail: "GROUP BY mode"},
		{name: "max, filter on a label", metric: workload.MetricCPU, columns: "max(value) AS m", where: "mode = 'user'"},
		{name: "rows of one series", metric: workload.MetricCPU, columns: "time, value", where: one, whole: true},
		{name: "time_bucket 5 minutes", metric: workload.MetricCPU, columns: "time_bucket(INTERVAL '5 minutes', time) AS t, avg(value) AS a", tail: "GROUP BY t", buckets: true},
		{name: "date_trunc hour by label", metric: workload.MetricCPU, columns: "date_trunc('hour', time) AS t, mode, avg(value) AS a", tail: "GROUP BY t, mode", buckets: true},
		{name: "quantile by label", metric: workload.MetricLatency, columns: "instance, quantile_cont(value, 0.99) AS q", tail: "GROUP BY instance"},
		{name: "top 10 by value", metric: workload.MetricLatency, columns: "time, value, instance, route", tail: "ORDER BY value DESC LIMIT 10"},
		{name: "count distinct", metric: workload.MetricSensor, columns: "count(DISTINCT value) AS n", where: "sensor <> 'temp3'"},
		{name: "wide scan", metric: workload.MetricCPU, columns: "time, value, dc, instance, cpu, mode", where: "time >= " + timeLiteral(wideFrom(l)), whole: true},
	}
}

// wideFrom is the time from which on there are about wideRows rows of CPU seconds.
func wideFrom(l workload.SQLLoad) time.Time {
	perHost := 0
	for _, e := range workload.SQLExporter() {
		if e.Name == workload.MetricCPU {
			perHost++
		}
	}
	members := max(1, l.Series/workload.SQLHostSeries*perHost)
	back := time.Duration(wideRows/members) * l.Step()
	return l.End.Add(-min(back, time.Duration(l.Days)*workload.Day)).Truncate(time.Minute)
}

func timeLiteral(t time.Time) string {
	return "TIMESTAMPTZ '" + t.UTC().Format("2006-01-02 15:04:05+00") + "'"
}

// sqlClient asks the API of one node.
type sqlClient struct {
	http *http.Client
	base string
}

// open posts a statement and returns the body of the answer, which the caller
// closes. whole switches progressive evaluation off.
func (c *sqlClient) open(ctx context.Context, statement, format string, whole bool) (io.ReadCloser, error) {
	form := url.Values{"query": {statement}, "format": {format}}
	if whole {
		form.Set("progressive", "false")
	}
	body, err := workload.Open(ctx, c.http, http.MethodPost, c.base+"/api/v1/sql", "application/x-www-form-urlencoded", strings.NewReader(form.Encode()))
	if err != nil {
		return nil, fmt.Errorf("query %.200s: %w", statement, err)
	}
	return body, nil
}

// time asks, reads the answer to its end and returns how long that took and how
// many bytes it was.
func (c *sqlClient) time(ctx context.Context, statement string, whole bool) (time.Duration, int64, error) {
	begin := time.Now()
	body, err := c.open(ctx, statement, "arrow", whole)
	if err != nil {
		return 0, 0, err
	}
	defer body.Close()
	n, err := io.Copy(io.Discard, body)
	return time.Since(begin), n, err
}

// answer asks and reads the rows.
func (c *sqlClient) answer(ctx context.Context, statement string, keep, whole bool) (*sqlAnswer, error) {
	body, err := c.open(ctx, statement, "arrow", whole)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	r, err := ipc.NewReader(body)
	if err != nil {
		return nil, fmt.Errorf("read response: %w", err)
	}
	defer r.Release()
	a := &sqlAnswer{keep: keep}
	for r.Next() {
		a.Add(r.RecordBatch())
	}
	if err := r.Err(); err != nil {
		return nil, fmt.Errorf("read response: %w", err)
	}
	return a, nil
}

// plan returns the text of EXPLAIN with all its sections.
func (c *sqlClient) plan(ctx context.Context, how, statement string) (string, error) {
	a, err := c.answer(ctx, "EXPLAIN "+how+" "+statement, true, false)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	for _, r := range a.kept {
		b.WriteString(r.key)
		b.WriteByte('\n')
	}
	return b.String(), nil
}

var (
	plannedFile = regexp.MustCompile(`(\S+\.parquet): level=`)
	filesOpened = regexp.MustCompile(`files=(\d+) of (\d+)`)
)

// planned are the files that a statement reads, by their names in the bucket.
func (c *sqlClient) planned(ctx context.Context, statement string) ([]string, error) {
	text, err := c.plan(ctx, "VERBOSE", statement)
	if err != nil {
		return nil, err
	}
	names := plannedNames(text)
	if len(names) == 0 {
		return nil, fmt.Errorf("EXPLAIN VERBOSE lists no files")
	}
	return names, nil
}

func plannedNames(text string) (names []string) {
	for _, m := range plannedFile.FindAllStringSubmatch(text, -1) {
		names = append(names, m[1])
	}
	return names
}

// opened is how many files a run of the statement opens, of how many.
func (c *sqlClient) opened(ctx context.Context, statement string) (files, of int, err error) {
	text, err := c.plan(ctx, "ANALYZE", statement)
	if err != nil {
		return 0, 0, err
	}
	return parseOpened(text)
}

func parseOpened(text string) (files, of int, err error) {
	m := filesOpened.FindStringSubmatch(text)
	if m == nil {
		return 0, 0, fmt.Errorf("EXPLAIN ANALYZE does not report how many files were opened")
	}
	if files, err = strconv.Atoi(m[1]); err == nil {
		of, err = strconv.Atoi(m[2])
	}
	return files, of, err
}

// plainDuck is DuckDB alone, in this process.
type plainDuck struct{ instance *duck.Instance }

// openPlain makes an instance with the settings of the node's children, but
// DuckDB's own functions.
func openPlain(ctx context.Context, o duck.Options) (*plainDuck, error) {
	o.Unlocked = true
	i, err := duck.Open(o)
	if err != nil {
		return nil, err
	}
	err = i.Exec(ctx, "DROP MACRO main.date_trunc", "DROP MACRO main.datetrunc", "DROP MACRO main.time_bucket")
	if err != nil {
		i.Close()
		return nil, err
	}
	return &plainDuck{i}, nil
}

// time runs a statement to the end of its rows.
func (p *plainDuck) time(ctx context.Context, statement string) (time.Duration, error) {
	begin := time.Now()
	err := p.each(ctx, statement, nil)
	return time.Since(begin), err
}

func (p *plainDuck) answer(ctx context.Context, statement string, keep bool) (*sqlAnswer, error) {
	a := &sqlAnswer{keep: keep}
	return a, p.each(ctx, statement, a)
}

func (p *plainDuck) each(ctx context.Context, statement string, a *sqlAnswer) error {
	res, err := p.instance.Query(ctx, statement, duck.Params{})
	if err != nil {
		return fmt.Errorf("DuckDB query %.200s: %w", statement, err)
	}
	defer res.Close()
	for res.Next() {
		if a != nil {
			a.Add(res.Batch())
		}
	}
	if err := res.Err(); err != nil {
		return fmt.Errorf("DuckDB query %.200s: %w", statement, err)
	}
	return nil
}

// lastTimes are the times of a question for last values.
type lastTimes struct {
	Query       string  `json:"query"`
	Progressive bool    `json:"progressive"`
	Runs        int     `json:"runs"`
	Median      float64 `json:"median_ms"`
	P90         float64 `json:"p90_ms"`
	Opened      int     `json:"files_opened"`
	Files       int     `json:"files"`
}

// lastQuestion is a question for last values over one range.
type lastQuestion struct {
	name      string
	statement string
	whole     bool // Without progressive evaluation.
}

// lastQuestions look back from now, and so that much further than the end of the
// data, which may be of an earlier run.
func lastQuestions(l workload.SQLLoad, now time.Time) []lastQuestion {
	age := now.Sub(l.End)
	last := func(back time.Duration) string {
		return fmt.Sprintf("SELECT time, value FROM %s WHERE instance = '%s' AND time > now() - INTERVAL '%d seconds' ORDER BY time DESC LIMIT 1",
			workload.MetricYear, workload.SQLInstance(l.YearSeries/2), int64((back + age).Seconds()))
	}
	year := last(time.Duration(l.YearDays) * workload.Day)
	each := fmt.Sprintf("SELECT instance, arg_max(value, time) AS value FROM %s GROUP BY instance", workload.MetricYear)
	return []lastQuestion{
		{"last value, range of an hour", last(time.Hour), false},
		{"last value, range of a day", last(workload.Day), false},
		{"last value, range of 30 days", last(min(30, time.Duration(l.YearDays)) * workload.Day), false},
		{"last value, range of a year", year, false},
		{"last value, range of a year, progressive=false", year, true},
		{"last value of each series", each, false},
		{"last value of each series, progressive=false", each, true},
	}
}

// lastValues asks the short questions in alternation; those that read everything
// are asked less often.
func (b *sqlBench) lastValues(ctx context.Context) ([]lastTimes, error) {
	list := lastQuestions(b.Load, time.Now())
	if err := b.compareLast(ctx, list); err != nil {
		return nil, err
	}
	took := make([][]time.Duration, len(list))
	for run := range b.LastRuns {
		for i, q := range list {
			if q.whole && run >= b.Runs {
				continue
			}
			d, _, err := b.client.time(ctx, q.statement, q.whole)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", q.name, err)
			}
			took[i] = append(took[i], d)
		}
	}
	results := make([]lastTimes, len(list))
	for i, q := range list {
		s := workload.Summarise(took[i])
		results[i] = lastTimes{Query: q.name, Progressive: !q.whole, Runs: len(took[i]), Median: s.P50, P90: s.P90}
		if q.whole {
			continue
		}
		var err error
		if results[i].Opened, results[i].Files, err = b.client.opened(ctx, q.statement); err != nil {
			return nil, fmt.Errorf("%s: %w", q.name, err)
		}
	}
	return results, nil
}

// compareLast wants the answers that DuckDB gives over all files.
func (b *sqlBench) compareLast(ctx context.Context, list []lastQuestion) error {
	from := " FROM (SELECT * FROM " + readParquet(b.files, true) + " WHERE __name__ = '" + workload.MetricYear + "')"
	one, err := b.plain.answer(ctx, fmt.Sprintf("SELECT time, value%s WHERE instance = '%s' ORDER BY time DESC LIMIT 1", from, workload.SQLInstance(b.Load.YearSeries/2)), true)
	if err != nil {
		return err
	}
	each, err := b.plain.answer(ctx, "SELECT instance, arg_max(value, time) AS value"+from+" GROUP BY instance", true)
	if err != nil {
		return err
	}
	for i, q := range list {
		want := one
		if i >= len(list)-2 {
			want = each
		}
		got, err := b.client.answer(ctx, q.statement, true, q.whole)
		if err != nil {
			return fmt.Errorf("%s: %w", q.name, err)
		}
		if d := sqlDifference(want, got); d != "" {
			return fmt.Errorf("%s: the result differs from DuckDB's: %s", q.name, d)
		}
	}
	return nil
}

// sqlTimes are the medians of one question, in milliseconds.
type sqlTimes struct {
	Query string  `json:"query"`
	Rows  int64   `json:"rows"`  // Of the answer.
	Bytes int64   `json:"bytes"` // Of the answer, as Arrow.
	Files int     `json:"files"` // That the question needs.
	Ours  float64 `json:"ours_ms"`
	// Plain is DuckDB alone on the files that we read, All on all files of the
	// data directory.
	Plain float64 `json:"plain_ms"`
	All   float64 `json:"plain_all_files_ms"`
	// Zoned and Zoneless are DuckDB alone on copies of the columns, whose times are
	// with and without a time zone; 0 if the question rounds no times.
	Zoned    float64 `json:"copy_zoned_ms,omitempty"`
	Zoneless float64 `json:"copy_zoneless_ms,omitempty"`
	Error    string  `json:"error,omitempty"`
}

// askAll asks all questions and goes on after one that fails.
func (b *sqlBench) askAll(ctx context.Context, out io.Writer) (results []sqlTimes, err error) {
	for _, q := range sqlQuestions(b.Load) {
		if !strings.Contains(q.name, b.Only) || ctx.Err() != nil {
			continue
		}
		fmt.Fprintf(out, "ask: %s\n", q.name)
		t, askErr := b.ask(ctx, q)
		if askErr != nil {
			t.Error = askErr.Error()
			err = errors.Join(err, fmt.Errorf("%s: %w", q.name, askErr))
		}
		results = append(results, t)
	}
	return results, err
}

// ask compares the answers, which warms everything up, and then takes times in
// alternation.
func (b *sqlBench) ask(ctx context.Context, q sqlQuestion) (t sqlTimes, err error) {
	t.Query = q.name
	names, err := b.client.planned(ctx, q.ours())
	if err != nil {
		return t, err
	}
	needed := make([]string, len(names))
	for i, n := range names {
		needed[i] = filepath.Join(b.objects(), filepath.FromSlash(n))
	}
	t.Files = len(needed)
	asked := map[*float64]string{&t.Plain: q.plain(needed, false), &t.All: q.plain(b.files, true)}
	if q.buckets {
		c, err := b.makeCopies(ctx, q.metric, needed)
		if err != nil {
			return t, err
		}
		asked[&t.Zoned], asked[&t.Zoneless] = q.plain(c.zoned, false), q.plain(c.zoneless, false)
	}
	if t.Rows, err = b.compare(ctx, q, asked[&t.Plain], asked[&t.All]); err != nil {
		return t, err
	}
	return t, b.takeTimes(ctx, q.ours(), &t, asked)
}

// takeTimes asks us and then every other one, round after round.
func (b *sqlBench) takeTimes(ctx context.Context, ours string, t *sqlTimes, others map[*float64]string) error {
	took := map[*float64][]time.Duration{}
	for range b.Runs {
		d, n, err := b.client.time(ctx, ours, false)
		if err != nil {
			return err
		}
		t.Bytes = n
		took[&t.Ours] = append(took[&t.Ours], d)
		for _, to := range []*float64{&t.Plain, &t.All, &t.Zoned, &t.Zoneless} {
			if others[to] == "" {
				continue
			}
			if d, err = b.plain.time(ctx, others[to]); err != nil {
				return err
			}
			took[to] = append(took[to], d)
		}
	}
	for to, all := range took {
		*to = workload.Summarise(all).P50
	}
	return nil
}

// compare wants the same answer from us and from DuckDB, over the files that we
// read and over all.
func (b *sqlBench) compare(ctx context.Context, q sqlQuestion, plain ...string) (rows int64, err error) {
	ours, err := b.client.answer(ctx, q.ours(), !q.whole, false)
	if err != nil {
		return 0, err
	}
	for _, text := range plain {
		want, err := b.plain.answer(ctx, text, !q.whole)
		if err != nil {
			return 0, err
		}
		if d := sqlDifference(want, ours); d != "" {
			return 0, fmt.Errorf("the result differs from DuckDB's: %s", d)
		}
	}
	return ours.rows, nil
}

func (b *sqlBench) makeCopies(ctx context.Context, metric string, files []string) (*copies, error) {
	if b.copies != nil {
		return b.copies, nil
	}
	c := &copies{}
	for _, kind := range []struct {
		list *[]string
		typ  string
	}{{&c.zoned, "TIMESTAMPTZ"}, {&c.zoneless, "TIMESTAMP"}} {
		path := filepath.Join(b.temp(), strings.ToLower(kind.typ)+".parquet")
		err := b.plain.instance.Exec(ctx, fmt.Sprintf(
			"COPY (SELECT __name__, time::%s AS time, value, mode FROM %s WHERE __name__ = '%s') TO '%s' (FORMAT parquet, COMPRESSION zstd)",
			kind.typ, readParquet(files, false), metric, path))
		if err != nil {
			return nil, fmt.Errorf("copy columns: %w", err)
		}
		*kind.list = []string{path}
	}
	b.copies = c
	return c, nil
}
