package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/rules/spec"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// VisitInBackfillOrder calls visit once for each recording rule, after the rules that it reads, unless they form a cycle.
// A cycle within a group keeps the order of the group.
func VisitInBackfillOrder(groups []*spec.Group, visit func(g *spec.Group, index int)) {
	v, seen := NewGraph(groups, nil), map[*spec.RuleDefinition]bool{}
	var walk func(*spec.Group, int)
	walk = func(g *spec.Group, i int) {
		d := &g.ParsedRules[i]
		if d.Record == "" || seen[d] {
			return
		}
		seen[d] = true
		inputs := findInputs(d, v.writersIn(g.Tenant))
		slices.SortFunc(inputs, func(a, b input) int { // An interrupted run only continues if the order is the same.
			return cmp.Or(cmp.Compare(a.group.ID, b.group.ID), cmp.Compare(a.index, b.index))
		})
		self := func(in input) bool { return in.group == g && in.index == i }
		for _, in := range inputs {
			if in.group != g || in.index < i || !v.mayRead(in, self) {
				walk(in.group, in.index)
			}
		}
		visit(g, i)
	}
	for _, g := range groups {
		for i := range g.ParsedRules {
			walk(g, i)
		}
	}
}

// BackfillPart is the part of a backfill that one request computes.
type BackfillPart struct {
	Group *spec.Group
	Rule  int // The index of a recording rule.
	First time.Time
	Steps int
	Step  time.Duration
	End   time.Time // Of the whole backfill.
}

// BackfillResult is what a BackfillPart has stored.
type BackfillResult struct {
	Steps, Samples int
	Warnings       []string
}

// QueryError is the failure of a backfill's query that is not worth retrying.
type QueryError struct{ error }

// HiddenError means that downsampled data would hide the output of a backfill.
type HiddenError struct{ error }

// Backfill evaluates a recording rule at past times, and stores its results. With an error, it returns what it has stored before.
func Backfill(ctx context.Context, env *Env, host Host, p BackfillPart) (BackfillResult, error) {
	b := &backfill{env: env, host: host, group: p.Group, rule: newRule(&p.Group.ParsedRules[p.Rule]), out: newOutput(), end: p.End}
	err := b.run(aggregate.WithBackfill(ctx, p.Step), p.First, p.Steps, p.Step)
	return BackfillResult{Steps: b.stored, Samples: b.total, Warnings: b.rule.warnings}, err
}

// backfill computes consecutive evaluations of one recording rule.
type backfill struct {
	env   *Env
	host  Host
	group *spec.Group
	rule  *rule
	out   *output
	total int
	end   time.Time // Of the whole backfill.

	evaluated, stored int // Steps.
}

// run also evaluates the step before first, to find the series that end at first.
func (b *backfill) run(ctx context.Context, first time.Time, steps int, step time.Duration) error {
	before := first.Add(-step)
	record := func(i int, v promql.Vector) error {
		at := before.Add(time.Duration(i) * step)
		samples, err := b.rule.eval(ctx, &evaluation{Settings: b.host.Settings(), slot: at, limit: b.group.Limit, query: constant(v)})
		switch {
		case err != nil && i > 0:
			return series.Errorf(series.ErrInvalid, "evaluation at %s: %w", at.UTC().Format(time.RFC3339), err)
		case i == 0:
			b.rule.written = seriesOf(samples)
			return nil
		}
		b.out.add(b.rule, samples, at.UnixMilli())
		b.rule.written, b.evaluated = b.out.results[len(b.out.results)-1].series, i
		if i == steps || len(b.out.batch.Entries) >= maxBatchSeries {
			return b.write(ctx)
		}
		return nil
	}
	if !b.needsInstantQueries() {
		return b.queryRange(ctx, before, steps, step, record)
	}
	for i := range steps + 1 {
		if b.out.blocks(b.rule.RuleDefinition) {
			if err := b.write(ctx); err != nil {
				return err
			}
		}
		v, err := instantQuery(b.env.Engine(), b.host, b.group, b.rule)(b.group.AsSource(ctx), b.rule.Text, before.Add(time.Duration(i)*step))
		if err != nil {
			return queryError(err)
		}
		if err := record(i, v); err != nil {
			return err
		}
	}
	return nil
}

// needsInstantQueries reports whether a range query could give other results, because the rule may read its own output or
// refers to the range of the query.
func (b *backfill) needsInstantQueries() bool {
	return b.rule.UsesRange || b.rule.Reads(func(metric string) bool { return metric == b.rule.Record })
}

// queryRange calls record for each step of a range query, while the query's memory is still reserved.
func (b *backfill) queryRange(ctx context.Context, start time.Time, steps int, step time.Duration, record func(int, promql.Vector) error) error {
	var failed error
	err := b.env.Engine()(b.group.AsSource(ctx), b.group.Tenant, b.rule.Text, start, start.Add(time.Duration(steps)*step), step, func(v parser.Value, warnings annotations.Annotations) error {
		b.rule.noteWarnings(warnings)
		matrix, ok := v.(promql.Matrix)
		if !ok {
			return fmt.Errorf("range query returned a %s", v.Type())
		}
		results := newStepper(matrix)
		for i := 0; i <= steps && failed == nil; i++ {
			v, _ := results.next(start.Add(time.Duration(i) * step).UnixMilli())
			failed = record(i, v)
		}
		return nil
	})
	return errors.Join(queryError(err), failed)
}

// queryError returns a QueryError for a failed query, unless it is worth retrying.
func queryError(err error) error {
	if code, _ := status.Of(err); err == nil || code == http.StatusServiceUnavailable || code == http.StatusTooManyRequests {
		return err
	}
	return QueryError{err}
}

func (b *backfill) write(ctx context.Context) error {
	out := b.out
	if b.out = newOutput(); len(out.batch.Entries) > 0 {
		if err := b.checkNotHidden(ctx, &out.batch); err != nil {
			return err
		}
		written, err := store(ctx, b.host, b.env.Sink, b.group, &out.batch)
		if err == nil {
			_, err = rejections(&written)
		}
		if b.total += written.Samples + written.Histograms; err != nil {
			return err
		}
	}
	b.stored = b.evaluated
	return nil
}
