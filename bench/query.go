package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/bench/workload"
	"herringbone/storage/series"
)

// QueryOptions say what to ask whom.
type QueryOptions struct {
	Load        workload.Load     // What was written; Start must be set.
	Targets     []workload.Target // Base URLs of query APIs. The first is the reference.
	Only        string            // Part of the names of the questions to ask; empty is all.
	Rounds      int               // Timed repetitions, after one that warms up; ten times as many for quick answers.
	Timeout     time.Duration
	Deadline    time.Duration // For one question.
	Strict      bool          // Different answers are an error.
	MustMatch   []string      // Targets whose results must match each other even without Strict.
	AllowRemote bool
	JSON        string // File for the results; empty is none.
	Dashboards  DashboardOptions
}

// defaultQueryOptions have no target and no start.
func defaultQueryOptions() QueryOptions {
	return QueryOptions{Load: workload.DefaultLoad(), Rounds: 5, Timeout: 30 * time.Minute, Deadline: 2 * time.Minute, Dashboards: defaultDashboardOptions()}
}

// DashboardOptions say how many people look at dashboards, and for how long.
type DashboardOptions struct {
	Enabled bool
	Clients int           // That ask one query after the other.
	Time    time.Duration // For each target.
	// Refresh: each client asks each of its queries for a range one step later than
	// the time before.
	Refresh bool
	// Writes is how many samples a second arrive meanwhile; 0 is none. Dashboards that
	// refresh then reach to the newest ones.
	Writes int
}

// defaultDashboardOptions are off.
func defaultDashboardOptions() DashboardOptions {
	return DashboardOptions{Clients: 50, Time: 20 * time.Second}
}

func (o DashboardOptions) validate() error {
	if o.Enabled && (o.Clients < 1 || o.Clients > 1000 || o.Time < time.Second || o.Time > time.Hour) {
		return series.Errorf(series.ErrInvalid, "--clients (%d) must be between 1 and 1000, and --dashboard-time (%v) between 1s and 1h", o.Clients, o.Time)
	}
	if o.Writes < 0 || o.Writes > 10_000_000 {
		return series.Errorf(series.ErrInvalid, "--dashboard-writes is %d, but must be between 0 and 10000000", o.Writes)
	}
	return nil
}

// Validate checks the bounds. Errors wrap series.ErrInvalid.
func (o QueryOptions) Validate() error {
	switch {
	case o.Load.Start.IsZero():
		return series.Errorf(series.ErrInvalid, "--start is required: use the start time that bench write printed")
	case o.Rounds < 1 || o.Rounds > 10_000:
		return series.Errorf(series.ErrInvalid, "--rounds is %d, but must be between 1 and 10000", o.Rounds)
	case o.Timeout <= 0 || o.Deadline <= 0:
		return series.Errorf(series.ErrInvalid, "--timeout (%v) and --deadline (%v) must be positive", o.Timeout, o.Deadline)
	}
	return errors.Join(o.Load.Validate(), o.Dashboards.validate(), workload.Validate(o.Targets, o.AllowRemote))
}

// queryResult is how one target answered one question.
type queryResult struct {
	Query  string  `json:"query"`
	Target string  `json:"target"`
	Wide   bool    `json:"wide,omitempty"` // A range over thousands of series.
	Median float64 `json:"median_ms"`      // From request to the last byte of the answer.
	P90    float64 `json:"p90_ms"`
	CPU    float64 `json:"cpu_ms"` // Mean CPU time of the server a question; 0 without process id.
	Ratio  float64 `json:"ratio"`  // Median over that of the first target.
	Series int     `json:"series"`
	Points int     `json:"points"`
	Bytes  int     `json:"bytes"`
	// Differs says how the answer is unlike the first target's; empty if alike.
	Differs string `json:"differs,omitempty"`
	Error   string `json:"error,omitempty"`
}

