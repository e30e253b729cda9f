package shardrpc

import (
	"context"
	"encoding/json"
	"fmt"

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

// writtenResponse has the current clock, and the changes in each window of the request.
type writtenResponse struct {
	Now     *clock               `json:"now,omitempty"`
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
		req := request{Kind: kindWritten, Tenant: t}
		if now[i].Turns == before[i].Turns {
			req.Windows, req.WindowsSince = windows, before[i].Clock
		}
		return readShard(ctx, c, shards[i], req, decodeWritten)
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

func decodeWritten(r *response[writtenResponse], part []byte) error {
	if err := json.Unmarshal(part, &r.value); err != nil {
		return fmt.Errorf("read recent writes from peer: %w", err)
	}
	return nil
}

// reportWrites returns the response of a process to a request of kindWritten.
func reportWrites(req *request, process uint64, written *head.Written) writtenResponse {
	// The clock is read first, so that a concurrent write is reported now or the next time.
	r := writtenResponse{Now: &clock{process, written.Now()}}
	for _, w := range req.Windows {
		changed := w.whole()
		if since := req.WindowsSince; since.Process == process {
			changed = written.Since(since.Time, w.Groups, w.MinT, w.MaxT)
		}
		r.Windows = append(r.Windows, changed)
	}
	return r
}
