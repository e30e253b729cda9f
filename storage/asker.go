package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// AllTenants stands for every tenant in calls of an Asker.
const AllTenants series.Tenant = ""

// Asker returns the nodes that have samples of a tenant which this one has not, those that keep the same together.
// What they answer was acknowledged before the call, or later. All methods may be called from any goroutine.
type Asker func(series.Tenant) []AskedNodes

// AskedNodes are some that keep the same samples: one of them answers for all. Ask calls fn with
// the parts of an answer of AnswerQuestion, each fn's until that returns. After an error there may
// have been some parts.
type AskedNodes interface {
	Ask(ctx context.Context, question []byte, fn func(part []byte) error) error
	// Turns is how often another node than before has answered.
	Turns() uint64
}

// FlushNodes brings everything that a group has in memory to files.
func FlushNodes(ctx context.Context, nodes AskedNodes) error {
	return askOne(ctx, nodes, flushAllQuestion.encode(), noAnswer)
}

var flushAllQuestion = question{Kind: askFlushAll, Tenant: series.DefaultTenant}

// noAnswer returns the response handler for a flush request, whose response is empty.
func noAnswer() func([]byte) error { return func([]byte) error { return nil } }

// tries is how often a question is put before it fails.
const tries = 3

// each puts a question to every group at once. begin returns what takes the parts of an
// answer, and is called again for each try. Where series.Partial is fine without a group,
// nothing is left of what that answered.
func each(ctx context.Context, groups []AskedNodes, q question, begin func(group int) func(part []byte) error) (err error) {
	text := q.encode()
	errs := make(chan error, len(groups))
	for i, nodes := range groups {
		go func() {
			err := askOne(ctx, nodes, text, func() func([]byte) error { return begin(i) })
			if err != nil && series.PartialOf(ctx).Accepts(err) {
				begin(i)
				err = nil
			}
			errs <- err
		}()
	}
	for range groups {
		err = errors.Join(err, <-errs)
	}
	if err != nil {
		return fmt.Errorf("read unflushed samples from peers: %w", err)
	}
	return nil
}

// askOne does not try again what the asking node itself could not take.
func askOne(ctx context.Context, nodes AskedNodes, text []byte, begin func() func([]byte) error) (err error) {
	for range tries {
		var refused error
		take := begin()
		err = nodes.Ask(ctx, text, func(part []byte) error {
			refused = take(part)
			return refused
		})
		if err == nil || refused != nil || ctx.Err() != nil || errors.Is(err, series.ErrInvalid) {
			break
		}
	}
	return err
}

// collect puts a question to every group and returns one part of the result for each.
func collect[T any](ctx context.Context, groups []AskedNodes, q question, fresh func() T, take func(*T, []byte) error) ([]T, error) {
	all := make([]*T, len(groups))
	err := each(ctx, groups, q, func(group int) func([]byte) error {
		one := fresh()
		all[group] = &one
		return func(part []byte) error { return take(&one, part) }
	})
	if err != nil {
		return nil, err
	}
	out := make([]T, len(all))
	for i := range all {
		out[i] = *all[i]
	}
	return out, nil
}

// received is what one group has, as memory.
type received struct {
	*head.Generation
	known    *head.Registry
	reader   *head.RecordReader
	reserved int64
}

func (o Asker) generations(ctx context.Context, q question) ([]*head.Generation, error) {
	all, err := collect(ctx, o(q.Tenant), q, func() received {
		known := head.NewRegistry(series.Limits{})
		g := head.NewGeneration(known)
		return received{Generation: g, known: known, reader: head.NewRecordReader(g, time.Now().Unix())}
	}, func(r *received, part []byte) error { return r.take(ctx, part) })
	list := make([]*head.Generation, len(all))
	for i := range all {
		list[i] = all[i].Generation
	}
	return slices.DeleteFunc(list, (*head.Generation).Empty), err
}

func (r *received) take(ctx context.Context, part []byte) error {
	if err := errors.Join(r.reader.Definitions(part), r.reader.Samples(part)); err != nil {
		return fmt.Errorf("read series from peer: %w", err)
	}
	now := r.Bytes() + r.known.Bytes()
	grown := now - r.reserved
	r.reserved = now
	return queries.Reserve(ctx, grown)
}

