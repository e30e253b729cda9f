package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"golang.org/x/sync/errgroup"

	"herringbone/adapter/bench/workload"
	"herringbone/adapter/terminal"
	"herringbone/storage/series"
)

// cardinality starts each store in turn on a free loopback port, scrapes very many
// series into it, asks questions about all of them, kills and restarts it, and prints
// what that took side by side. Stores that are not on this machine are left out.
func cardinality(ctx context.Context, o cardinalityOptions, out io.Writer) (err error) {
	if err := o.Validate(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	if o.Adapter, err = workload.Adapter(o.Adapter); err != nil {
		return err
	}
	fmt.Fprintf(out, "machine: %d CPUs; %d series × %d scrapes, one every %v, pace %v, churn %v; %d connections, %d samples a request\n",
		runtime.NumCPU(), o.Series, o.Scrapes, o.Step, o.Pace, o.Churn, o.Connections, o.Request)
	var results []cardinalityResult
	var errs []error
	for _, p := range workload.All(o.Prometheus, o.VictoriaMetrics, o.Adapter) {
		r, err := o.measure(ctx, p)
		if leftOut(out, p, o.Adapter, err) {
			continue
		}
		if err != nil {
			r.Error = err.Error()
			errs = append(errs, fmt.Errorf("measure %s: %w", p.Name, err))
		}
		results = append(results, r)
	}
	printCardinality(out, results)
	return errors.Join(append(errs, workload.WriteJSON(o.JSON, results))...)
}

// measure runs everything against one store, in a directory of its own.
func (o cardinalityOptions) measure(ctx context.Context, p workload.Peer) (r cardinalityResult, err error) {
	r.Target = p.Name
	root, err := os.MkdirTemp("", "herringbone-bench-")
	if err != nil {
		return r, fmt.Errorf("create directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	p.Args = manySeries(p)
	s, err := p.Start(ctx, root)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, s.Stop()) }()
	r.Version = s.Version
	begin := time.Now().Truncate(o.Step).Add(-time.Duration(o.Scrapes) * o.Step)
	if err := o.scrape(ctx, s, begin, &r); err != nil {
		return r, err
	}
	if err := r.measureProcess(ctx, s); err != nil {
		return r, err
	}
	r.Answers = askWide(ctx, s, o, begin.Add(time.Duration(o.Scrapes)*o.Step))
	if m, err := workload.ReadMemory(s.PID()); err == nil {
		r.Asked = m.Peak
	}
	if !o.Restart {
		return r, nil
	}
	again, took, err := s.Restart(ctx, root)
	if again != nil {
		s = again
	}
	r.Ready = took.Seconds()
	return r, err
}

// scrape sends all scrapes: the first, which has only new series, apart from the others.
func (o cardinalityOptions) scrape(ctx context.Context, s *workload.Server, begin time.Time, r *cardinalityResult) (err error) {
	l := newScrapeLoad(o, begin)
	defer terminal.Show(os.Stderr, "scrape into "+s.Peer.Name, l.progress)()
	if r.First, err = l.send(ctx, s, 0, 1); err == nil {
		r.Later, err = l.send(ctx, s, 1, o.Scrapes)
	}
	return err
}

// manySeries raises the limits that a store has on series by default.
func manySeries(p workload.Peer) func(dir, address string) ([]string, error) {
	if p.Name != "victoria-metrics" {
		return p.Args
	}
	return func(dir, address string) ([]string, error) {
		args, err := p.Args(dir, address)
		return append(args, "-search.maxUniqueTimeseries=20000000", "-search.maxSeries=20000000", "-search.maxTagValues=20000000"), err
	}
}

func (r *cardinalityResult) measureProcess(ctx context.Context, s *workload.Server) error {
	m, err := workload.ReadMemory(s.PID())
	if err != nil {
		return err
	}
	r.Peak, r.Now = m.Peak, m.Resident
	if s.Peer.Name == "herringbone" {
		r.Flushes, err = readGauge(ctx, s.Base, "herringbone_storage_flushes_total")
		var filesErr error
		r.Files, filesErr = readGauge(ctx, s.Base, "herringbone_catalog_files")
		err = errors.Join(err, filesErr)
	}
	return err
}

// printCardinality prints two tables: what writing took, and what asking took.
func printCardinality(out io.Writer, results []cardinalityResult) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "target\tfirst scrape/s\tCPU µs\tlater/s\tCPU µs\tcores\tack p50 ms\tp99\tpeak MB\tRSS MB\tpeak after questions\tflushes\tfiles\trestart s\t")
	for _, r := range results {
		fmt.Fprintf(w, "%s\t%.0f\t%.2f\t%.0f\t%.2f\t%.3f\t%.1f\t%.1f\t%s\t%s\t%s\t%.0f\t%.0f\t%s\t\n", r.Target,
			r.First.PerSecond, r.First.CPU, r.Later.PerSecond, r.Later.CPU, r.Later.Core, r.Later.Ack.P50, r.Later.Ack.P99,
			megabytes(r.Peak), megabytes(r.Now), megabytes(r.Asked), r.Flushes, r.Files, known("%.1f", r.Ready))
	}
	_ = w.Flush() // Of a report.
	w = tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "question\ttarget\tfirst ms\twarm ms\tanswer\t")
	if len(results) > 0 {
		for i := range results[0].Answers {
			for _, r := range results {
				if i < len(r.Answers) {
					a := r.Answers[i]
					fmt.Fprintf(w, "%s\t%s\t%.0f\t%.0f\t%s\t\n", a.Question, r.Target, a.First, a.Warm, a.Answer+a.Error)
				}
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

// wideQuestion is one about all series.
type wideQuestion struct {
	name, path string
	values     url.Values
}

func wideQuestions(o cardinalityOptions, end time.Time) []wideQuestion {
	at := fmt.Sprint(end.Add(-o.Step).Unix())
	span := url.Values{"start": {fmt.Sprint(end.Add(-time.Duration(o.Scrapes) * o.Step).Unix())}, "end": {fmt.Sprint(end.Unix())}}
	matching := func(selector string) url.Values {
		v := url.Values{"match[]": {selector}}
		for k, list := range span {
			v[k] = list
		}
		return v
	}
	// As many metrics as have 100,000 series together.
	metrics := max(1, min(cardinalityMetrics, 100_000*cardinalityMetrics/o.Series))
	some := fmt.Sprintf(`{__name__=~"app_metric_(%s)_total"}`, numbersBelow(metrics))
	return []wideQuestion{
		{"count of all", "/api/v1/query", url.Values{"query": {`count({__name__=~".+"})`}, "time": {at}}},
		{"count by name", "/api/v1/query", url.Values{"query": {`count by (__name__) ({__name__=~".+"})`}, "time": {at}}},
		{"values of id", "/api/v1/label/id/values", span},
		{"100,000 series", "/api/v1/series", matching(some)},
		{"one metric's sum", "/api/v1/query", url.Values{"query": {`sum(app_metric_007_total)`}, "time": {at}}},
		{"one host", "/api/v1/query", url.Values{"query": {`count({instance="host-00003.example.org:9100"})`}, "time": {at}}},
	}
}

func numbersBelow(n int) (alternatives string) {
	for i := range n {
		if i > 0 {
			alternatives += "|"
		}
		alternatives += fmt.Sprintf("%03d", i)
	}
	return alternatives
}

// askWide asks each question once and then in rounds.
func askWide(ctx context.Context, s *workload.Server, o cardinalityOptions, end time.Time) (all []cardinalityAnswers) {
	client := workload.NewClient(1, 5*time.Minute)
	defer client.CloseIdleConnections()
	for _, q := range wideQuestions(o, end) {
		a := cardinalityAnswers{Question: q.name}
		var warm []time.Duration
		for round := range o.Rounds + 1 {
			answer, took, err := q.ask(ctx, client, s.Base)
			if err != nil {
				a.Error = err.Error()
				break
			}
			if a.Answer = answer; round == 0 {
				a.First = workload.Millis(took)
			} else {
				warm = append(warm, took)
			}
		}
		slices.Sort(warm)
		if len(warm) > 0 {
			a.Warm = workload.Millis(workload.Quantile(warm, 0.5))
		}
		all = append(all, a)
	}
	return all
}

// ask returns the answer in short, and how long it took to its last byte: what the
// client makes of it is not the server's time.
func (q wideQuestion) ask(ctx context.Context, c *http.Client, base string) (answer string, took time.Duration, err error) {
	begin := time.Now()
	text, err := q.read(ctx, c, base)
	took = time.Since(begin)
	if err != nil {
		return "", took, err
	}
	answer, err = summary(text)
	return answer, took, err
}

func (q wideQuestion) read(ctx context.Context, c *http.Client, base string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+q.path+"?"+q.values.Encode(), nil)
	if err != nil {
		return nil, fmt.Errorf("query: %w", err)
	}
	resp, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("server returned %s: %s", resp.Status, workload.Excerpt(resp.Body))
	}
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, fmt.Errorf("read response: %w", err)
	}
	return text, nil
}