// query asks every target the built-in questions, compares the answers and
// prints a table to out. Targets take turns, question by question, so that all
// see the same machine. An error of one target is reported in its row and in the
// error at the end; the others go on. Errors wrap series.ErrInvalid for wrong
// options.
func query(ctx context.Context, o QueryOptions, out io.Writer) error {
	results, err := measureQueries(ctx, &o, out)
	if len(results) == 0 {
		return err
	}
	printQueries(out, o, results)
	return errors.Join(err, workload.WriteJSON(o.JSON, results))
}

func measureQueries(ctx context.Context, o *QueryOptions, out io.Writer) ([]queryResult, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Load = o.Load.Aligned(o.Load.Start)
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	o.Load.Print(out)
	client := workload.NewClient(1, o.Deadline)
	defer client.CloseIdleConnections()

	var results []queryResult
	var errs []error
	for _, q := range questions(o.Load) {
		if !strings.Contains(q.name, o.Only) {
			continue
		}
		fmt.Fprintf(out, "query %s\n", q.name)
		rows, err := askAll(ctx, client, *o, q)
		results = append(results, rows...)
		errs = append(errs, err)
	}
	if len(results) == 0 {
		errs = append(errs, series.Errorf(series.ErrInvalid, "no query name contains %q", o.Only))
	}
	return results, errors.Join(errs...)
}

// askAll asks one question of all targets: once to warm up and to compare, then
// in rounds by the clock.
func askAll(ctx context.Context, client *http.Client, o QueryOptions, q question) ([]queryResult, error) {
	trials, mismatch := checkResults(ctx, client, o, q)
	runtime.GC() // What parsing left behind is not collected while a clock runs.
	for range o.rounds(trials) {
		for i := range trials {
			trials[i].round(ctx)
		}
	}
	rows := make([]queryResult, len(trials))
	for i := range trials {
		rows[i] = trials[i].row()
		rows[i].Ratio = workload.Ratio(rows[i].Median, rows[0].Median)
	}
	return rows, errors.Join(mismatch, trialErrors(trials))
}

func trialErrors(trials []trial) (err error) {
	for _, t := range trials {
		if t.err != nil {
			err = errors.Join(err, fmt.Errorf("%s, query %s: %w", t.target.Name, t.question.name, t.err))
		}
	}
	return err
}

// checkResults sends q to each target once, and returns an error if results that must match differ. A failed query or an
// empty result is recorded in the target's trial.
func checkResults(ctx context.Context, client *http.Client, o QueryOptions, q question) (trials []trial, mismatch error) {
	trials, answers := make([]trial, len(o.Targets)), make([]answer, len(o.Targets))
	reference := -1 // The first target that must match and has a result.
	for i, t := range o.Targets {
		trials[i] = trial{client: client, target: t, question: q}
		if answers[i] = trials[i].warm(ctx); len(answers[i]) == 0 {
			trials[i].err = cmp.Or(trials[i].err, errors.New("empty result"))
			continue
		}
		if answers[0] != nil {
			trials[i].result.Differs = difference(answers[0], answers[i])
		}
		if !o.Strict && !slices.Contains(o.MustMatch, t.Name) {
			continue
		}
		if reference < 0 {
			reference = i
		} else if d := difference(answers[reference], answers[i]); d != "" {
			mismatch = errors.Join(mismatch, fmt.Errorf("result from %s for query %s differs from %s: %s", t.Name, q.name, o.Targets[reference].Name, d))
		}
	}
	return trials, mismatch
}

// rounds is the number of timed rounds. One answer in a millisecond says little,
// so quick questions are asked quickFactor times as often.
func (o QueryOptions) rounds(trials []trial) int {
	for i := range trials {
		if trials[i].warmed > quick {
			return o.Rounds
		}
	}
	return quickFactor * o.Rounds
}

const (
	quick       = 20 * time.Millisecond
	quickFactor = 10
)

// trial is one question to one target. After an error it asks no more.
type trial struct {
	client   *http.Client
	target   workload.Target
	question question
	text     bytes.Buffer
	warmed   time.Duration // What the first time took.
	times    []time.Duration
	cpu      time.Duration
	result   queryResult
	err      error
}