// Select returns the matching series with their samples in the query's range. If those
// are not wanted, or only the newest, there is one that stands for all.
func (o Asker) Select(ctx context.Context, t series.Tenant, q series.Query) ([]*head.Generation, error) {
	return o.generations(ctx, ask(askSeries, t, q))
}

// Exemplars returns the series that match any of the sets, with their exemplars.
func (o Asker) Exemplars(ctx context.Context, t series.Tenant, minT, maxT int64, sets ...[]*promlabels.Matcher) ([]*head.Generation, error) {
	q := question{Kind: askExemplars, Tenant: t, MinT: minT, MaxT: maxT}
	for _, set := range sets {
		q.Matchers = append(q.Matchers, written(set))
	}
	return o.generations(ctx, q)
}

// Labels returns the sorted values of a label, or the names of all if name is "", of each
// group.
func (o Asker) Labels(ctx context.Context, t series.Tenant, name string, q series.Query) ([][]string, error) {
	asked := ask(askLabels, t, q)
	asked.Label = name
	return collect(ctx, o(t), asked, func() []string { return nil }, func(list *[]string, part []byte) error {
		var read [][]byte
		if err := json.Unmarshal(part, &read); err != nil {
			return fmt.Errorf("read labels from peer: %w", err)
		}
		for _, s := range read {
			*list = append(*list, string(s))
		}
		return nil
	})
}

// Tables returns the tables of each group, by metric.
func (o Asker) Tables(ctx context.Context, t series.Tenant) ([][]manifest.Table, error) {
	return collect(ctx, o(t), question{Kind: askTables, Tenant: t}, func() []manifest.Table { return nil }, func(list *[]manifest.Table, part []byte) error {
		if err := json.Unmarshal(part, list); err != nil {
			return fmt.Errorf("read tables from peer: %w", err)
		}
		return nil
	})
}

// seen is what is known of the nodes of a group at one time.
type seen struct {
	Turns uint64 `json:"turns"` // Of AskedNodes.Turns.
	Clock clock  `json:"clock"` // Of the node that answers.
}

// turns returns that of each group.
func turns(groups []AskedNodes) []uint64 {
	list := make([]uint64, len(groups))
	for i, g := range groups {
		list[i] = g.Turns()
	}
	return list
}

// VersionOf returns what the others have seen, for ChangedSince.
func (o Asker) VersionOf(ctx context.Context, t series.Tenant) (string, error) {
	groups := o(t)
	before := turns(groups) // If another node answers this, or a read after it, the version is of no use.
	answers, err := collect(ctx, groups, question{Kind: askWritten, Tenant: t}, func() writes { return writes{} }, readWritten)
	if err != nil {
		return "", err
	}
	version := make([]seen, len(groups))
	for i, a := range answers {
		version[i].Turns = before[i]
		if a.Now != nil { // Else series.Partial is fine without it, and nothing will be known.
			version[i].Clock = *a.Now
		}
	}
	text, err := json.Marshal(version)
	if err != nil {
		return "", fmt.Errorf("encode peer write versions: %w", err)
	}
	return string(text), nil
}

// ChangedSince returns the times in minT … maxT to which samples of some groups of metrics may
// have been written since a version: all, if that cannot be known.
func (o Asker) ChangedSince(ctx context.Context, t series.Tenant, version string, metrics uint64, minT, maxT int64) []series.TimeRange {
	all := []series.TimeRange{{MinT: minT, MaxT: maxT}}
	groups := o(t)
	var then []seen
	if json.Unmarshal([]byte(version), &then) != nil || len(then) != len(groups) {
		return all
	}
	q := question{Kind: askWritten, Tenant: t, MinT: minT, MaxT: maxT, Groups: metrics}
	for i, now := range turns(groups) {
		if now != then[i].Turns {
			return all
		}
		q.Since = append(q.Since, then[i].Clock)
	}
	answers, err := collect(ctx, groups, q, func() writes { return writes{Changed: all} }, readWritten) // All, if nobody answers.
	if err != nil {
		return all
	}
	var changed []series.TimeRange
	for _, a := range answers {
		changed = append(changed, a.Changed...)
	}
	return changed
}

func readWritten(a *writes, part []byte) error {
	*a = writes{}
	if err := json.Unmarshal(part, a); err != nil {
		return fmt.Errorf("read recent writes from peer: %w", err)
	}
	return nil
}
