package shardrpc

import (
	"context"
	"fmt"

	"herringbone/storage/series"
)

// Flush is a request to write samples to files. It never relies on an earlier check.
type Flush struct{ request request }

// FlushAll covers the samples of all tenants.
func FlushAll() Flush { return Flush{request{Kind: kindFlushAll, Tenant: series.DefaultTenant}} }

// FlushForDelete covers the samples that the delete with the given ID selects.
func FlushForDelete(id string, t series.Tenant, q series.Query) Flush {
	req := newRequest(kindFlush, t, q)
	req.Delete = id
	return Flush{req}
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
