package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/golang/snappy"
	"golang.org/x/sync/errgroup"

	"herringbone/adapter/terminal"
	"herringbone/bench/workload"
	"herringbone/internal/work"
	"herringbone/storage/series"
)

// cardinality starts each store in turn on a free loopback port, scrapes very many
// series into it, asks questions about all of them, kills and restarts it, and prints
// what that took side by side. Stores that are not on this machine are left out.
func cardinality(ctx context.Context, o cardinalityOptions, out io.Writer) error {
	if err := o.Validate(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	peers, err := o.peers(out)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "machine: %d CPUs; %d series × %d scrapes, one every %v, pace %v, churn %v; %d connections, %d samples a request\n",
		runtime.NumCPU(), o.Series, o.Scrapes, o.Step, o.Pace, o.Churn, o.Connections, o.Request)
	var results []cardinalityResult
	var errs []error
	for _, p := range peers {
		if p.Name == victoriaServer {
			p.Args = append(p.Args, victoriaLimits...)
		}
		r := cardinalityResult{Target: p.Name}
		if err := workload.WithServer(ctx, p, func(s *workload.Server) error { return o.measure(ctx, s, &r) }); err != nil {
			r.Error = err.Error()
			errs = append(errs, fmt.Errorf("measure %s: %w", p.Name, err))
		}
		for _, a := range r.Answers {
			if a.Error != "" && p.Name != victoriaServer && p.Name != "prometheus" {
				errs = append(errs, fmt.Errorf("%s, query %s: %s", p.Name, a.Question, a.Error))
			}
		}
		results = append(results, r)
	}
	printCardinality(out, results)
	return errors.Join(append(errs, workload.WriteJSON(o.JSON, results))...)
}

// measure runs everything against one store.
func (o cardinalityOptions) measure(ctx context.Context, s *workload.Server, r *cardinalityResult) error {
	defer s.Kill() // A graceful shutdown would flush data that is about to be deleted.
	r.Version = s.Version
	end := time.Now().Truncate(o.Step)
	begin := end.Add(-time.Duration(o.Scrapes) * o.Step)
	if err := o.scrape(ctx, s, begin, r); err != nil {
		return err
	}
	m, memoryErr := workload.ReadMemory(s.PID())
	flushes, flushesErr := s.Metric(ctx, "herringbone_storage_flushes_total")
	files, filesErr := s.Metric(ctx, "herringbone_catalog_files")
	if err := errors.Join(memoryErr, flushesErr, filesErr); err != nil {
		return err
	}
	r.Peak, r.Now, r.Flushes, r.Files = m.Peak, m.Resident, flushes, files
	if s.Peer.Name == victoriaServer { // Its newest samples are not searchable until they are flushed.
		if err := s.Flush(ctx); err != nil {
			return err
		}
	}
	queries := o.queries(begin, end)
	for _, q := range queries {
		r.Answers = append(r.Answers, q.run(ctx, s, o.Rounds))
	}
	if m, err := workload.ReadMemory(s.PID()); err == nil {
		r.Asked = m.Peak
	}
	if !o.Restart {
		return nil
	}
	took, err := s.Restart(ctx)
	if r.Ready = took.Seconds(); err == nil {
		queries[0].name = "count after restart"
		r.Answers = append(r.Answers, queries[0].run(ctx, s, 1))
	}
	return err
}

// scrape sends all scrapes: the first, which has only new series, apart from the others.
func (o cardinalityOptions) scrape(ctx context.Context, s *workload.Server, begin time.Time, r *cardinalityResult) (err error) {
	l := &scrapeLoad{options: o, begin: begin}
	defer terminal.Show(os.Stderr, "scrape into "+s.Peer.Name, l.progress)()
	if r.First, err = l.send(ctx, s, 0, 1); err == nil {
		r.Later, err = l.send(ctx, s, 1, o.Scrapes)
	}
	return err
}