// warm asks once, notes the size of the answer and returns it; nil on an error.
func (t *trial) warm(ctx context.Context) answer {
	begin := time.Now()
	t.err = t.ask(ctx)
	t.warmed = time.Since(begin)
	var a answer
	if t.err == nil {
		a, t.err = parseAnswer(t.text.Bytes())
	}
	t.result.Series, t.result.Points, t.result.Bytes = len(a), a.points(), t.text.Len()
	return a
}

// round asks once by the clock.
func (t *trial) round(ctx context.Context) {
	if t.err != nil {
		return
	}
	var c workload.Cost
	t.err = c.Measure(workload.CPUTime, t.target.PID, func() error { return t.ask(ctx) })
	t.times, t.cpu = append(t.times, c.Wall), t.cpu+c.CPU
}

// ask reads the response into t.text. The buffer is reused, because growing a new one would be timed as the server's work.
func (t *trial) ask(ctx context.Context) error {
	t.text.Reset()
	return workload.Fetch(ctx, t.client, http.MethodGet, t.question.address(t.target.URL), nil, &t.text)
}

func (t *trial) row() queryResult {
	r := t.result
	r.Query, r.Target, r.Wide = t.question.name, t.target.Name, t.question.wide
	if t.err != nil {
		r.Error = t.err.Error()
		return r
	}
	slices.Sort(t.times)
	r.Median, r.P90 = workload.Millis(workload.Quantile(t.times, 0.5)), workload.Millis(workload.Quantile(t.times, 0.9))
	r.CPU = workload.Millis(t.cpu) / float64(len(t.times))
	return r
}

func printQueries(out io.Writer, o QueryOptions, results []queryResult) {
	first := o.Targets[0].Name
	fmt.Fprintf(out, "\nquery: %d rounds (%d where answers take less than %v) after one to warm up, targets in turn; ratio: median over that of %s\n", o.Rounds, quickFactor*o.Rounds, quick, first)
	t := newTable(out, "query\ttarget\tmedian ms\tp90 ms\tCPU ms\tratio\tseries\tpoints\t answer\t")
	for _, r := range results {
		if r.Error != "" {
			fmt.Fprintf(t, "%s\t%s\t-\t-\t-\t-\t%d\t%d\terror\t\n", r.Query, r.Target, r.Series, r.Points)
			continue
		}
		fmt.Fprintf(t, "%s\t%s\t%.1f\t%.1f\t%s\t%.2f\t%d\t%d\t%s\t\n", r.Query, r.Target, r.Median, r.P90,
			known("%.1f", r.CPU), r.Ratio, r.Series, r.Points, verdict(r, first))
	}
	t.Flush()
	for _, target := range o.Targets[1:] {
		printStanding(out, target.Name, first, results)
	}
	for _, r := range results {
		switch {
		case r.Error != "":
			fmt.Fprintf(out, "%s of %s: %s\n", r.Query, r.Target, r.Error)
		case r.Differs != "":
			fmt.Fprintf(out, "%s of %s differs: %s\n", r.Query, r.Target, r.Differs)
		}
	}
}

// printStanding sums up how a target stands to the first one.
func printStanding(out io.Writer, target, first string, results []queryResult) {
	var slower []string
	asked, best, worst := 0, 0.0, math.Inf(1)
	for _, r := range results {
		if r.Target != target || r.Ratio == 0 {
			continue
		}
		asked++
		if r.Ratio > 1 {
			slower = append(slower, fmt.Sprintf("%s (%.2f)", r.Query, r.Ratio))
		}
		if r.Wide {
			best, worst = max(best, 1/r.Ratio), min(worst, 1/r.Ratio)
		}
	}
	fmt.Fprintf(out, "%s against %s: slower in %d of %d %s", target, first, len(slower), asked, strings.Join(slower, " "))
	if best > 0 {
		fmt.Fprintf(out, "; wide ranges are %.1f to %.1f times as fast", worst, best)
	}
	fmt.Fprintln(out)
}

