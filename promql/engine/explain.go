package engine

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/storage"

	"herringbone/internal/human"
	"herringbone/promql/queryable"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// Explained is the answer of /api/v1/explain.
type Explained struct {
	Plan   *PlanNode     `json:"plan"`
	Text   string        `json:"text"`
	Totals ExplainTotals `json:"totals"`
}

// ExplainTotals are of the whole query; the storage figures are the sums over
// its selectors.
type ExplainTotals struct {
	PlanReads
	Filter        string        `json:"filter,omitempty"`            // See Explanation.Filter.
	Rewritten     string        `json:"rewritten,omitempty"`         // The expression, if matchers were copied across joins.
	Seconds       float64       `json:"seconds"`                     // Of the evaluation.
	QueuedSeconds float64       `json:"queued_seconds"`              // Before it, waiting for a slot.
	Samples       int64         `json:"engine_samples"`              // That were evaluated.
	PeakSamples   int64         `json:"engine_peak"`                 // That were held at once.
	Series        int           `json:"result_series"`               // Of the answer, which is not sent.
	Points        int           `json:"result_points"`               // Likewise.
	Evaluator     string        `json:"evaluator"`                   // columnar or prometheus.
	Because       string        `json:"evaluator_because,omitempty"` // Why not columnar.
	Results       string        `json:"results,omitempty"`           // Of a range query: what was kept of earlier answers.
	KeptSteps     int64         `json:"kept_steps"`                  // Likewise.
	Refresh       *Refresh      `json:"refresh,omitempty"`           // Of a range query.
	Parts         int           `json:"parts"`                       // 1 unless the query was split across nodes.
	Whole         string        `json:"whole"`                       // Why it was not split.
	Split         []ExplainPart `json:"split,omitempty"`
	Warnings      []string      `json:"warnings,omitempty"`
	Infos         []string      `json:"infos,omitempty"`
}

// Answer puts together what was gathered; verbose names every file.
func (x *Explanation) Answer(verbose bool) *Explained {
	x.mu.Lock()
	defer x.mu.Unlock()
	e := &Explained{Totals: ExplainTotals{
		PlanReads: *newPlanReads(x.sum(), x.Filter.Restricts()), Filter: x.Filter.String(),
		Seconds: x.took.Seconds(), QueuedSeconds: x.waited.Seconds(),
		Samples: x.samples, PeakSamples: x.peak, Series: x.resultSeries, Points: x.resultPoints,
		Evaluator: x.evaluator, Because: x.because,
		KeptSteps: x.results.Kept, Warnings: x.warnings, Infos: x.infos,
	}}
	if x.narrowed {
		e.Totals.Rewritten = x.expr.String()
	}
	x.explainParts(&e.Totals)
	if x.step > 0 {
		e.Totals.Results = x.keptText()
		e.Totals.Refresh = x.refresh()
	}
	p := planner{rest: x.selectors, choices: x.choices, remote: x.remote, verbose: verbose, restricted: x.Filter.Restricts()}
	e.Plan = p.node(x.expr)
	if len(x.others.Selections()) > 0 {
		other := &PlanNode{Type: "selector", Expr: "series read by functions"}
		p.reads(other, x.others)
		e.Plan.Children = append(e.Plan.Children, other)
	}
	var b strings.Builder
	e.Plan.writeText(&b, 0)
	x.writeTotals(&b, &e.Totals)
	e.Text = b.String()
	return e
}

func (x *Explanation) sum() series.Figures {
	sum := x.others.Figures()
	for _, t := range x.selectors {
		sum.Add(t.Figures())
		sum.Add(x.remote[t])
	}
	return sum
}

func (x *Explanation) writeTotals(b *strings.Builder, t *ExplainTotals) {
	if x.step == 0 {
		fmt.Fprintf(b, "instant query at %s\n", planTime(x.start.UnixMilli()))
	} else {
		steps := x.end.Sub(x.start)/x.step + 1
		fmt.Fprintf(b, "range query from %s to %s, %s of %s\n", planTime(x.start.UnixMilli()), planTime(x.end.UnixMilli()), human.Count(steps, "step"), x.step)
	}
	if t.Rewritten != "" {
		fmt.Fprintf(b, "rewritten: %s\n", t.Rewritten)
	}
	fmt.Fprintf(b, "evaluator: %s%s\n", x.evaluator, because(x.because))
	if t.Filter != "" {
		fmt.Fprintf(b, "restricted to %s: file and page statistics are hidden and shown as 0\n", t.Filter)
	}
	if t.Results != "" {
		fmt.Fprintf(b, "results: %s\n", t.Results)
	}
	if x.step > 0 && t.Whole != "" {
		fmt.Fprintf(b, "not split: %s\n", t.Whole)
	}
	for i, p := range t.Split {
		fmt.Fprintf(b, "part %d: %s\n", i+1, p)
	}
	fmt.Fprintf(b, "total: %.6f s (plus %.6f s queued), %s opened, %s read (%s), %s from cache, %s decoded, %d returned\n",
		t.Seconds, t.QueuedSeconds, human.Count(t.FilesOpened, "file"), human.Count(t.PagesRead, "page"), human.Bytes(t.BytesRead), human.Count(t.PagesCached, "page"), human.Count(t.SamplesDecoded, "sample"), t.SamplesReturned)
	fmt.Fprintf(b, "result: %d series, %s; %s evaluated, peak %d in memory\n", t.Series, human.Count(t.Points, "point"), human.Count(t.Samples, "sample"), t.PeakSamples)
	for _, text := range append(append([]string(nil), t.Warnings...), t.Infos...) {
		fmt.Fprintf(b, "note: %s\n", text)
	}
}

