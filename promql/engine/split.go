package engine

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"math"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/internal/human"
	"herringbone/promql/columnar"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// This file splits expensive range queries by time across nodes. It relies on the rules of the results cache: the steps
// must be independent (cacheable.go), and the result of each part must be steady (results.go).
//
// Every query starts as a local evaluation, which extrapolates its cost from the first series that it reads. A cheap query
// simply runs to its end. An expensive one is abandoned early and divided into consecutive ranges of steps. This node
// evaluates the last range, and peers evaluate the others (splitpart.go). If the parts cannot be shown to give the
// outcome of a single evaluation, the split is undone and the whole range is evaluated locally.

// Peers are the other nodes that evaluate parts of queries. They must see the same data as this node.
type Peers interface {
	// Names returns the peers in a stable order, without blocking. The caller must not modify the slice.
	Names() []string
	// Send passes a request to Engine.EvaluatePart on a peer, and returns the response once the part has started. The error
	// wraps series.ErrOverload if the peer is busy. Cancelling ctx cancels the part and any read of the response.
	Send(ctx context.Context, name string, request []byte) (io.ReadCloser, error)
}

// Splitter holds the settings and state for splitting the queries of one engine. It is safe for concurrent use.
type Splitter struct {
	peers      Peers
	build      string
	minSamples int64
	minLength  time.Duration // Of a part. Shorter parts would mostly decode the same pages.
	maxLag     time.Duration // How long a peer may lag behind, in addition to twice the time of the local part.

	avoided [1024]atomic.Pointer[avoidance] // Indexed by hash. A collision only ends an avoidance early.
	seed    maphash.Seed
}

// NewSplitter returns a Splitter for queries that are expected to read at least minSamples samples, which must be positive.
// build identifies this program: only nodes with the same build evaluate each other's parts.
func NewSplitter(peers Peers, build string, minSamples int64) *Splitter {
	return &Splitter{peers: peers, build: build, minSamples: minSamples, minLength: 24 * time.Hour, maxLag: 3 * time.Second, seed: maphash.MakeSeed()}
}

const (
	maxParts = 8
	// A query is abandoned for a split only while the remaining work is this many times the work that would be lost.
	minGain = 4

	avoidPeerFor  = 30 * time.Second // After it was unreachable, incompatible or too slow.
	avoidQueryFor = 10 * time.Minute // After its split was undone.
)

// avoidance marks a peer or a query that is not worth trying for a while.
type avoidance struct {
	hash  uint64
	until time.Time
}

func (s *Splitter) avoid(key string, d time.Duration) {
	hash := maphash.String(s.seed, key)
	s.avoided[hash%uint64(len(s.avoided))].Store(&avoidance{hash, time.Now().Add(d)})
}

func (s *Splitter) avoids(key string) bool {
	hash := maphash.String(s.seed, key)
	a := s.avoided[hash%uint64(len(s.avoided))].Load()
	return a != nil && a.hash == hash && time.Now().Before(a.until)
}

// Reasons for not splitting a query, as explain shows them.
var (
	errSplitDisabled  = errors.New("splitting requires a cluster and query.split_min_samples above 0")
	errWithoutSplit   = errors.New("the request sets partial_response")
	errShortRange     = errors.New("the time range is too short")
	errNoPeers        = errors.New("no other node is available")
	errRecentlyUndone = errors.New("a recent split of this query was undone")
	errCheap          = errors.New("the query reads too few samples or series")
)

// expensiveError abandons a local evaluation that is expected to read so many more samples.
type expensiveError struct{ samples int64 }

func (e *expensiveError) Error() string { return fmt.Sprintf("about %d samples remain", e.samples) }

// undoError says why a range has to be evaluated as a whole after all.
type undoError struct{ why string }

func (e *undoError) Error() string { return "the split was undone because " + e.why }

var errOverLimit = &undoError{"the parts together exceed a limit"}

// runColumns evaluates a statement on this node, and sorts a matrix by labels.
func runColumns(ctx context.Context, c columnar.Query) (columnar.Answer, error) {
	answer, err := columnar.Run(ctx, c)
	if matrix, ok := answer.Value.(prom.Matrix); ok {
		sort.Sort(matrix)
	}
	return answer, err
}

// runOrSplit is runColumns, with the help of peers if the statement is expensive.
func (q *query) runOrSplit(ctx context.Context, c columnar.Query) (columnar.Answer, error) {
	peers, err := q.peersFor(ctx, c.Statement)
	if err != nil {
		q.explain.notSplit(err)
		return runColumns(ctx, c)
	}
	s, memory, admitted := q.engine.Splitter, budget.ReservationOf(ctx), limits.QueryOf(ctx)
	held, forget := memory.Held(), admitted.Checkpoint()
	restart := func() { memory.Settle(held); forget() }

	var read atomic.Int64
	probe := c
	probe.Progress = func(samples int, remaining int64) error {
		if lost := read.Add(int64(samples)); remaining >= max(s.minSamples, minGain*lost) && admitted.Fits(0, remaining) {
			return &expensiveError{remaining}
		}
		return nil
	}
	answer, err := runColumns(ctx, probe)
	var expensive *expensiveError
	if !errors.As(err, &expensive) {
		q.explain.notSplit(errCheap)
		return answer, err
	}
	restart()

	q.engine.Metrics.split.Inc()
	answer, err = q.split(ctx, c, peers[:min(int64(len(peers)), 2*expensive.samples/s.minSamples-1)])
	if _, ok := errors.AsType[*undoError](err); !ok {
		return answer, err
	}
	restart()
	q.engine.Metrics.undone.Inc()
	q.explain.notSplit(err)
	s.avoid(q.splitKey(ctx), avoidQueryFor)
	return runColumns(ctx, c)
}