func verdict(r queryResult, first string) string {
	switch {
	case r.Target == first:
		return "reference"
	case r.Differs != "":
		return "differs"
	default:
		return "same"
	}
}

// question is one request to the query API, the same for every target.
type question struct {
	name string
	// wide: a range over thousands of series and hours, where reading dominates.
	wide   bool
	path   string
	params url.Values
}

func (q question) address(base string) string {
	return strings.TrimSuffix(base, "/") + q.path + "?" + q.params.Encode()
}

// String describes the request for an error message.
func (q question) String() string {
	return cmp.Or(q.params.Get("query"), strings.TrimSpace(q.path+" "+q.params.Get("match[]")))
}

func instantQuery(query string, at time.Time) question {
	return question{path: "/api/v1/query", params: url.Values{"query": {query}, "time": {workload.UnixSeconds(at)}}}
}

func rangeQuery(query string, from, to time.Time, step time.Duration) question {
	q := listQuery("/api/v1/query_range", "", from, to)
	q.params.Set("query", query)
	q.params.Set("step", strconv.FormatFloat(step.Seconds(), 'f', -1, 64))
	return q
}

// listQuery requests labels or series. The selector may be empty.
func listQuery(path, selector string, from, to time.Time) question {
	q := question{path: path, params: url.Values{"start": {workload.UnixSeconds(from)}, "end": {workload.UnixSeconds(to)}}}
	if selector != "" {
		q.params.Set("match[]", selector)
	}
	return q
}

// uncached disables the results cache of VictoriaMetrics and Herringbone.
func (q question) uncached() question {
	q.params.Set("nocache", "1")
	return q
}

// questions returns the built-in set, with times derived from the load.
func questions(l workload.Load) (all []question) {
	add := func(name string, q question) {
		q.name, q.wide = name, strings.HasPrefix(name, "wide_")
		all = append(all, q.uncached())
	}
	instant := func(name, query string) { add(name, instantQuery(query, l.End())) }
	over := func(name string, step time.Duration, query string) {
		add(name, rangeQuery(query, l.Start, l.End(), step))
	}
	list := func(name, path, selector string) { add(name, listQuery(path, selector, l.Start, l.End())) }
	span := fmt.Sprintf("%ds", int(l.Duration.Seconds()))
	host := strconv.Quote(workload.HostName(0))
	instant("instant_one_series", `node_load1{instance=`+host+`}`)
	instant("instant_sum_by", `sum by (zone) (node_memory_MemAvailable_bytes)`)
	instant("instant_rate_sum_by", `sum by (mode) (rate(node_cpu_seconds_total[5m]))`)
	instant("instant_count_by_name", `count by (__name__) ({__name__!=""})`)
	instant("instant_max_over_time_all", `max_over_time(node_load1[`+span+`])`)
	over("range_one_series", l.Step, `node_memory_MemAvailable_bytes{instance=`+host+`}`)
	over("range_rate_one_metric", time.Minute, `rate(node_network_receive_bytes_total[5m])`)
	over("range_max_over_time_1h", time.Minute, `max by (zone) (max_over_time(node_memory_MemFree_bytes[1h]))`)
	over("range_regex_rate", time.Minute, `sum by (mode) (rate(node_cpu_seconds_total{mode=~"user|system",instance=~"node-000.*"}[5m]))`)
	over("range_topk", time.Minute, `topk(5, sum by (instance, device) (rate(node_disk_written_bytes_total[5m])))`)
	over("wide_sum_by_instance_rate", time.Minute, `sum by (instance) (rate(node_cpu_seconds_total[5m]))`)
	over("wide_sum_by_mode", time.Minute, `sum by (mode) (node_cpu_seconds_total)`)
	over("wide_histogram_quantile", time.Minute, `histogram_quantile(0.99, sum by (le) (rate(http_request_duration_seconds_bucket[5m])))`)
	over("wide_count_everything", 5*time.Minute, `count({job="node-exporter"})`)
	list("label_names", "/api/v1/labels", "")
	list("label_values_instance", "/api/v1/label/instance/values", "")
	list("label_values_name_matched", "/api/v1/label/__name__/values", `{instance=`+host+`}`)
	list("series_one_metric", "/api/v1/series", `node_filesystem_avail_bytes`)
	list("series_one_host", "/api/v1/series", `{instance=`+host+`}`)
	return all
}

