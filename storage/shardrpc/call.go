package shardrpc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/storage/budget"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// Shard is a set of replicas, of which one responds for all. Values must be comparable and safe for concurrent use.
type Shard interface {
	// Ask sends a request to Serve, and calls fn with each part of the response. A part is valid until fn returns.
	// Ask can fail after some parts.
	Ask(ctx context.Context, request []byte, fn func(part []byte) error) error
	// Turns counts how often the responding replica has changed.
	Turns() uint64
}

// maxAttempts is how often a request is sent to a shard before it fails.
const maxAttempts = 3

// response is what one shard has sent so far.
type response[T any] struct {
	header   *header // nil until the first part has arrived.
	value    T
	reserved int64
}

// decodeFunc adds one part to the value of a response.
type decodeFunc[T any] func(r *response[T], part []byte) error

func (r *response[T]) receive(part []byte, decode decodeFunc[T]) (err error) {
	if r.header == nil {
		r.header, err = parseHeader(part)
		return err
	}
	return decode(r, part)
}

// reserve adds to the query's memory. The memory is returned if the response turns out to be incomplete.
func (r *response[T]) reserve(ctx context.Context, bytes int64) error {
	memory := budget.ReservationOf(ctx)
	stalled := time.AfterFunc(maxMemoryWait, func() { memory.Yield(budget.ErrBusy) })
	defer stalled.Stop()
	if err := memory.Grow(ctx, bytes); err != nil {
		return err
	}
	r.reserved += bytes
	return nil
}

// send returns one complete response. It does not retry if this node could not accept a part, or if the shard is
// overloaded: each of its replicas has then refused, and the whole query is restarted if that is possible.
func send[T any](ctx context.Context, shard Shard, req *request, decode decodeFunc[T]) (response[T], error) {
	body := req.encode()
	for attempt := 1; ; attempt++ {
		var r response[T]
		var rejected error
		err := shard.Ask(ctx, body, func(part []byte) error {
			rejected = r.receive(part, decode)
			return rejected
		})
		if err == nil {
			return r, nil
		}
		budget.ReservationOf(ctx).Shrink(r.reserved)
		if rejected == nil && errors.Is(err, status.ErrSaturated) {
			budget.ReservationOf(ctx).Yield(err)
			return response[T]{}, err
		}
		permanent := rejected != nil || ctx.Err() != nil || errors.Is(err, series.ErrInvalid)
		if permanent || attempt == maxAttempts {
			return response[T]{}, err
		}
	}
}

// sendRead is send for a read, whose response must have a header.
func sendRead[T any](ctx context.Context, shard Shard, req request, decode decodeFunc[T]) (response[T], error) {
	r, err := send(ctx, shard, &req, decode)
	if err == nil && r.header == nil {
		return r, errNoHeader
	}
	return r, err
}

// shardState is what one query knows about a shard.
type shardState struct {
	checked atomic.Pointer[Stamp]
	omitted atomic.Pointer[error] // Why a partial result lacks the shard. Later selectors do not wait for it again.
}

// readShard sends a read request, with the stamp that the shard has last returned to the context's query.
func readShard[T any](ctx context.Context, c *Client, shard Shard, req request, decode decodeFunc[T]) (response[T], error) {
	req.Catalog, req.Priority = c.Catalog.Snapshot().Version(), budget.ReservationOf(ctx).Priority()
	state := series.InReadScope[shardState](ctx, shard)
	if err := state.omitted.Load(); err != nil {
		return response[T]{}, *err
	}
	if stamp := state.checked.Load(); stamp != nil {
		req.Checked = *stamp
	}
	r, err := sendRead(ctx, shard, req, decode)
	if err == nil {
		state.checked.Store(&r.header.checked)
	}
	if series.PartialOf(ctx).Accepts(err) {
		state.omitted.Store(&err)
	}
	return r, err
}

// readAll sends the same read request to the tenant's shards. See gather.
func readAll[T any](ctx context.Context, c *Client, req request, decode decodeFunc[T]) ([]T, error) {
	shards := c.Shards(req.Tenant)
	return gather(ctx, c, len(shards), func(i int) (response[T], error) { return readShard(ctx, c, shards[i], req, decode) })
}

// gather reads from n shards at once. When it returns, the catalog's snapshot has everything that they had flushed.
// If the query accepts a partial result, the value of an unavailable shard is zero.
func gather[T any](ctx context.Context, c *Client, n int, read func(i int) (response[T], error)) ([]T, error) {
	values, headers := make([]T, n), make([]*header, n)
	err := eachShard(ctx, n, func(i int) error {
		r, err := read(i)
		if err == nil {
			values[i], headers[i] = r.value, r.header
		}
		if series.PartialOf(ctx).Accepts(err) {
			return nil
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read unflushed samples from peers: %w", err)
	}
	known := c.Catalog.Snapshot().Version()
	mayHaveFlushed := func(h *header) bool { return h == nil || h.catalog > known }
	if slices.ContainsFunc(headers, mayHaveFlushed) {
		if err := c.Catalog.CurrentForRead(ctx); err != nil {
			return nil, err
		}
	}
	return values, nil
}

// eachShard runs n calls concurrently.
func eachShard(ctx context.Context, n int, call func(i int) error) error {
	if n == 0 {
		return nil
	}
	series.YieldTurn(ctx)
	errs := make([]error, n)
	var others sync.WaitGroup
	for i := 1; i < n; i++ {
		others.Go(func() { errs[i] = call(i) })
	}
	errs[0] = call(0)
	others.Wait()
	return errors.Join(errs...)
}
