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

// A replica serves reads from the same memory budget as its own queries. A read reserves memory before it allocates it, and
// keeps it until the response has been sent. If it gets none, the client tries another replica. Flushes reserve nothing.
//
// A budget resolves a deadlock among its own queries, but cannot see one that spans nodes. The queries of two nodes can hold
// all of their node's memory, while each waits for a read that the other has queued. These rules end every such cycle:
//
//   - A read stops waiting for memory after maxMemoryWait, however often it has had to wait. When all replicas have refused,
//     the query fails without a retry, which frees its memory.
//   - A read makes its check, which needs other nodes, before it reserves anything. From then on it depends only on its client.
//     If that stops reading, package ring ends the response.
//   - A check reserves nothing on the nodes that it calls.
//
// Small reads use the budget's reserve for small queries, so most rules and dashboards take no part in any of this.

// maxMemoryWait is below the time for which any client waits for a response, so that it learns the reason for a refusal.
const maxMemoryWait = 5 * time.Second

// admit opens the reservation of a read. The caller closes it, even after an error.
func (h *handler) admit(ctx context.Context, memory *budget.Budget) (context.Context, *budget.Reservation, error) {
	reservation := memory.Open()
	reservation.StopWaitingAfter(maxMemoryWait)
	ctx = budget.WithReservation(ctx, reservation)
	h.buffers = budget.NewTally(ctx)
	return ctx, reservation, budget.Reserve(ctx, requestBytes(h.req, h.selectors))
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
func requestBytes(req *request, selectors [][]*labels.Matcher) int64 {
	const windowBytes, matcherGrowth = 512, 8
	bytes := len(req.Windows) * windowBytes
	for _, name := range req.Labels {
		bytes += 2 * (itemBytes + len(name))
	}
	for _, selector := range selectors {
		for _, m := range selector {
			bytes += matcherGrowth * (itemBytes + len(m.Name) + len(m.Value))
		}
	}
	return int64(bytes)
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