// answer is a result in a form that does not depend on the order in which a
// server lists series: a key for each, and its points.
type answer map[string][]point

type point struct {
	t float64 // Seconds.
	v float64
}

// parseAnswer reads any of the results that questions ask for: a vector, matrix
// or scalar, a list of strings, a list of label sets.
func parseAnswer(text []byte) (answer, error) {
	var envelope struct {
		Status string          `json:"status"`
		Error  string          `json:"error"`
		Result json.RawMessage `json:"data"`
	}
	if err := json.Unmarshal(text, &envelope); err != nil {
		return nil, fmt.Errorf("parse response: %w", err)
	}
	if envelope.Status != "success" {
		return nil, fmt.Errorf("response has status %q: %s", envelope.Status, envelope.Error)
	}
	if strings.HasPrefix(strings.TrimSpace(string(envelope.Result)), "{") {
		return parseValues(envelope.Result)
	}
	return parseList(envelope.Result)
}

func parseList(text []byte) (answer, error) {
	var items []json.RawMessage
	if err := json.Unmarshal(text, &items); err != nil {
		return nil, fmt.Errorf("parse list: %w", err)
	}
	a := answer{}
	for _, item := range items {
		var name string
		var labels map[string]string
		switch {
		case json.Unmarshal(item, &name) == nil:
			a[name] = nil
		case json.Unmarshal(item, &labels) == nil:
			a[canonical(labels)] = nil
		default:
			return nil, fmt.Errorf("parse list: %.100s is neither a string nor a label set", item)
		}
	}
	if len(a) != len(items) {
		return nil, fmt.Errorf("parse list: %d of %d items are duplicates", len(items)-len(a), len(items))
	}
	return a, nil
}

func parseValues(text []byte) (answer, error) {
	if bytes.HasPrefix(text, []byte(`{"resultType":"scalar"`)) {
		var scalar struct{ Result point }
		if err := json.Unmarshal(text, &scalar); err != nil {
			return nil, fmt.Errorf("parse scalar: %w", err)
		}
		return answer{"scalar": {scalar.Result}}, nil
	}
	var values struct {
		Type   string `json:"resultType"`
		Result []struct {
			Metric map[string]string `json:"metric"`
			Value  *point            `json:"value"`
			Values []point           `json:"values"`

			Histogram  *model.SampleHistogramPair  `json:"histogram"`
			Histograms []model.SampleHistogramPair `json:"histograms"`
		} `json:"result"`
	}
	if err := json.Unmarshal(text, &values); err != nil {
		return nil, fmt.Errorf("parse values: %w", err)
	}
	if values.Type != "vector" && values.Type != "matrix" {
		return nil, fmt.Errorf("parse values: unexpected result type %q", values.Type)
	}
	a := make(answer, len(values.Result))
	for _, s := range values.Result {
		if s.Value != nil {
			s.Values = append(s.Values, *s.Value)
		}
		key := canonical(s.Metric)
		if _, twice := a[key]; twice {
			return nil, fmt.Errorf("parse values: series %s occurs twice", key)
		}
		a[key] = s.Values
		if s.Histogram != nil {
			s.Histograms = append(s.Histograms, *s.Histogram)
		}
		for _, h := range s.Histograms {
			a.addHistogram(key, h)
		}
	}
	return a, nil
}