// splitKey identifies the repetitions of a query. It differs from the name of any peer.
func (q *query) splitKey(ctx context.Context) string {
	about := q.description(ctx)
	return fmt.Sprintf("%s%s\x00%d\x00%s", about.Tenants, limits.FilterOf(ctx), about.Step, about.Text)
}

// peersFor returns at least one peer that could take a part of stmt, or the reason that stmt must stay on this node.
func (q *query) peersFor(ctx context.Context, stmt *parser.EvalStmt) ([]string, error) {
	s, length := q.engine.Splitter, stmt.End.Sub(stmt.Start)
	switch {
	case s == nil:
		return nil, errSplitDisabled
	case q.parsed == nil || length < 2*s.minLength:
		return nil, errShortRange
	case q.options.NoSplit:
		return nil, errWithoutSplit
	}
	if err := q.engine.Divisible(q.parsed); err != nil {
		return nil, err
	}
	shortest := max(s.minLength, stmt.Interval)
	for _, w := range windowsOf(q.parsed, stmt.LookbackDelta) { // Adjacent parts both read the window between them.
		shortest = max(shortest, 2*time.Duration(w.back-w.front)*time.Millisecond)
	}
	parts := int(min(length/shortest, maxParts))
	if parts < 2 {
		return nil, errShortRange
	}
	peers := slices.DeleteFunc(slices.Clone(s.peers.Names()), s.avoids)
	if len(peers) == 0 {
		return nil, errNoPeers
	}
	key := q.splitKey(ctx)
	if s.avoids(key) {
		return nil, errRecentlyUndone
	}
	// Different queries use different peers, and a repeated query finds its files in the same peers' caches.
	first := maphash.String(s.seed, key) % uint64(len(peers))
	return slices.Concat(peers[first:], peers[:first])[:min(len(peers), parts-1)], nil
}

// divide returns n consecutive statements with the steps of stmt, which has at least n steps. Each ends just before the
// next begins, so together they read, and count, the samples between their steps as the whole would.
func divide(stmt *parser.EvalStmt, n int) []*parser.EvalStmt {
	start, step := stmt.Start.UnixMilli(), stmt.Interval.Milliseconds()
	steps := stepRange{start, stmt.End.UnixMilli()}.steps(step)
	list := make([]*parser.EvalStmt, n)
	for i := range list {
		own := *stmt
		own.Start = time.UnixMilli(start + steps*int64(i)/int64(n)*step).UTC()
		if list[i] = &own; i > 0 {
			list[i-1].End = own.Start.Add(-time.Millisecond)
		}
	}
	return list
}

// split evaluates one part on each peer and one locally, and joins them. It may return an *undoError.
func (q *query) split(ctx context.Context, c columnar.Query, peers []string) (columnar.Answer, error) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	statements := divide(c.Statement, len(peers)+1)
	calls := make([]*partCall, len(peers))
	for i, peer := range peers {
		var err error
		if calls[i], err = q.sendPart(ctx, &running, peer, statements[i]); err != nil {
			return columnar.Answer{}, err
		}
	}
	total := newPartTotals(ctx, c.Options.MaxSamples)
	matrices, explained := make([]prom.Matrix, len(statements)), make([]ExplainPart, len(statements))
	summaries := make([]*partSummary, len(statements))
	local := func(i int) (err error) {
		c.Statement = statements[i]
		if matrices[i], summaries[i], err = evaluatePart(ctx, c); err != nil {
			return err
		}
		return total.add(summaries[i])
	}

	last := len(peers)
	if err := local(last); err != nil {
		return columnar.Answer{}, err
	}
	maxLag := q.engine.Splitter.maxLag
	deadline := time.Now().Add(maxLag + 2*summaries[last].Took)
	for i, call := range calls {
		explained[i].Node = peers[i]
		var failure, err error
		if summaries[i], failure = call.wait(deadline); failure == nil {
			total.admitted.AddCPU(summaries[i].CPU)
			queries.Of(ctx).Read(int(summaries[i].Samples))
			before := total
			if err = total.add(summaries[i]); err != nil {
				return columnar.Answer{}, err
			}
			if matrices[i], failure = call.receive(ctx, maxLag); failure != nil {
				total = before
			}
		}
		switch {
		case failure == nil:
			q.engine.Metrics.parts.WithLabelValues(partRemote).Inc()
		case ctx.Err() != nil:
			return columnar.Answer{}, ctx.Err()
		default:
			call.cancel()
			if errors.Is(failure, errPeerTooSlow) {
				q.engine.Splitter.avoid(peers[i], avoidPeerFor)
			}
			q.engine.Metrics.parts.WithLabelValues(partFailed).Inc()
			explained[i].Node, explained[i].Failure = "", fmt.Sprintf("node %s: %v", peers[i], failure)
			if err := local(i); err != nil {
				return columnar.Answer{}, err
			}
		}
	}
	if err := errors.Join(total.admitted.AddSeries(int(total.maxSeries)), total.admitted.AddSamples(int(total.samples))); err != nil {
		return columnar.Answer{}, err
	}
	if err := total.memory.Grow(ctx, total.resultBytes); err != nil {
		return columnar.Answer{}, fmt.Errorf("assemble result: %w", err)
	}
	q.explain.split(explained, statements, summaries)
	joined := join(matrices)
	total.memory.Settle(total.held + sizeOf(joined))
	return columnar.Answer{Value: joined, Infos: joinInfos(summaries), Totals: columnar.Totals{Peak: total.peak}}, nil
}

