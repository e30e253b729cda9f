package shardrpc

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// A replica serves reads from the same memory budget as its own queries, with the priority that the query has on its own node. A read
// reserves memory before it allocates it, and keeps it until the response has been sent. If it gets none, the client tries
// another replica. Flushes reserve nothing.
//
// A budget resolves a deadlock among its own queries, but cannot see one that spans nodes. The queries of two nodes can hold
// all of their node's memory, while each waits for a read that the other has queued. These rules end every such cycle:
//
//   - The read of the older query displaces the younger query, which then runs again. See package budget.
//   - If it cannot, it stops waiting for memory after maxMemoryWait, however often it has had to wait. When all replicas have
//     refused, the query releases its memory and runs again.
//   - A read makes its check, which needs other nodes, before it reserves anything but its request. From then on it depends only on
//     its client. If that stops reading, package ring ends the response.
//   - A client that waits for memory to receive a response keeps that response's memory on the replica. After maxMemoryWait, its
//     query therefore runs again too.
//   - A check reserves nothing on the nodes that it calls.
//
// Small reads and rules have lanes of their own in the budget, so most rules and dashboards take no part in any of this.

// maxMemoryWait is below the time for which any client waits for a response, so that it learns the reason for a refusal.
const maxMemoryWait = 5 * time.Second

// admit makes the check of a read, and then calls serve until it has had enough memory.
func (h *handler) admit(ctx context.Context, memory *budget.Budget, bodyBytes int, serve func(context.Context) error) error {
	h.memory = memory.Open()
	defer h.memory.Close()
	h.memory.SetPriority(h.req.Tenant, h.req.Priority)
	parsed := requestBytes(h.req)
	if parsed > 0 && !h.req.Priority.Rule {
		if err := h.memory.HoldRequest(2 * int64(bodyBytes)); err != nil { // As received, and decoded.
			return err
		}
	}
	if err := h.check(ctx); err != nil {
		return err
	}
	h.memory.StopWaitingAfter(maxMemoryWait)
	ctx = budget.WithReservation(ctx, h.memory)
	for {
		if err := h.attempt(h.memory.Attempt(ctx), parsed, serve); !h.memory.Yielded() {
			return err
		}
		if err := h.memory.Requeue(ctx, nil); err != nil {
			return err
		}
	}
}

func (h *handler) attempt(ctx context.Context, parsedBytes int64, serve func(context.Context) error) (err error) {
	if err := budget.Reserve(ctx, parsedBytes); err != nil {
		return err
	}
	defer func() { h.selectors = nil }() // They must not outlive their reservation.
	if h.selectors, err = h.req.compile(); err != nil {
		return err
	}
	h.buffers = budget.NewTally(ctx)
	if err := serve(ctx); err != nil {
		return err
	}
	return h.begin() // The response may be empty.
}

const (
	// bufferGrowth allows for the unused capacity of a buffer that grows by appending.
	bufferGrowth = 2
	// jsonGrowth allows for base64, for the encoder's buffer and for the copy that it returns.
	jsonGrowth = 4
	// itemBytes is the memory of a string or a number in a list, without its text.
	itemBytes = 24
)

// requestBytes estimates the memory of a parsed request, and of the response to its windows. It is 0 for a Probe, so a node
// stays ready while other shards are busy.
func requestBytes(req *request) int64 {
	const windowBytes = 512
	bytes := int64(len(req.Windows) * windowBytes)
	for _, name := range req.Labels {
		bytes += int64(2 * (itemBytes + len(name)))
	}
	for _, selector := range req.Matchers {
		for _, m := range selector {
			bytes += budget.MatcherBytes(m.Type == labels.MatchRegexp || m.Type == labels.MatchNotRegexp, string(m.Name), string(m.Value))
		}
	}
	return bytes
}

// largestPart returns the maximum size of the parts in which some items are sent.
func largestPart[T any](items []T, size func(part []T) int64) (bytes int64) {
	for part := range slices.Chunk(items, itemsPerPart) {
		bytes = max(bytes, size(part))
	}
	return bytes
}

// labelPartBytes estimates the memory that is needed to send some label names or values.
func labelPartBytes(part []string) (bytes int64) {
	for _, s := range part {
		bytes += int64(itemBytes + (1+jsonGrowth)*len(s))
	}
	return bytes
}

// exemplarPartBytes bounds the memory that a recordEncoder needs for one part.
func exemplarPartBytes(found []series.ExemplarSeries) int64 {
	const recordBytes = 64
	var total, widest int64
	for _, s := range found {
		definition := recordBytes + int64(s.Labels.ByteSize())
		total += definition
		for _, x := range s.Exemplars {
			total += x.SizeBytes()
			widest = max(widest, definition+x.SizeBytes())
		}
	}
	return 2 * bufferGrowth * min(total, recordsPerPart*widest) // The records, and their encoding.
}

// TableBytes estimates the memory that is needed to hold and send a table.
func TableBytes(t *manifest.Table) int64 {
	const overhead = 128 // The fields, or their names in JSON.
	bytes := overhead + len(t.Tenant) + len(t.Metric)
	for _, name := range t.Labels {
		bytes += itemBytes/jsonGrowth + len(name)
	}
	return jsonGrowth * int64(bytes)
}