// addHistogram adds the count, the sum and each bucket of a native histogram to a series of its own.
func (a answer) addHistogram(key string, h model.SampleHistogramPair) {
	add := func(part string, v model.FloatString) {
		a[key+part] = append(a[key+part], point{float64(h.Timestamp) / 1000, float64(v)})
	}
	add(" count", h.Histogram.Count)
	add(" sum", h.Histogram.Sum)
	for _, b := range h.Histogram.Buckets {
		add(fmt.Sprintf(" bucket from %v to %v, boundary rule %d", b.Lower, b.Upper, b.Boundaries), b.Count)
	}
}

// UnmarshalJSON reads [seconds, "value"].
func (p *point) UnmarshalJSON(text []byte) error {
	const punctuation = "[]\" \t\r\n"
	seconds, value, _ := bytes.Cut(text, []byte(","))
	t, timeErr := strconv.ParseFloat(string(bytes.Trim(seconds, punctuation)), 64)
	v, valueErr := strconv.ParseFloat(string(bytes.Trim(value, punctuation)), 64)
	*p = point{t, v}
	return errors.Join(timeErr, valueErr)
}

func canonical(labels map[string]string) string {
	var b strings.Builder
	b.WriteByte('{')
	for i, name := range slices.Sorted(maps.Keys(labels)) {
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(name + "=" + strconv.Quote(labels[name]))
	}
	b.WriteByte('}')
	return b.String()
}

// points is the number of values in the answer.
func (a answer) points() int {
	n := 0
	for _, p := range a {
		n += len(p)
	}
	return n
}

// sum adds up all values.
func (a answer) sum() (sum float64) {
	for _, points := range a {
		for _, p := range points {
			sum += p.v
		}
	}
	return sum
}

// difference says in a few words how b differs from a; empty if it does not.
func difference(a, b answer) string {
	var missing, extra int
	for key := range a {
		if _, ok := b[key]; !ok {
			missing++
		}
	}
	for key := range b {
		if _, ok := a[key]; !ok {
			extra++
		}
	}
	if missing+extra > 0 {
		return fmt.Sprintf("%d of %d series missing, %d more", missing, len(a), extra)
	}
	for _, key := range slices.Sorted(maps.Keys(a)) {
		if d := pointsDifference(a[key], b[key]); d != "" {
			return key + ": " + d
		}
	}
	return ""
}

func pointsDifference(a, b []point) string {
	if len(a) != len(b) {
		return fmt.Sprintf("%d points, not %d", len(b), len(a))
	}
	for i := range a {
		if a[i].t != b[i].t {
			return fmt.Sprintf("point %d at %s, not %s", i, showTime(b[i].t), showTime(a[i].t))
		}
		if !workload.Near(a[i].v, b[i].v) {
			return fmt.Sprintf("%v at %s, not %v", b[i].v, showTime(b[i].t), a[i].v)
		}
	}
	return ""
}

// showTime shows a time as the API writes it.
func showTime(t float64) string { return strconv.FormatFloat(t, 'f', -1, 64) }

// dashboardResult is how one target answered the mix.
type dashboardResult struct {
	Target    string           `json:"target"`
	Queries   int              `json:"queries"`
	PerSecond float64          `json:"queries_per_second"`
	CPU       float64          `json:"cpu_ms"` // Of the server, a query; 0 without process id.
	Latency   workload.Latency `json:"latency"`
	Peak      int64            `json:"peak_rss_bytes"` // During the mix; 0 without process id.
	// Written is how long writes took meanwhile, if there were any.
	Written *workload.Latency `json:"written,omitempty"`
	Error   string            `json:"error,omitempty"`
}

// dashboardSteps is the number of steps of each query, as Grafana asks for a panel.
const dashboardSteps = 240

// dashboardRanges are the ranges that people look at.
var dashboardRanges = []time.Duration{time.Hour, 3 * time.Hour, 6 * time.Hour}

