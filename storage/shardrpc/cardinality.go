package shardrpc

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"herringbone/storage/series"
)

// cardinalityPart is a part of the response to kindCardinality. The first has only Total, and the others have some values of
// one label. A replica that cannot count its series sends no part.
type cardinalityPart struct {
	Total  uint64   `json:"total,omitempty"`
	Label  []byte   `json:"label,omitempty"`
	Values [][]byte `json:"values,omitempty"` // A JSON string cannot hold invalid UTF-8.
	Series []uint64 `json:"series,omitempty"` // For each value.
}

// valueCountBytes is the memory of a received series.ValueCount without its text: in a growing list, and in the sum of all shards.
const valueCountBytes = 96

// Cardinality returns each shard's counts of its active series, by their values of some labels, or of all if names is empty.
// A shard that cannot count them, or that a partial result omits, has nil.
func (c *Client) Cardinality(ctx context.Context, t series.Tenant, names []string) ([]*series.Cardinality, error) {
	req := request{Kind: kindCardinality, Tenant: t}
	for _, name := range names {
		req.Labels = append(req.Labels, []byte(name))
	}
	return readAll(ctx, c, req, func(r *response[*series.Cardinality], encoded []byte) error {
		var part cardinalityPart
		if err := json.Unmarshal(encoded, &part); err != nil {
			return fmt.Errorf("read cardinality from peer: %w", err)
		}
		if len(part.Values) != len(part.Series) {
			return fmt.Errorf("read cardinality from peer: %d values have %d counts", len(part.Values), len(part.Series))
		}
		if r.value == nil {
			r.value = &series.Cardinality{Series: part.Total, Labels: map[string][]series.ValueCount{}}
		}
		name := string(part.Label)
		for i, value := range part.Values {
			r.value.Labels[name] = append(r.value.Labels[name], series.ValueCount{Value: string(value), Series: part.Series[i]})
		}
		return r.reserve(ctx, int64(len(encoded)+len(part.Values)*valueCountBytes))
	})
}

func (h *handler) cardinality(ctx context.Context) error {
	names := make([]string, len(h.req.Labels))
	for i, name := range h.req.Labels {
		names[i] = string(name)
	}
	c, err := h.replica.Cardinality(ctx, h.req.Tenant, names)
	if c == nil {
		return err
	}
	for _, counts := range c.Labels {
		if err := h.buffers.GrowTo(largestPart(counts, cardinalityPartBytes)); err != nil {
			return err
		}
	}
	if err := h.sendJSON(cardinalityPart{Total: c.Series}); err != nil {
		return err
	}
	for name, counts := range c.Labels {
		for some := range slices.Chunk(counts, itemsPerPart) {
			part := cardinalityPart{Label: []byte(name), Values: make([][]byte, len(some)), Series: make([]uint64, len(some))}
			for i, count := range some {
				part.Values[i], part.Series[i] = []byte(count.Value), count.Series
			}
			if err := h.sendJSON(part); err != nil {
				return err
			}
		}
	}
	return nil
}

// cardinalityPartBytes estimates the memory that is needed to send some counts.
func cardinalityPartBytes(part []series.ValueCount) (bytes int64) {
	for _, count := range part {
		bytes += int64(2*itemBytes + (1+jsonGrowth)*len(count.Value))
	}
	return bytes
}