// Explanation gathers what the engine does with one query. It travels in the
// context of the request; the methods of nil do nothing.
type Explanation struct {
	// Filter is that of the query. If it restricts, the result omits files and pages, which also hold other series.
	Filter restrict.Filter

	mu        sync.Mutex // Guards what follows.
	expr      parser.Expr
	narrowed  bool // See narrowJoins.
	start     time.Time
	end       time.Time
	step      time.Duration       // 0: an instant query.
	selectors []*series.Trace     // In the order of parser.Inspect.
	others    *series.Trace       // Selects of functions such as info.
	choices   []*queryable.Choice // One a selector; nil: there are no aggregates.

	evaluator string
	because   string // Why it is not columnar.

	unkept  []string    // Why the cache is not used.
	results cacheReport // Where its steps came from.

	uncacheable error // See explainRefresh.

	parts  []ExplainPart
	whole  error                            // Why the last range was not split.
	remote map[*series.Trace]series.Figures // What peers read for each selector.

	waited  time.Duration
	took    time.Duration
	samples int64 // That were evaluated.
	peak    int64 // That were held at once.

	resultSeries, resultPoints int
	warnings, infos            []string
}

// watch returns a Queryable whose Selects are gathered. Only ours can be.
func (x *Explanation) watch(q storage.Queryable) storage.Queryable {
	own, ok := q.(*queryable.Queryable)
	if x == nil || !ok {
		return q
	}
	return own.Traced(x.trace)
}