// dashboardMix returns the queries of a dashboard, for one host where they are about one.
func dashboardMix(host string) []string {
	of := `{instance=` + strconv.Quote(host) + `}`
	return []string{
		`sum by (mode) (rate(node_cpu_seconds_total[5m]))`,
		`100 * (1 - avg by (instance) (rate(node_cpu_seconds_total{mode="idle"}[5m])))`,
		`rate(node_network_receive_bytes_total` + of + `[5m]) * 8`,
		`node_memory_MemAvailable_bytes` + of + ` / node_memory_MemTotal_bytes` + of,
		`histogram_quantile(0.99, sum by (le) (rate(http_request_duration_seconds_bucket[5m])))`,
		`topk(5, sum by (instance) (rate(node_disk_written_bytes_total[5m])))`,
		`max by (zone) (max_over_time(node_load1[10m]))`,
		`sum by (zone) (node_memory_MemFree_bytes)`,
	}
}

// dashboards lets clients look at dashboards of each target in turn and prints a table to
// out. Errors are those of Query.
func dashboards(ctx context.Context, o QueryOptions, out io.Writer) error {
	results, err := askDashboards(ctx, &o, out)
	return errors.Join(err, workload.WriteJSON(o.JSON, results))
}

// askDashboards measures and prints.
func askDashboards(ctx context.Context, o *QueryOptions, out io.Writer) ([]dashboardResult, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Load = o.Load.Aligned(o.Load.Start)
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	var results []dashboardResult
	var errs []error
	for _, t := range o.Targets {
		fmt.Fprintf(out, "dashboards of %s\n", t.Name)
		r, err := lookAt(ctx, *o, t)
		if err != nil {
			r.Error = err.Error()
			errs = append(errs, fmt.Errorf("dashboard queries against %s: %w", t.Name, err))
		}
		results = append(results, r)
	}
	printDashboards(out, o.Dashboards, results)
	return results, errors.Join(append(errs, checkDashboards(ctx, *o))...)
}

// checkDashboards checks each dashboard query once for each range. Call it after the timed part, so that it warms no cache.
func checkDashboards(ctx context.Context, o QueryOptions) (err error) {
	v := viewers{QueryOptions: o, client: workload.NewClient(1, o.Deadline)}
	defer v.client.CloseIdleConnections()
	for _, query := range dashboardMix(workload.HostName(0)) {
		for _, span := range dashboardRanges {
			q := v.panel(query, span, o.Load.End())
			q.name = fmt.Sprintf("%s over %v", query, span)
			trials, mismatch := checkResults(ctx, v.client, o, q)
			err = errors.Join(err, mismatch, trialErrors(trials))
		}
	}
	return err
}

// lookAt runs all clients against one target.
func lookAt(ctx context.Context, o QueryOptions, t workload.Target) (r dashboardResult, err error) {
	r.Target = t.Name
	v := viewers{QueryOptions: o, target: t, client: workload.NewClient(o.Dashboards.Clients, o.Deadline)}
	defer v.client.CloseIdleConnections()
	if o.Dashboards.Writes > 0 {
		if v.arriving, err = newArriving(o.Load, o.Dashboards.Writes, o.Dashboards.Time); err != nil {
			return r, err
		}
	}
	var times []time.Duration
	var c workload.Cost
	v.until = time.Now().Add(o.Dashboards.Time)
	memory, err := workload.WatchMemory(t.PID, 100*time.Millisecond, func() error {
		return c.Measure(workload.CPUTime, t.PID, func() (err error) {
			times, r.Written, err = v.lookAndWrite(ctx)
			return err
		})
	})
	if r.Queries = len(times); r.Queries == 0 {
		return r, errors.Join(err, errors.New("no query succeeded"))
	}
	r.PerSecond, r.Latency = float64(r.Queries)/c.Wall.Seconds(), workload.Summarise(times)
	r.CPU, r.Peak = workload.Millis(c.CPU)/float64(r.Queries), memory.Resident
	return r, err
}

// lookAndWrite returns how long each query took and, if samples arrive, each write.
func (v *viewers) lookAndWrite(ctx context.Context) ([]time.Duration, *workload.Latency, error) {
	if v.arriving == nil {
		times, err := v.look(ctx)
		return times, nil, err
	}
	writing, stop := context.WithCancel(ctx)
	var written workload.Latency
	var failed error
	var writes sync.WaitGroup
	writes.Go(func() { written, failed = v.arriving.write(writing, v.target) })
	times, err := v.look(ctx)
	stop()
	writes.Wait()
	return times, &written, errors.Join(err, failed)
}

