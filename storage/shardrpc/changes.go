package shardrpc

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"herringbone/storage/head"
	"herringbone/storage/series"
)

// This file tells a results cache what has been written to other shards.

// Window is the samples on which a selector of a cached result depends.
type Window struct {
	Groups uint64 `json:"groups"` // A union of head.MetricGroup.
	MinT   int64  `json:"min_time"`
	MaxT   int64  `json:"max_time"`
}

func (w Window) whole() []series.TimeRange { return []series.TimeRange{{MinT: w.MinT, MaxT: w.MaxT}} }

// clock is a time of head.Written. Only the process that returned it can interpret it.
type clock struct {
	Process uint64 `json:"process"`
	Time    uint64 `json:"time"`
}

// writtenResponse has only Changed if the request has Since. Otherwise it has Now and, in version 2, the changes in each window.
type writtenResponse struct {
	Now     *clock               `json:"now,omitempty"`
	Changed []series.TimeRange   `json:"changed,omitempty"`
	Windows [][]series.TimeRange `json:"windows,omitempty"`
}

// shardVersion is the state of a shard before a result was computed. The clock describes that result only if the
// same replica served its reads, which is certain while Shard.Turns is unchanged.
type shardVersion struct {
	Turns uint64 `json:"turns"`
	Clock clock  `json:"clock"`
}

// Changes returns the current version of the tenant's other shards. For each window, it also returns the times to which samples may
// have been written since an earlier version, in no particular order. If that is not known, it returns the whole window.
func (c *Client) Changes(ctx context.Context, t series.Tenant, since string, windows []Window) (version string, changed [][]series.TimeRange, err error) {
	shards, changed := c.Shards(t), make([][]series.TimeRange, len(windows))
	if len(shards) == 0 {
		return "", changed, nil
	}
	var before []shardVersion
	if json.Unmarshal([]byte(since), &before) != nil || len(before) != len(shards) {
		before = make([]shardVersion, len(shards))
	}
	now := make([]shardVersion, len(shards))
	responses, err := gather(ctx, c, len(shards), func(i int) (response[writtenResponse], error) {
		now[i].Turns = shards[i].Turns()
		if now[i].Turns != before[i].Turns {
			return c.shardChanges(ctx, shards[i], t, clock{}, nil)
		}
		return c.shardChanges(ctx, shards[i], t, before[i].Clock, windows)
	})
	if err != nil {
		return "", nil, err
	}
	for i, r := range responses {
		if r.Now != nil {
			now[i].Clock = *r.Now
		}
		known := len(r.Windows) == len(windows)
		for k, w := range windows {
			if known {
				changed[k] = append(changed[k], r.Windows[k]...)
			} else {
				changed[k] = w.whole()
			}
		}
	}
	encoded, err := json.Marshal(now)
	if err != nil {
		return "", nil, fmt.Errorf("encode peer write versions: %w", err)
	}
	return string(encoded), changed, nil
}

// shardChanges takes one request. In version 1, it takes another for each window.
func (c *Client) shardChanges(ctx context.Context, shard Shard, t series.Tenant, since clock, windows []Window) (response[writtenResponse], error) {
	r, err := readShard(ctx, c, shard, request{Kind: kindWritten, Tenant: t, Windows: windows, WindowsSince: since}, decodeWritten)
	if err != nil || r.header != nil {
		return r, err
	}
	for _, w := range windows {
		req := request{Kind: kindWritten, Tenant: t, Since: []clock{since}, Groups: w.Groups, MinT: w.MinT, MaxT: w.MaxT}
		one, err := readShard(ctx, c, shard, req, decodeWritten)
		if err != nil {
			return r, err
		}
		r.value.Windows = append(r.value.Windows, one.value.Changed)
	}
	return r, nil
}

func decodeWritten(r *response[writtenResponse], part []byte) error {
	if err := json.Unmarshal(part, &r.value); err != nil {
		return fmt.Errorf("read recent writes from peer: %w", err)
	}
	return nil
}

// reportWrites returns the response of a process to a request of kindWritten.
func reportWrites(req *request, process uint64, written *head.Written) writtenResponse {
	changedIn := func(w Window, since ...clock) []series.TimeRange {
		own := slices.IndexFunc(since, func(c clock) bool { return c.Process == process })
		if own < 0 {
			return w.whole()
		}
		return written.Since(since[own].Time, w.Groups, w.MinT, w.MaxT)
	}
	if req.Since != nil {
		return writtenResponse{Changed: changedIn(Window{req.Groups, req.MinT, req.MaxT}, req.Since...)}
	}
	// The clock is read first, so that a concurrent write is reported now or the next time.
	r := writtenResponse{Now: &clock{process, written.Now()}}
	for _, w := range req.Windows {
		r.Windows = append(r.Windows, changedIn(w, req.WindowsSince))
	}
	return r
}