// printCardinality prints two tables: what writing took, and what asking took.
func printCardinality(out io.Writer, results []cardinalityResult) {
	w := newTable(out, "target\tfirst scrape/s\tCPU µs\tlater/s\tCPU µs\tcores\tack p50 ms\tp99\tpeak MB\tRSS MB\tpeak after questions\tflushes\tfiles\trestart s\t")
	for _, r := range results {
		fmt.Fprintf(w, "%s\t%.0f\t%.2f\t%.0f\t%.2f\t%.3f\t%.1f\t%.1f\t%s\t%s\t%s\t%.0f\t%.0f\t%s\t\n", r.Target,
			r.First.PerSecond, r.First.CPU, r.Later.PerSecond, r.Later.CPU, r.Later.Core, r.Later.Ack.P50, r.Later.Ack.P99,
			megabytes(r.Peak), megabytes(r.Now), megabytes(r.Asked), r.Flushes, r.Files, known("%.1f", r.Ready))
	}
	_ = w.Flush() // Of a report.
	w = newTable(out, "question\ttarget\tfirst ms\twarm ms\tanswer\twarm CPU ms\t")
	for i, more := 0, true; more; i++ {
		more = false
		for _, r := range results {
			if i < len(r.Answers) {
				a := r.Answers[i]
				fmt.Fprintf(w, "%s\t%s\t%.0f\t%.0f\t%s\t%.0f\t", a.Question, r.Target, a.First, a.Warm, a.Answer, a.CPU)
				if more = true; a.Error != "" {
					fmt.Fprint(w, "  FAILED: ", a.Error)
				}
				fmt.Fprintln(w)
			}
		}
	}
	_ = w.Flush()
	for _, r := range results {
		if r.Error != "" {
			fmt.Fprintf(out, "%s: %s\n", r.Target, r.Error)
		}
	}
}

// cardinalityQuery is a query and the summary of its correct result.
type cardinalityQuery struct {
	name     string
	question question
	expected string
}

// queries returns the queries about all series. The first one counts them.
func (o cardinalityOptions) queries(begin, end time.Time) []cardinalityQuery {
	// As many metrics as have 100,000 series together.
	var metrics []string
	for i := range max(1, min(cardinalityMetrics, 100_000*cardinalityMetrics/o.Series)) {
		metrics = append(metrics, fmt.Sprintf("%03d", i))
	}
	const lookback = 5 * time.Minute
	var all, listed, sum, host int
	byMetric := map[int]int{} // Series that an instant query finds.
	unflushed := (&scrapeLoad{options: o}).unflushed()
	for i := range o.Series {
		metric, last := i%cardinalityMetrics, o.Scrapes-1
		if i < unflushed {
			last = 0
		}
		if metric < len(metrics) {
			listed += o.version(i, last) - o.version(i, 0) + 1
		}
		for scrape := last; scrape >= 0 && time.Duration(o.Scrapes-1-scrape)*o.Step < lookback; scrape-- {
			if scrape < last && o.version(i, scrape) == o.version(i, scrape+1) {
				continue // Not the latest sample of its series.
			}
			all++
			byMetric[metric]++
			if metric == 7 {
				sum += cardinalityValue(i, scrape)
			}
			if i/cardinalityMetrics == 3 {
				host++
			}
		}
	}
	at := end.Add(-o.Step)
	return []cardinalityQuery{
		{"count of all", instantQuery(`count({__name__=~".+"})`, at), summary(1, float64(all))},
		{"count by name", instantQuery(`count by (__name__) ({__name__=~".+"})`, at), summary(len(byMetric), float64(all))},
		{"values of id", listQuery("/api/v1/label/id/values", "", begin, end), summary((o.Series+4)/5, 0)},
		{"100,000 series", listQuery("/api/v1/series", `{__name__=~"app_metric_(`+strings.Join(metrics, "|")+`)_total"}`, begin, end), summary(listed, 0)},
		{"one metric's sum", instantQuery(`sum(app_metric_007_total)`, at), summary(min(1, byMetric[7]), float64(sum))},
		{"one host", instantQuery(`count({instance="host-00003.example.org:9100"})`, at), summary(min(1, host), float64(host))},
	}
}