// describe takes the query as the engine evaluates it.
func (x *Explanation) describe(s parser.Statement, narrowed bool) {
	stmt, ok := s.(*parser.EvalStmt)
	if x == nil || !ok {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.expr, x.start, x.end, x.step = stmt.Expr, stmt.Start, stmt.End, stmt.Interval
	x.narrowed = narrowed
	x.selectors, x.others = nil, &series.Trace{}
	parser.Inspect(stmt.Expr, func(n parser.Node, _ []parser.Node) error {
		if _, ok := n.(*parser.VectorSelector); ok {
			x.selectors = append(x.selectors, &series.Trace{})
		}
		return nil
	})
}

// trace returns where the n-th Select of a querier is gathered: the engine asks
// for its selectors in the order of parser.Inspect.
func (x *Explanation) trace(n int) *series.Trace {
	x.mu.Lock()
	defer x.mu.Unlock()
	if n < len(x.selectors) {
		return x.selectors[n]
	}
	return x.others
}

// choose says what the selectors are answered from.
func (x *Explanation) choose(p *plan) {
	if x == nil || p == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.choices = p.Choices()
}

// evaluated says who evaluated the query: columns, or Prometheus' engine because of left.
func (x *Explanation) evaluated(by string, left error) {
	if x == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.evaluator, x.because = by, ""
	if left != nil {
		x.because = left.Error()
	}
}

// held says how many samples columns held at once.
func (x *Explanation) held(peak int) {
	if x == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.samples, x.peak = x.sum().SamplesReturned, int64(peak)
}

// finish records the size of the result and drops the result, which is not sent.
func (x *Explanation) finish(q prom.Query, res *prom.Result, waited, took time.Duration) *prom.Result {
	if x == nil || res.Err != nil {
		return res
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.waited, x.took = waited, took
	if s := q.Stats().Samples; x.evaluator == byPrometheus && s != nil {
		x.samples, x.peak = s.TotalSamples, int64(s.PeakSamples)
	}
	switch v := res.Value.(type) {
	case prom.Matrix:
		x.resultSeries, x.resultPoints = len(v), v.TotalSamples()
	case prom.Vector:
		x.resultSeries, x.resultPoints = len(v), len(v)
	default:
		x.resultPoints = 1
	}
	const maxAnnotations = 10 // As web/api/v1.
	x.warnings, x.infos = res.Warnings.AsStrings(q.String(), maxAnnotations, maxAnnotations)
	return &prom.Result{Value: prom.Matrix{}}
}

// PlanNode is one node of an expression, as JSON.
type PlanNode struct {
	Type     string      `json:"type"`
	Expr     string      `json:"expr"`
	Matchers []string    `json:"matchers,omitempty"`
	MinTime  string      `json:"min_time,omitempty"` // Of the samples that were asked for.
	MaxTime  string      `json:"max_time,omitempty"`
	From     string      `json:"from,omitempty"`         // Samples, or which aggregates.
	Finer    string      `json:"from_because,omitempty"` // Why not coarser ones.
	Storage  *PlanReads  `json:"storage,omitempty"`
	Files    []planFile  `json:"files,omitempty"`
	Children []*PlanNode `json:"children,omitempty"`
}

// PlanReads are series.Figures.
type PlanReads struct {
	Selects         int64 `json:"selects"`
	FilesKnown      int64 `json:"files_known"`
	PrunedByTime    int64 `json:"files_pruned_by_time"`
	PrunedByTags    int64 `json:"files_pruned_by_partition"`
	PrunedByNames   int64 `json:"files_pruned_by_name"`
	FilesOpened     int64 `json:"files_opened"`
	FilesEmpty      int64 `json:"files_without_series"`
	SeriesInMemory  int64 `json:"series_in_memory"`
	SeriesInFiles   int64 `json:"series_in_files"`
	PagesRead       int64 `json:"pages_read"`
	BytesRead       int64 `json:"bytes_read"`
	PagesCached     int64 `json:"pages_cached"`
	BytesFetched    int64 `json:"bytes_fetched"` // From an object store.
	SamplesDecoded  int64 `json:"samples_decoded"`
	SamplesReturned int64 `json:"samples_returned"`
	SeriesByIndex   int64 `json:"series_by_index"` // Whose samples were not read.
}

type planFile struct {
	Name    string `json:"name"`
	Level   int    `json:"level"`
	Rows    int64  `json:"rows"`
	MinTime string `json:"min_time"`
	MaxTime string `json:"max_time"`
	Series  int64  `json:"series"` // That match.
}

func newPlanReads(f series.Figures, restricted bool) *PlanReads {
	if restricted {
		return &PlanReads{Selects: f.Selects, SeriesInMemory: f.SeriesInMemory, SeriesInFiles: f.SeriesInFiles, SamplesReturned: f.SamplesReturned}
	}
	r := PlanReads(f)
	return &r
}

// planner makes the tree of an explanation.
type planner struct {
	rest       []*series.Trace     // Of selectors that were not met yet.
	choices    []*queryable.Choice // Likewise, or nil.
	remote     map[*series.Trace]series.Figures
	verbose    bool
	restricted bool
}

// node walks in the order of parser.Inspect.
func (p *planner) node(n parser.Node) *PlanNode {
	out := &PlanNode{Type: nodeType(n), Expr: n.String()}
	switch n := n.(type) {
	case *parser.VectorSelector:
		p.selector(out, n)
		return out
	case *parser.MatrixSelector:
		p.selector(out, n.VectorSelector.(*parser.VectorSelector))
		return out
	}
	for child := range parser.ChildrenIter(n) {
		out.Children = append(out.Children, p.node(child))
	}
	return out
}

func (p *planner) selector(out *PlanNode, n *parser.VectorSelector) {
	for _, m := range n.LabelMatchers {
		out.Matchers = append(out.Matchers, m.String())
	}
	trace := p.rest[0]
	p.rest = p.rest[1:]
	if len(p.choices) > 0 {
		out.From, out.Finer = p.choices[0].From(), p.choices[0].Why
		p.choices = p.choices[1:]
	}
	p.reads(out, trace)
}

// reads puts what a selector's Selects found and read.
func (p *planner) reads(out *PlanNode, trace *series.Trace) {
	selections := trace.Selections()
	if len(selections) == 0 {
		return
	}
	figures := trace.Figures()
	figures.Add(p.remote[trace])
	out.Storage = newPlanReads(figures, p.restricted)
	minT, maxT := selections[0].Query().MinT, selections[0].Query().MaxT
	seen := map[string]bool{}
	for _, s := range selections {
		minT, maxT = min(minT, s.Query().MinT), max(maxT, s.Query().MaxT)
		for _, f := range s.Files() {
			if p.verbose && !p.restricted && !seen[f.Name] {
				seen[f.Name] = true
				out.Files = append(out.Files, planFile{f.Name, f.Level, f.Rows, planTime(f.MinT), planTime(f.MaxT), f.Series})
			}
		}
	}
	out.MinTime, out.MaxTime = planTime(minT), planTime(maxT)
}

func because(why string) string {
	if why == "" {
		return ""
	}
	return " (" + why + ")"
}

func planTime(ms int64) string {
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

func nodeType(n parser.Node) string {
	switch n.(type) {
	case *parser.AggregateExpr:
		return "aggregate"
	case *parser.BinaryExpr:
		return "binary"
	case *parser.Call:
		return "call"
	case *parser.MatrixSelector:
		return "range_selector"
	case *parser.VectorSelector:
		return "selector"
	case *parser.SubqueryExpr:
		return "subquery"
	case *parser.ParenExpr:
		return "parentheses"
	case *parser.UnaryExpr:
		return "unary"
	case *parser.NumberLiteral:
		return "number"
	case *parser.StringLiteral:
		return "string"
	case *parser.StepInvariantExpr:
		return "once" // Evaluated at one step, the same for all.
	default:
		return strings.ToLower(strings.TrimPrefix(fmt.Sprintf("%T", n), "*parser."))
	}
}

// writeText writes n for people, indented by depth.
func (n *PlanNode) writeText(b *strings.Builder, depth int) {
	indent := strings.Repeat("  ", depth)
	fmt.Fprintf(b, "%s%s: %s\n", indent, n.Type, n.Expr)
	indent += "  "
	if len(n.Matchers) > 0 {
		fmt.Fprintf(b, "%smatchers: %s\n", indent, strings.Join(n.Matchers, ", "))
		if n.Storage == nil {
			fmt.Fprintf(b, "%snot read\n", indent)
		}
	}
	if n.From != "" {
		fmt.Fprintf(b, "%sfrom: %s%s\n", indent, n.From, because(n.Finer))
	}
	if s := n.Storage; s != nil {
		fmt.Fprintf(b, "%stime: %s to %s\n", indent, n.MinTime, n.MaxTime)
		fmt.Fprintf(b, "%sfiles: %d total, pruned %d by time, %d by partition, %d by name; %d opened, %d of them without a matching series\n",
			indent, s.FilesKnown, s.PrunedByTime, s.PrunedByTags, s.PrunedByNames, s.FilesOpened, s.FilesEmpty)
		fmt.Fprintf(b, "%sseries: %d in memory, %d in files\n", indent, s.SeriesInMemory, s.SeriesInFiles)
		fmt.Fprintf(b, "%sread: %s (%s), %s decoded, %s from cache; %s returned\n",
			indent, human.Count(s.PagesRead, "page"), human.Bytes(s.BytesRead), human.Count(s.SamplesDecoded, "sample"), human.Count(s.PagesCached, "page"), human.Count(s.SamplesReturned, "sample"))
		if s.SeriesByIndex > 0 {
			fmt.Fprintf(b, "%sindex: %d series resolved without reading samples\n", indent, s.SeriesByIndex)
		}
		if s.BytesFetched > 0 {
			fmt.Fprintf(b, "%sfetched: %s from the object store\n", indent, human.Bytes(s.BytesFetched))
		}
	}
	for _, f := range n.Files {
		fmt.Fprintf(b, "%sfile %s: level %d, %s, %s to %s, %d matching series\n", indent, f.Name, f.Level, human.Count(f.Rows, "row"), f.MinTime, f.MaxTime, f.Series)
	}
	for _, c := range n.Children {
		c.writeText(b, depth+1)
	}
}

// keeps adds a reason for not using the cache, unless err is nil.
func (x *Explanation) keeps(err error) {
	if x == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if err != nil && !slices.Contains(x.unkept, oneLine(err)) {
		x.unkept = append(x.unkept, oneLine(err))
	}
}

// kept says how many steps came from where.
func (x *Explanation) kept(r cacheReport) {
	if x == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.results = r
}

// keptText says in one line what became of the steps. Explanation.mu is held.
func (x *Explanation) keptText() string {
	reasons := slices.Clone(x.unkept)
	if x.evaluator == byPrometheus {
		reasons = append(reasons, "evaluated by the Prometheus engine")
	}
	if len(reasons) > 0 {
		return "not cached: " + strings.Join(reasons, "; ")
	}
	text := fmt.Sprintf("%s from cache, %d evaluated", human.Count(x.results.Kept, "step"), x.results.Evaluated)
	if x.results.NotStored != nil {
		text += "; not cached: " + oneLine(x.results.NotStored)
	}
	return text
}

// oneLine lists the reasons that errors.Join has combined.
func oneLine(reasons error) string { return strings.ReplaceAll(reasons.Error(), "\n", "; ") }