// summary says how many elements an answer has, and which value if it is one.
func summary(text []byte) (string, error) {
	a, err := parseAnswer(text)
	if err != nil {
		return "", err
	}
	if len(a) == 1 {
		for _, points := range a {
			if len(points) == 1 {
				return fmt.Sprint(points[0].v), nil
			}
		}
	}
	return fmt.Sprintf("%d elements", len(a)), nil
}

// readGauge reads one metric without labels.
func readGauge(ctx context.Context, base, name string) (float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/metrics", nil)
	if err != nil {
		return 0, fmt.Errorf("read metrics: %w", err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(resp.Body)
	if err != nil {
		return 0, fmt.Errorf("read metrics: %w", err)
	}
	f := families[name]
	if f == nil || len(f.Metric) == 0 {
		return 0, fmt.Errorf("read metrics: %s not found", name)
	}
	sum := 0.0
	for _, m := range f.Metric {
		sum += m.GetGauge().GetValue() + m.GetCounter().GetValue()
	}
	return sum, nil
}

// scrapeLoad makes the requests of very many series, a scrape at a time.
type scrapeLoad struct {
	options cardinalityOptions
	begin   time.Time
	senders []*workload.Sender // By connection; of the server that is measured.
	sent    atomic.Int64       // Samples.
}

func newScrapeLoad(o cardinalityOptions, begin time.Time) *scrapeLoad {
	return &scrapeLoad{options: o, begin: begin}
}

// send delivers scrapes from up to, not including, to. Each is encoded before the
// clock runs or, with a pace, while the one before is sent: then the requests of a
// scrape are spread over the pace, as servers do with their targets.
func (l *scrapeLoad) send(ctx context.Context, s *workload.Server, from, to int) (r cardinalityScrapes, err error) {
	client := workload.NewClient(l.options.Connections, 5*time.Minute)
	defer client.CloseIdleConnections()
	l.senders = nil
	for range l.options.Connections {
		l.senders = append(l.senders, workload.NewSender(client, s.Base+s.Peer.Write, workload.Shape{Protocol: workload.Protocol1, Retries: 20}))
	}
	cpu0, err := workload.CPUTime(s.PID())
	if err != nil {
		return r, err
	}
	start := time.Now()
	var sending time.Duration
	if from == 0 {
		if sending, err = l.sendFlushed(ctx, client, s); err != nil {
			return r, err
		}
	}
	due := time.Now()
	next := l.encodeAhead(from, to)
	for scrape := from; scrape < to; scrape++ {
		bodies := next()
		if err := workload.Pause(ctx, time.Until(due)); err != nil {
			return r, err
		}
		next = l.encodeAhead(scrape+1, to)
		begin := time.Now()
		if err := l.sendAll(ctx, bodies, due); err != nil {
			return r, err
		}
		sending += time.Since(begin)
		due = due.Add(l.options.Pace)
	}
	cpu1, err := workload.CPUTime(s.PID())
	if err != nil {
		return r, err
	}
	var latencies []time.Duration
	for _, s := range l.senders {
		r.Samples += s.Samples
		latencies = append(latencies, s.Latencies...)
	}
	r.PerSecond, r.CPU, r.Ack = float64(r.Samples)/sending.Seconds(), micros(cpu1-cpu0, r.Samples), workload.Summarise(latencies)
	r.Core = (cpu1 - cpu0).Seconds() / time.Since(start).Seconds()
	return r, nil
}

// progress is how many samples were sent, of how many in all scrapes.
func (l *scrapeLoad) progress() (done, total int64) {
	o := l.options
	return l.sent.Load(), int64(l.unflushed()) + int64(o.Series-l.unflushed())*int64(o.Scrapes)
}

// sendFlushed sends the half of the series that become files.
func (l *scrapeLoad) sendFlushed(ctx context.Context, c *http.Client, s *workload.Server) (sending time.Duration, err error) {
	o := l.options
	for n := range o.Flushed {
		bodies := l.encode(0, l.unflushed()*n/o.Flushed, l.unflushed()*(n+1)/o.Flushed)
		begin := time.Now()
		if err := l.sendAll(ctx, bodies, begin); err != nil {
			return sending, err
		}
		sending += time.Since(begin)
		if err := flush(ctx, c, s); err != nil {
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

// flush makes a store write its memory to files, if it can be told to.
func flush(ctx context.Context, c *http.Client, s *workload.Server) error {
	if s.Peer.After == "" {
		return nil
	}
	return workload.Post(ctx, c, s.Base+s.Peer.After)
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
					if err := workload.Pause(ctx, wait); err != nil {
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
				e.Add(m, at, float64(scrape*(i%97+1)))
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
	version := int(float64(scrape)*o.Churn + 1 - float64(i)/float64(o.Series))
	for _, p := range [...][2]string{
		{"__name__", fmt.Sprintf("app_metric_%03d_total", i%cardinalityMetrics)},
		{"cluster", "prod-eu-west-1"},
		{"env", "production"},
		{"id", fmt.Sprintf("item-%07d", i/5)},
		{"instance", fmt.Sprintf("host-%05d.example.org:9100", host)},
		{"job", "application"},
		{"namespace", fmt.Sprintf("team-%02d", host%40)},
		{"pod", fmt.Sprintf("application-7d9f8c6b5-%05d", host)},
		{"version", fmt.Sprint(version)},
	} {
		b = series.AppendKeyLabel(b, p[0], p[1])
	}
	return b
}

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
	// Binaries, as for Compare.
	Prometheus, VictoriaMetrics, Adapter string
	Timeout                              time.Duration
	JSON                                 string // File for the results; empty is none.
}

// defaultCardinalityOptions are a million series, scraped five times.
func defaultCardinalityOptions() cardinalityOptions {
	return cardinalityOptions{
		Series: 1_000_000, Scrapes: 5, Step: 15 * time.Second, Connections: 4, Request: 2000, Rounds: 3, Restart: true,
		Prometheus: "prometheus", VictoriaMetrics: "victoria-metrics", Timeout: 2 * time.Hour,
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
	Answer   string  `json:"answer"`
	Error    string  `json:"error,omitempty"`
}