// run sends the query once to check its result, and then in timed rounds.
func (q cardinalityQuery) run(ctx context.Context, s *workload.Server, rounds int) cardinalityAnswers {
	t := trial{client: workload.NewClient(1, 5*time.Minute), target: s.QueryTarget(), question: q.question}
	defer t.client.CloseIdleConnections()
	a := t.warm(ctx)
	got := summary(len(a), a.sum())
	runtime.GC() // Parsing leaves garbage, which must not be collected during the timed runs.
	for range rounds {
		t.round(ctx)
	}
	row := t.row()
	if row.Error == "" && got != q.expected {
		row.Error = fmt.Sprintf("got %s, expected %s", got, q.expected)
	}
	return cardinalityAnswers{Question: q.name, First: workload.Millis(t.warmed), Warm: row.Median, CPU: row.CPU, Answer: got, Error: row.Error}
}

// summary describes a result by its number of elements and the sum of its values.
func summary(elements int, sum float64) string {
	switch total := strconv.FormatFloat(sum, 'f', -1, 64); {
	case sum == 0:
		return fmt.Sprintf("%d elements", elements)
	case elements == 1:
		return total
	default:
		return fmt.Sprintf("%d elements, sum %s", elements, total)
	}
}

// scrapeLoad makes the requests of very many series, a scrape at a time.
type scrapeLoad struct {
	options cardinalityOptions
	begin   time.Time
	senders []*workload.Sender // By connection; of the server that is measured.
	sent    atomic.Int64       // Samples.
}

// send delivers scrapes from up to, not including, to. Each is encoded before the
// clock runs or, with a pace, while the one before is sent: then the requests of a
// scrape are spread over the pace, as servers do with their targets.
func (l *scrapeLoad) send(ctx context.Context, s *workload.Server, from, to int) (r cardinalityScrapes, err error) {
	client := workload.NewClient(l.options.Connections, 5*time.Minute)
	defer client.CloseIdleConnections()
	l.senders = nil
	for range l.options.Connections {
		l.senders = append(l.senders, workload.NewSender(client, s.WriteTarget().URL, workload.Shape{Protocol: workload.Protocol1, Retries: 20}))
	}
	var c workload.Cost
	var sending time.Duration
	if err := c.Measure(workload.CPUTime, s.PID(), func() (err error) {
		sending, err = l.sendScrapes(ctx, s, from, to)
		return err
	}); err != nil {
		return r, err
	}
	var latencies []time.Duration
	for _, s := range l.senders {
		r.Samples += s.Samples
		latencies = append(latencies, s.Latencies...)
	}
	r.PerSecond, r.CPU, r.Ack = float64(r.Samples)/sending.Seconds(), micros(c.CPU, r.Samples), workload.Summarise(latencies)
	r.Core = c.CPU.Seconds() / c.Wall.Seconds()
	return r, nil
}

// sendScrapes returns the time spent sending, without encoding and pauses.
func (l *scrapeLoad) sendScrapes(ctx context.Context, s *workload.Server, from, to int) (sending time.Duration, err error) {
	if from == 0 {
		if sending, err = l.sendFlushed(ctx, s); err != nil {
			return 0, err
		}
	}
	due := time.Now()
	next := l.encodeAhead(from, to)
	for scrape := from; scrape < to; scrape++ {
		bodies := next()
		if err := work.Sleep(ctx, time.Until(due)); err != nil {
			return 0, err
		}
		next = l.encodeAhead(scrape+1, to)
		begin := time.Now()
		if err := l.sendAll(ctx, bodies, due); err != nil {
			return 0, err
		}
		sending += time.Since(begin)
		due = due.Add(l.options.Pace)
	}
	return sending, nil
}

// progress is how many samples were sent, of how many in all scrapes.
func (l *scrapeLoad) progress() (done, total int64) {
	o := l.options
	return l.sent.Load(), int64(l.unflushed()) + int64(o.Series-l.unflushed())*int64(o.Scrapes)
}

// sendFlushed sends the half of the series that become files.
func (l *scrapeLoad) sendFlushed(ctx context.Context, s *workload.Server) (sending time.Duration, err error) {
	o := l.options
	for n := range o.Flushed {
		bodies := l.encode(0, l.unflushed()*n/o.Flushed, l.unflushed()*(n+1)/o.Flushed)
		begin := time.Now()
		if err := l.sendAll(ctx, bodies, begin); err != nil {
			return sending, err
		}
		sending += time.Since(begin)
		if err := s.Flush(ctx); err != nil {
			return sending, err
		}
	}
	return sending, nil
}

