package engine

import (
	"bufio"
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/internal/work"
	"herringbone/promql/columnar"
	"herringbone/promql/queryable"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// This file has both ends of the call that evaluates a part of a split query on a peer. The request is a partRequest. The
// response is a partSummary, followed by one partSeries for each series. All are encoded with gob. The format needs no
// version, because a node only accepts requests from its own build.

type partRequest struct {
	Fingerprint    string
	Tenants        series.TenantSet
	Filter         restrict.Filter
	Expr           string
	Start, End     int64
	Step, Lookback time.Duration
	Explain        bool
}

// partSummary describes the evaluation of a part, on a peer or locally.
type partSummary struct {
	Err  string // Why the peer failed.
	Undo string // Why the result cannot be joined with others.

	Series, Samples int64 // Read from storage.
	Peak            int   // See columnar.Totals.
	ResultSeries    int
	ResultBytes     int64
	Took            time.Duration
	Infos           columnar.Infos

	// Only peers set the rest: a local part is measured as part of its query.
	PeerBytes int64 // Peak memory.
	CPU       time.Duration
	Reads     []series.Figures // By selector, if the query is explained.
}

type partSeries struct {
	Labels   []string // Names and values.
	DropName bool
	Deltas   []int64  // Between timestamps, starting from 0.
	Bits     []uint64 // Of the values.
}

// fingerprint is equal on nodes that compute the same bits from the same samples. The lookback is part of each request.
func (e *Engine) fingerprint() string {
	o := e.options
	o.MaxSamples, o.LookbackDelta = 0, 0
	return fmt.Sprintf("%s %s %s %+v", e.Splitter.build, runtime.Version(), runtime.GOARCH, o)
}

// evaluatePart evaluates a part on this node. Only its result stays reserved, and its series and samples are counted in the
// summary instead of the query's limits.
func evaluatePart(ctx context.Context, c columnar.Query) (prom.Matrix, *partSummary, error) {
	memory := budget.ReservationOf(ctx)
	began, held, forget := time.Now(), memory.Held(), limits.QueryOf(ctx).Checkpoint()
	var found, samples atomic.Int64
	c.Progress = func(n int, _ int64) error {
		found.Add(1)
		samples.Add(int64(n))
		return nil
	}
	answer, err := runColumns(ctx, c)
	summary := &partSummary{Series: found.Load(), Samples: samples.Load(), Peak: answer.Peak, Took: time.Since(began)}
	result := newCacheResult(answer)
	switch {
	case errors.As(err, new(*columnar.FallbackError)):
		summary.Undo = err.Error()
	case err != nil:
		return nil, summary, err
	case !result.steady():
		summary.Undo, result.Matrix = oneLine(result.checkSteady()), nil
	case slices.ContainsFunc(result.Matrix, func(s prom.Series) bool { return len(s.Histograms) > 0 }):
		summary.Undo, result.Matrix = "the result has native histograms", nil // A partSeries has only floats.
	default:
		summary.Infos = result.Infos
		summary.ResultSeries, summary.ResultBytes = len(result.Matrix), sizeOf(result.Matrix)
	}
	forget()
	memory.Settle(held + summary.ResultBytes)
	return result.Matrix, summary, nil
}

// EvaluatePart evaluates a request that a peer has passed to Peers.Send. It never waits for a query slot. Once it has
// accepted the part, it calls start with the part's context, writes the response to w, and calls stop.
//
// An error means that start was not called. It wraps series.ErrOverload if this node is busy.
func (e *Engine) EvaluatePart(ctx context.Context, admitter limits.Admitter, source *queryable.Queryable, request []byte, start func(context.Context) (w io.Writer, stop func())) error {
	if e.Splitter == nil || !e.Columnar {
		return series.Errorf(series.ErrInvalid, "query.split_min_samples is 0 or query.columnar is disabled")
	}
	var r partRequest
	if err := gob.NewDecoder(bytes.NewReader(request)).Decode(&r); err != nil || r.Fingerprint != e.fingerprint() {
		return series.Errorf(series.ErrInvalid, "the nodes differ in version, architecture or query.features")
	}
	ctx, cancel := context.WithTimeout(series.WithLack(ctx), e.timeout)
	defer cancel()
	ctx, admitted, err := admitter.Admit(ctx, limits.Request{Tenants: r.Tenants, Filter: r.Filter, Kind: queries.PromQL, Bytes: int64(len(request)), Part: true})
	if err != nil {
		return err
	}
	defer admitted.End(nil)

	if err := budget.Reserve(ctx, e.ParsedBytes(r.Expr)); err != nil {
		return err
	}
	var x *Explanation
	if r.Explain {
		x = &Explanation{}
	}
	prepared, err := e.prometheus.NewRangeQuery(ctx, source, prom.NewPrometheusQueryOpts(false, r.Lookback, nil), r.Expr, time.UnixMilli(r.Start).UTC(), time.UnixMilli(r.End).UTC(), r.Step)
	if err != nil {
		return series.Errorf(series.ErrInvalid, "%w", err)
	}
	defer prepared.Close()
	stmt := prepared.Statement().(*parser.EvalStmt)
	narrowed := e.rewrite(stmt)
	x.describe(stmt, narrowed)
	// The coordinator has decided on raw samples for the whole range, so there is no plan to make.
	c := columnar.Query{Source: x.watch(source).(*queryable.Queryable).ColumnSource(), Statement: stmt, Options: e.options}
	c.Options.LookbackDelta = r.Lookback

	tenant := r.Tenants[0]
	running, ok := e.gate.tryEnterLarge(tenant)
	if !ok {
		return errBusy
	}
	leave := (&slot{gate: e.gate, tenant: tenant, held: true, large: true}).end
	defer leave()
	if running > work.Cores() { // Without an idle core, a part only adds work.
		return errBusy
	}
	c.Cores = min(idleCores(running), admitted.Cores())

	w, stop := start(ctx)
	defer stop()
	e.Metrics.partsServed.Inc()
	var matrix prom.Matrix
	var summary *partSummary
	admitted.Work(func() { matrix, summary, err = evaluatePart(ctx, c) })
	leave()
	if err != nil {
		summary.Err = limits.WrapTimeout(ctx, err).Error()
	} else if len(series.PartialOf(ctx).Lack()) > 0 {
		summary.Undo = "a part may be incomplete"
	}
	summary.PeerBytes, summary.CPU = admitted.Memory().Peak(), admitted.CPU()
	if x != nil {
		for _, trace := range x.selectors {
			summary.Reads = append(summary.Reads, trace.Figures())
		}
	}
	_ = writePart(w, summary, matrix) // The coordinator notices an incomplete response, or has gone away.
	return nil
}

var errBusy = series.Errorf(status.ErrSaturated, "the node is busy with other queries")

func writePart(w io.Writer, summary *partSummary, matrix prom.Matrix) error {
	buffered := bufio.NewWriterSize(w, 64<<10)
	out := gob.NewEncoder(buffered)
	if err := out.Encode(summary); err != nil {
		return err
	}
	var wire partSeries
	for _, s := range matrix {
		wire = partSeries{Labels: wire.Labels[:0], DropName: s.DropName, Deltas: wire.Deltas[:0], Bits: wire.Bits[:0]}
		s.Metric.Range(func(l labels.Label) { wire.Labels = append(wire.Labels, l.Name, l.Value) })
		previous := int64(0)
		for _, p := range s.Floats {
			wire.Deltas, wire.Bits = append(wire.Deltas, p.T-previous), append(wire.Bits, math.Float64bits(p.F))
			previous = p.T
		}
		if err := out.Encode(&wire); err != nil {
			return err
		}
	}
	return buffered.Flush()
}

// partCall is a part that was sent to a peer.
type partCall struct {
	cancel func()
	done   chan struct{} // Closed once the summary has arrived or the call has failed. The other fields are valid from then on.

	err     error
	summary partSummary
	body    io.ReadCloser
	in      *gob.Decoder
}

var errPeerTooSlow = errors.New("no response in time")

// sendPart starts a call. Its goroutine ends when ctx does.
func (q *query) sendPart(ctx context.Context, running *sync.WaitGroup, peer string, stmt *parser.EvalStmt) (*partCall, error) {
	tenants, err := q.source.Tenants(ctx)
	if err != nil {
		return nil, err
	}
	var request bytes.Buffer
	if err := gob.NewEncoder(&request).Encode(partRequest{
		Fingerprint: q.engine.fingerprint(), Tenants: tenants, Filter: limits.FilterOf(ctx), Expr: q.Query.String(), Explain: q.explain != nil,
		Start: stmt.Start.UnixMilli(), End: stmt.End.UnixMilli(), Step: stmt.Interval, Lookback: stmt.LookbackDelta,
	}); err != nil {
		return nil, fmt.Errorf("encode a query part: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	s, call := q.engine.Splitter, &partCall{cancel: cancel, done: make(chan struct{})}
	running.Go(func() {
		if call.body, call.err = s.peers.Send(ctx, peer, request.Bytes()); call.err == nil {
			defer call.body.Close()
			call.in = gob.NewDecoder(call.body)
			call.err = call.in.Decode(&call.summary)
		} else if ctx.Err() == nil && !errors.Is(call.err, series.ErrOverload) {
			s.avoid(peer, avoidPeerFor)
		}
		close(call.done)
		<-ctx.Done()
	})
	return call, nil
}

// wait returns the summary, unless the peer fails or misses the deadline.
func (c *partCall) wait(deadline time.Time) (*partSummary, error) {
	select {
	case <-c.done: // A summary that has arrived is good even after the deadline.
	default:
		select {
		case <-c.done:
		case <-time.After(time.Until(deadline)):
			return nil, errPeerTooSlow
		}
	}
	switch {
	case c.err != nil:
		return nil, c.err
	case c.summary.Err != "":
		return nil, errors.New(c.summary.Err)
	}
	return &c.summary, nil
}

// receive reserves memory for the result and reads it. It gives up if a series takes longer than maxLag to arrive.
func (c *partCall) receive(ctx context.Context, maxLag time.Duration) (prom.Matrix, error) {
	if err := budget.Reserve(ctx, c.summary.ResultBytes); err != nil {
		return nil, err
	}
	stalled := time.AfterFunc(maxLag, c.cancel)
	defer stalled.Stop()
	matrix := make(prom.Matrix, c.summary.ResultSeries)
	var wire partSeries
	for i := range matrix {
		wire = partSeries{Labels: wire.Labels[:0], Deltas: wire.Deltas[:0], Bits: wire.Bits[:0]} // gob omits empty fields.
		if err := c.in.Decode(&wire); err != nil {
			budget.ReservationOf(ctx).Shrink(c.summary.ResultBytes)
			return nil, fmt.Errorf("read the result: %w", err)
		}
		stalled.Reset(maxLag)
		points, t := make([]prom.FPoint, len(wire.Bits)), int64(0)
		for k, bits := range wire.Bits {
			t += wire.Deltas[k]
			points[k] = prom.FPoint{T: t, F: math.Float64frombits(bits)}
		}
		matrix[i] = prom.Series{Metric: labels.FromStrings(wire.Labels...), Floats: points, DropName: wire.DropName}
	}
	_, _ = io.Copy(io.Discard, c.body) // Lets the connection be reused.
	return matrix, nil
}
