package shardrpc

import (
	"context"
	"fmt"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Flush is a request to write samples to files. It never relies on an earlier check.
type Flush struct{ request request }

// FlushAll covers the samples of all tenants.
func FlushAll() Flush { return Flush{request{Kind: kindFlushAll, Tenant: series.DefaultTenant}} }

// Delete is a delete request that needs a flush.
type Delete struct {
	ID       string
	Matchers []*labels.Matcher
}

// FlushForDelete covers the samples in a time range that any of the deletes selects. There is at least one.
//
// Several selectors follow one that covers them all, because release 0.11.0 rejects a request without it.
func FlushForDelete(t series.Tenant, r series.TimeRange, deletes ...Delete) Flush {
	req := request{Kind: kindFlush, Tenant: t, MinT: r.MinT, MaxT: r.MaxT, Delete: deletes[0].ID}
	if len(deletes) == 1 {
		req.Matchers = encodeSelectors(deletes[0].Matchers)
		return Flush{req}
	}
	selectors := [][]*labels.Matcher{{manifest.AllSeries}}
	for _, d := range deletes {
		selectors, req.Deletes = append(selectors, d.Matchers), append(req.Deletes, d.ID)
	}
	req.Matchers = encodeSelectors(selectors...)
	return Flush{req}
}

// deletes is the reverse of FlushForDelete.
func (r *request) deletes(selectors [][]*labels.Matcher) ([]Delete, error) {
	if len(selectors) != len(r.Deletes)+1 {
		return nil, series.Errorf(series.ErrInvalid, "peer request has %d selectors for %d deletes", len(selectors), len(r.Deletes))
	}
	if len(r.Deletes) == 0 {
		return []Delete{{ID: r.Delete, Matchers: selectors[0]}}, nil
	}
	list := make([]Delete, len(r.Deletes))
	for i, id := range r.Deletes {
		list[i] = Delete{ID: id, Matchers: selectors[i+1]}
	}
	return list, nil
}

// Send returns when all the shards have flushed.
func (f Flush) Send(ctx context.Context, shards ...Shard) error {
	err := eachShard(ctx, len(shards), func(i int) error {
		_, err := send(ctx, shards[i], &f.request, func(*response[struct{}], []byte) error { return nil })
		return err
	})
	if err != nil {
		return fmt.Errorf("request a flush from peers: %w", err)
	}
	return nil
}