// unflushed is the number of the first series whose samples stay in memory.
func (l *scrapeLoad) unflushed() int {
	if l.options.Flushed == 0 {
		return 0
	}
	return l.options.Series / 2
}

// encodeAhead returns what waits for the requests of a scrape. With a pace they are
// being made already.
func (l *scrapeLoad) encodeAhead(scrape, to int) func() [][]workload.Request {
	encode := sync.OnceValue(func() [][]workload.Request { return l.encode(scrape, l.unflushed(), l.options.Series) })
	if l.options.Pace > 0 && scrape < to {
		go encode()
	}
	return encode
}

// sendAll sends the requests of one scrape, which begins at the time begin.
func (l *scrapeLoad) sendAll(ctx context.Context, bodies [][]workload.Request, begin time.Time) error {
	g, ctx := errgroup.WithContext(ctx)
	for i, list := range bodies {
		g.Go(func() error {
			for n, b := range list {
				due := begin.Add(l.options.Pace * time.Duration(n) / time.Duration(len(list)))
				if wait := time.Until(due); wait > 0 {
					if err := work.Sleep(ctx, wait); err != nil {
						return err
					}
				}
				if err := l.senders[i].Send(ctx, b); err != nil {
					return err
				}
				l.sent.Add(int64(b.Samples))
			}
			return nil
		})
	}
	return g.Wait()
}

// encode makes the requests of one scrape of the series from up to, not including, to,
// by connection. A series always comes over the same one.
func (l *scrapeLoad) encode(scrape, from, to int) [][]workload.Request {
	o := l.options
	bodies := make([][]workload.Request, o.Connections)
	var g errgroup.Group
	for c := range bodies {
		g.Go(func() error {
			var e workload.EncoderOne
			m, n := &workload.Member{}, 0
			cut := func() {
				if n > 0 {
					bodies[c] = append(bodies[c], workload.Request{Bytes: snappy.Encode(nil, e.Request()), Samples: n})
					n = 0
				}
			}
			at := l.begin.Add(time.Duration(scrape) * o.Step).UnixMilli()
			for i := from + c; i < to; i += o.Connections {
				m.Key = o.key(m.Key[:0], i, scrape)
				e.Add(m, at, float64(cardinalityValue(i, scrape)))
				if n++; n == o.Request {
					cut()
				}
			}
			cut()
			return nil
		})
	}
	_ = g.Wait() // Encoding cannot fail.
	return bodies
}

// cardinalityMetrics is how many metrics there are; each has as many series as the
// others.
const cardinalityMetrics = 200

// key writes the labels of series number i of a scrape: nine, of which one (id) has
// a fifth as many values as there are series. Churn replaces series one after the
// other: what is replaced has another value of the label version.
func (o cardinalityOptions) key(b []byte, i, scrape int) []byte {
	host := i / cardinalityMetrics
	for _, p := range [...][2]string{
		{"__name__", fmt.Sprintf("app_metric_%03d_total", i%cardinalityMetrics)},
		{"cluster", "prod-eu-west-1"},
		{"env", "production"},
		{"id", fmt.Sprintf("item-%07d", i/5)},
		{"instance", fmt.Sprintf("host-%05d.example.org:9100", host)},
		{"job", "application"},
		{"namespace", fmt.Sprintf("team-%02d", host%40)},
		{"pod", fmt.Sprintf("application-7d9f8c6b5-%05d", host)},
		{"version", fmt.Sprint(o.version(i, scrape))},
	} {
		b = series.AppendKeyLabel(b, p[0], p[1])
	}
	return b
}

func (o cardinalityOptions) version(i, scrape int) int {
	return int(float64(scrape)*o.Churn + 1 - float64(i)/float64(o.Series))
}

func cardinalityValue(i, scrape int) int { return scrape * (i%97 + 1) }