func joinInfos(parts []*partSummary) columnar.Infos {
	var all columnar.Infos
	for _, p := range parts {
		all.Append(p.Infos, math.MinInt64, math.MaxInt64)
	}
	return all
}

// partTotals adds up what the parts of a query used. The sums are upper bounds for a single evaluation, because each part
// counts the series and samples that it shares with others. So a query whose sums exceed a limit is not rejected, but
// evaluated as a whole, which decides.
type partTotals struct {
	admitted   *limits.Query
	memory     *budget.Reservation
	held, left int64 // Of memory, before the first part.
	maxSamples int

	series, maxSeries, samples int64
	peak                       int
	peerBytes, resultBytes     int64
}

func newPartTotals(ctx context.Context, maxSamples int) partTotals {
	memory := budget.ReservationOf(ctx)
	return partTotals{admitted: limits.QueryOf(ctx), memory: memory, held: memory.Held(), left: memory.Left(), maxSamples: maxSamples}
}

// add returns an *undoError if the part cannot be joined with the others.
func (t *partTotals) add(p *partSummary) error {
	if p.Undo != "" {
		return &undoError{p.Undo}
	}
	t.series, t.maxSeries, t.samples = t.series+p.Series, max(t.maxSeries, p.Series), t.samples+p.Samples
	t.peak, t.peerBytes, t.resultBytes = t.peak+p.Peak, t.peerBytes+p.PeerBytes, t.resultBytes+p.ResultBytes
	needs := max(t.memory.Peak()-t.held+t.peerBytes, 2*t.resultBytes) // Joining copies the results.
	if !t.admitted.Fits(t.series, t.samples) || t.peak > t.maxSamples || t.memory != nil && needs > t.left {
		return errOverLimit
	}
	return nil
}

// ExplainPart is one part of a split query.
type ExplainPart struct {
	Node    string  `json:"node,omitempty"` // Empty for the node that received the query.
	Start   string  `json:"start"`
	End     string  `json:"end"`
	Seconds float64 `json:"seconds"`
	Samples int64   `json:"samples"`           // Read from storage.
	Failure string  `json:"failure,omitempty"` // Why a peer did not evaluate the part.
}

// notSplit records why a range was evaluated as a whole.
func (x *Explanation) notSplit(why error) {
	if x == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.whole = why
}

// split records the parts of a range, and what peers read for them.
func (x *Explanation) split(parts []ExplainPart, statements []*parser.EvalStmt, summaries []*partSummary) {
	if x == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.remote == nil {
		x.remote = map[*series.Trace]series.Figures{}
	}
	for i, p := range parts {
		p.Start, p.End = planTime(statements[i].Start.UnixMilli()), planTime(statements[i].End.UnixMilli())
		p.Seconds, p.Samples = summaries[i].Took.Seconds(), summaries[i].Samples
		x.parts = append(x.parts, p)
		for n, figures := range summaries[i].Reads {
			figures.Add(x.remote[x.selectors[n]])
			x.remote[x.selectors[n]] = figures
		}
	}
}

// explainParts fills in the parts, or the reason that there are none. Explanation.mu is held.
func (x *Explanation) explainParts(t *ExplainTotals) {
	t.Parts = 1
	switch {
	case x.step == 0:
		t.Whole = "instant queries are not split"
	case x.evaluator != byColumns:
		t.Whole = "the query was evaluated by the Prometheus engine"
	case len(x.parts) > 0:
		t.Parts, t.Split = len(x.parts), x.parts
	case x.whole != nil:
		t.Whole = x.whole.Error()
	default:
		t.Whole = "all steps came from the cache"
	}
}

// String returns the part as a line of the text format.
func (p ExplainPart) String() string {
	where := "on node " + p.Node
	if p.Node == "" {
		where = "on this node"
	}
	return fmt.Sprintf("%s to %s %s%s: %.6f s, %s read", p.Start, p.End, where, because(p.Failure), p.Seconds, human.Count(p.Samples, "sample"))
}
