package shardrpc

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// Catalog is the part of the catalog that the protocol uses.
type Catalog interface {
	Snapshot() *manifest.Snapshot
	CurrentForRead(ctx context.Context) error
}

// Client reads from other shards. It implements read.Shards, and is safe for concurrent use.
//
// The caller checks the catalog before the query's first call, and takes its snapshot after each call.
type Client struct {
	// Shards returns the shards of a tenant, except this node's own.
	Shards  func(series.Tenant) []Shard
	Catalog Catalog
}

// Select returns each shard's matching series, with their samples in the query's range.
func (c *Client) Select(ctx context.Context, t series.Tenant, q series.Query) ([][]read.MemorySeries, error) {
	req := newRequest(kindSeries, t, q)
	req.NoValues = q.Presence > 0
	if q.NoSamples { // Otherwise a series that is found in a file could lack its recent samples.
		req.Limit = q.Limit
	}
	shards, err := readAll(ctx, c, req, func(r *response[seriesDecoder], part []byte) error {
		return r.value.decode(part, func(bytes int64) error { return r.reserve(ctx, bytes) })
	})
	found := make([][]read.MemorySeries, len(shards))
	for i := range shards {
		found[i] = shards[i].series
	}
	return found, err
}

// Exemplars returns the series that match any of the selectors, with their exemplars.
func (c *Client) Exemplars(ctx context.Context, t series.Tenant, minT, maxT int64, selectors ...[]*labels.Matcher) (found []series.ExemplarSeries, err error) {
	req := request{Kind: kindExemplars, Tenant: t, MinT: minT, MaxT: maxT, Matchers: encodeSelectors(selectors...)}
	if len(selectors) == 0 { // A peer would take that for one empty selector, which matches everything.
		return nil, nil
	}
	shards, err := readAll(ctx, c, req, func(r *response[recordDecoder], part []byte) error {
		return r.value.decode(part, func(bytes int64) error { return r.reserve(ctx, bytes) })
	})
	for _, shard := range shards {
		for _, s := range shard.chunks(t) {
			found = append(found, series.ExemplarSeries{Labels: s.Labels(), Exemplars: s.Exemplars()})
		}
	}
	return found, err
}

// Labels returns each shard's sorted values of a label, or its label names if name is "".
func (c *Client) Labels(ctx context.Context, t series.Tenant, name string, q series.Query) ([][]string, error) {
	req := newRequest(kindLabels, t, q)
	req.Label, req.Limit = name, q.Limit
	return readAll(ctx, c, req, func(r *response[[]string], part []byte) error {
		var list [][]byte
		if err := json.Unmarshal(part, &list); err != nil {
			return fmt.Errorf("read labels from peer: %w", err)
		}
		for _, s := range list {
			r.value = append(r.value, string(s))
		}
		return nil
	})
}

// Tables returns the tables of all shards, so a metric can occur several times. If metric is set, other tables may be omitted.
func (c *Client) Tables(ctx context.Context, t series.Tenant, metric string) ([]manifest.Table, error) {
	shards, err := readAll(ctx, c, request{Kind: kindTables, Tenant: t, Metric: metric}, func(r *response[[]manifest.Table], part []byte) error {
		if err := json.Unmarshal(part, &r.value); err != nil {
			return fmt.Errorf("read tables from peer: %w", err)
		}
		return nil
	})
	return slices.Concat(shards...), err
}

// Probe returns an error unless a shard can serve reads.
func Probe(ctx context.Context, shard Shard) error {
	if _, err := sendRead(ctx, shard, request{Kind: kindWritten, Tenant: series.DefaultTenant}, decodeWritten); err != nil {
		return fmt.Errorf("read unflushed samples from peers: %w", err)
	}
	return nil
}

// TeamCount is the number of active series with one value of a label.
type TeamCount struct {
	Value  []byte `json:"value"`
	Series int    `json:"series"`
}

// TeamOverhead is the memory of a team in a list and a map, without its value.
const TeamOverhead = 128

// TeamBytes estimates the memory that is needed to hold and sum the counts.
func TeamBytes(teams []TeamCount) (bytes int64) {
	for _, team := range teams {
		bytes += TeamOverhead + 2*int64(len(team.Value))
	}
	return bytes
}

// Teams returns each shard's counts of the active series that match any of the selectors.
func (c *Client) Teams(ctx context.Context, t series.Tenant, label string, selectors [][]*labels.Matcher) ([][]TeamCount, error) {
	req := request{Kind: kindTeams, Tenant: t, Label: label, Matchers: encodeSelectors(selectors...)}
	return readAll(ctx, c, req, func(r *response[[]TeamCount], part []byte) error {
		var teams []TeamCount
		if err := json.Unmarshal(part, &teams); err != nil {
			return fmt.Errorf("read teams from peer: %w", err)
		}
		r.value = append(r.value, teams...)
		return r.reserve(ctx, TeamBytes(teams))
	})
}