// cardinalityOptions say how many series are scraped how often, by whom.
type cardinalityOptions struct {
	Series  int
	Scrapes int
	// Step is the time between two scrapes in the samples' time.
	Step time.Duration
	// Pace is the time between two scrapes on the clock; 0: one after the other, as
	// fast as the store takes them.
	Pace time.Duration
	// Flushed is in how many flushes half of the series become files. They are scraped
	// once; the samples of the others stay in memory. 0: all do.
	Flushed int
	// Churn is the share of the series that each scrape replaces by new ones.
	Churn       float64
	Connections int
	Request     int // Samples a request.
	Rounds      int // Of each question, after the first time.
	// Restart kills the store and measures how long it takes until it is ready again.
	Restart bool
	serverOptions
	Timeout time.Duration
	JSON    string // File for the results; empty is none.
}

// defaultCardinalityOptions are a million series, scraped five times.
func defaultCardinalityOptions() cardinalityOptions {
	return cardinalityOptions{
		Series: 1_000_000, Scrapes: 5, Step: 15 * time.Second, Connections: 4, Request: 2000, Rounds: 3, Restart: true, Timeout: 2 * time.Hour,
	}
}

// Validate checks the bounds. Errors wrap series.ErrInvalid.
func (o cardinalityOptions) Validate() error {
	switch {
	case o.Series < 1 || o.Series > workload.MaxSeries:
		return series.Errorf(series.ErrInvalid, "--series is %d, but must be between 1 and %d", o.Series, workload.MaxSeries)
	case o.Scrapes < 2 || o.Scrapes > 100_000:
		return series.Errorf(series.ErrInvalid, "--scrapes is %d, but must be between 2 and 100000", o.Scrapes)
	case o.Step < time.Second || o.Pace < 0 || o.Pace > time.Hour:
		return series.Errorf(series.ErrInvalid, "--step (%v) must be at least 1s, and --pace (%v) between 0s and 1h", o.Step, o.Pace)
	case o.Flushed < 0 || o.Flushed > 1000:
		return series.Errorf(series.ErrInvalid, "--flushed is %d, but must be between 0 and 1000", o.Flushed)
	case o.Churn < 0 || o.Churn > 1:
		return series.Errorf(series.ErrInvalid, "--churn is %v, but must be between 0 and 1", o.Churn)
	case o.Connections < 1 || o.Connections > 256 || o.Request < 1 || o.Request > 100_000:
		return series.Errorf(series.ErrInvalid, "--connections (%d) must be between 1 and 256, and --samples-per-request (%d) between 1 and 100000", o.Connections, o.Request)
	case o.Rounds < 1 || o.Timeout <= 0:
		return series.Errorf(series.ErrInvalid, "--rounds (%d) and --timeout (%v) must be positive", o.Rounds, o.Timeout)
	}
	return nil
}

// cardinalityResult has the figures of one store.
type cardinalityResult struct {
	Target  string               `json:"target"`
	Version string               `json:"version"`
	First   cardinalityScrapes   `json:"first_scrape"`
	Later   cardinalityScrapes   `json:"later_scrapes"`
	Peak    int64                `json:"peak_bytes"`     // VmHWM after the last scrape.
	Now     int64                `json:"resident_bytes"` // VmRSS then.
	Asked   int64                `json:"peak_bytes_after_questions"`
	Flushes float64              `json:"flushes"` // Of our own; 0 of others.
	Files   float64              `json:"files"`
	Ready   float64              `json:"restart_seconds"` // From the start after a kill to ready.
	Answers []cardinalityAnswers `json:"questions"`
	Error   string               `json:"error,omitempty"`
}

// cardinalityScrapes are the figures of some scrapes.
type cardinalityScrapes struct {
	Samples   int64            `json:"samples"`
	PerSecond float64          `json:"samples_per_second"` // While they were sent.
	CPU       float64          `json:"cpu_us_per_sample"`  // Of the store; between scrapes too.
	Core      float64          `json:"cores"`              // How many cores were busy with it, on average.
	Ack       workload.Latency `json:"ack"`
}

// cardinalityAnswers are the times of one question.
type cardinalityAnswers struct {
	Question string  `json:"question"`
	First    float64 `json:"first_ms"`
	Warm     float64 `json:"warm_ms"` // Median.
	CPU      float64 `json:"cpu_ms"`  // Mean of the warm runs.
	Answer   string  `json:"answer"`
	Error    string  `json:"error,omitempty"`
}