// viewers are the clients that look at dashboards of one target.
type viewers struct {
	QueryOptions
	target   workload.Target
	client   *http.Client
	until    time.Time // After it they ask no more.
	arriving *arriving // nil: there are no writes.
}

// look returns how long each query took. The first error ends a client.
func (v *viewers) look(ctx context.Context) ([]time.Duration, error) {
	return concurrently(v.Dashboards.Clients, func(n int) ([]time.Duration, error) { return v.lookAlone(ctx, n) })
}

// lookAlone is client n: it asks queries of the mix in an order of its own.
func (v *viewers) lookAlone(ctx context.Context, n int) (times []time.Duration, err error) {
	rng := rand.New(rand.NewPCG(v.Load.Seed, uint64(n)))
	hosts := max(1, v.Load.Series/len(workload.Exporter()))
	mix := dashboardMix(workload.HostName(rng.IntN(hosts)))
	for round := 0; time.Now().Before(v.until) && ctx.Err() == nil; round++ {
		for _, i := range rng.Perm(len(mix)) {
			if !time.Now().Before(v.until) {
				break
			}
			span := dashboardRanges[(n+i)%len(dashboardRanges)]
			tr := trial{client: v.client, target: v.target, question: v.panel(mix[i], span, v.end(span/dashboardSteps, round))}
			begin := time.Now()
			if err := tr.ask(ctx); err != nil {
				return times, fmt.Errorf("%s: %w", mix[i], err)
			}
			times = append(times, time.Since(begin))
		}
	}
	return times, nil
}

// end is where a range ends: with the load or, if dashboards refresh, a step later with
// each round, or at the newest samples if there are new ones.
func (v *viewers) end(step time.Duration, round int) time.Time {
	switch {
	case !v.Dashboards.Refresh:
		return v.Load.End()
	case v.arriving != nil:
		return v.arriving.newest().Truncate(step)
	}
	return v.Load.End().Add(time.Duration(round-dashboardSteps) * step)
}

// panel is a query over a range up to end.
func (v *viewers) panel(query string, span time.Duration, end time.Time) question {
	q := rangeQuery(query, end.Add(-span), end, span/dashboardSteps)
	if v.Dashboards.Refresh {
		return q
	}
	return q.uncached()
}

func printDashboards(out io.Writer, o DashboardOptions, results []dashboardResult) {
	how := "the same ranges again and again, caches of answers off"
	switch {
	case o.Refresh && o.Writes > 0:
		how = "each range up to the newest samples"
	case o.Refresh:
		how = "each range a step later than the one before"
	}
	fmt.Fprintf(out, "\ndashboards: %d clients for %v a target, eight queries of %d steps over 1, 3 or 6 hours; %s\n", o.Clients, o.Time, dashboardSteps, how)
	t := newTable(out, "target\tqueries/s\tCPU ms\tp50 ms\tp99 ms\tpeak RSS MB\t")
	for _, r := range results {
		fmt.Fprintf(t, "%s\t%.1f\t%s\t%.0f\t%.0f\t%s\t\n", r.Target, r.PerSecond, known("%.1f", r.CPU), r.Latency.P50, r.Latency.P99, known("%.0f", float64(r.Peak)/1e6))
	}
	t.Flush()
	for _, r := range results {
		if w := r.Written; w != nil {
			fmt.Fprintf(out, "%s: %d samples/s were written meanwhile, acknowledged after %.1f ms (p50), %.1f ms (p99), %.1f ms (longest)\n", r.Target, o.Writes, w.P50, w.P99, w.Max)
		}
		if r.Error != "" {
			fmt.Fprintf(out, "dashboards of %s: %s\n", r.Target, r.Error)
		}
	}
}
