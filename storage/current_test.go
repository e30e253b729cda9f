package storage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

func wrapShards(stores []*Store, wrap func(shardrpc.Shard) shardrpc.Shard) {
	for _, s := range stores {
		shards := s.shards.Shards(tenant)
		for i := range shards {
			shards[i] = wrap(shards[i])
		}
		s.shards.Shards = func(series.Tenant) []shardrpc.Shard { return shards }
	}
}

type countedShard struct {
	shardrpc.Shard
	requests, bytes int
}

func (c *countedShard) Ask(ctx context.Context, request []byte, fn func([]byte) error) error {
	c.requests++
	return c.Shard.Ask(ctx, request, func(part []byte) error {
		c.bytes += len(part)
		return fn(part)
	})
}

type countedCatalog struct {
	Catalog
	checks int
	stale  *manifest.Snapshot // If set, it is the snapshot until the next check.
}

func (c *countedCatalog) Snapshot() *manifest.Snapshot { return cmp.Or(c.stale, c.Catalog.Snapshot()) }

func (c *countedCatalog) CurrentForRead(ctx context.Context) error {
	c.checks++
	c.stale = nil
	return c.Catalog.Current(ctx)
}

// countedPair is a node without samples and the shard that it reads.
type countedPair struct {
	replica, reader               *Store
	replicaCatalog, readerCatalog *countedCatalog
	shard                         countedShard
}

func newCountedPair(t *testing.T) *countedPair {
	stores := apart(t, newRig(t, nil), 1)
	count := func(s *Store) *countedCatalog {
		c := &countedCatalog{Catalog: s.catalog}
		s.catalog, s.shards.Catalog = c, c
		return c
	}
	p := &countedPair{replica: stores[0], reader: stores[1], replicaCatalog: count(stores[0]), readerCatalog: count(stores[1])}
	wrapShards(stores, func(s shardrpc.Shard) shardrpc.Shard { p.shard.Shard = s; return &p.shard })
	return p
}

func (p *countedPair) selectSeries(ctx context.Context, t *testing.T, q series.Query) {
	t.Helper()
	set, err := p.reader.Select(ctx, tenant, q)
	if err != nil {
		t.Fatal(err)
	}
	set.Close()
}

func TestWhenACheckIsRepeated(t *testing.T) {
	for name, c := range map[string]struct {
		newQuery        bool
		between         func(*testing.T, *countedPair)
		reader, replica int
	}{
		"the same query":         {},
		"the next query":         {newQuery: true, reader: 1, replica: 1},
		"another process":        {between: func(_ *testing.T, p *countedPair) { p.replica.process++ }, replica: 1},
		"the reader is behind":   {between: func(t *testing.T, p *countedPair) { p.readerCatalog.stale = p.flush(t) }, reader: 1},
		"the replica is behind":  {between: func(t *testing.T, p *countedPair) { p.replicaCatalog.stale = p.flush(t) }, replica: 1},
		"a generation, reloaded": {between: reloadGeneration, replica: 1},
	} {
		t.Run(name, func(t *testing.T) {
			p, ctx := newCountedPair(t), series.NewReadScope(t.Context())
			p.selectSeries(ctx, t, all())
			if c.between != nil {
				c.between(t, p)
			}
			if c.newQuery {
				ctx = series.NewReadScope(ctx)
			}
			p.readerCatalog.checks, p.replicaCatalog.checks = 0, 0
			p.selectSeries(ctx, t, all())
			if p.readerCatalog.checks != c.reader || p.replicaCatalog.checks != c.replica {
				t.Errorf("the reader made %d checks and the replica %d, want %d and %d", p.readerCatalog.checks, p.replicaCatalog.checks, c.reader, c.replica)
			}
		})
	}
}

// flush commits a file, and returns the previous snapshot.
func (p *countedPair) flush(t *testing.T) *manifest.Snapshot {
	before := p.replicaCatalog.Snapshot()
	if _, err := p.replica.Append(t.Context(), tenant, floats("m", 1)); err != nil {
		t.Fatal(err)
	}
	if err := p.replica.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	return before
}

func reloadGeneration(t *testing.T, p *countedPair) {
	if _, err := p.replica.Append(t.Context(), tenant, floats("m", 1)); err != nil {
		t.Fatal(err)
	}
	if err := p.replica.Freeze(); err != nil {
		t.Fatal(err)
	}
	g := p.replica.oldestFrozen()
	p.replica.unload(g)
	if err := p.replica.readBack(t.Context(), g); err != nil {
		t.Fatal(err)
	}
}

func TestRefreshAsksAShardOnce(t *testing.T) {
	p := newCountedPair(t)
	version, err := p.reader.VersionOf(t.Context(), tenant)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.replica.Append(t.Context(), tenant, floats("m", 1000)); err != nil {
		t.Fatal(err)
	}
	p.shard.requests = 0
	_, changed, err := p.reader.ChangedSince(t.Context(), tenant, version, series.Query{MinT: 1e6, MaxT: 2e6}, series.Query{MaxT: 2e6})
	if err != nil || len(changed[0]) != 0 || len(changed[1]) != 1 || p.shard.requests != 1 {
		t.Errorf("got %v, %v from %d requests", changed, err, p.shard.requests)
	}
}

func TestLookupsSendTheirLimit(t *testing.T) {
	p := newCountedPair(t)
	for i := range 100 {
		if _, err := p.replica.Append(t.Context(), tenant, floats(fmt.Sprintf("m%02d", 99-i), 1000)); err != nil {
			t.Fatal(err)
		}
	}
	q := all()
	q.NoSamples, q.Limit = true, 2
	p.selectSeries(t.Context(), t, q)
	names, err := p.reader.LabelValues(t.Context(), tenant, "__name__", q)
	if err != nil || !slices.Equal(names, []string{"m00", "m01"}) || p.shard.bytes > 300 {
		t.Errorf("got %v, %v from %d bytes", names, err, p.shard.bytes)
	}
}

func TestPartialQueryWaitsForALostShardOnce(t *testing.T) {
	p := newCountedPair(t)
	p.shard.Shard = lost{}
	ctx := series.NewReadScope(series.WithPartial(t.Context()))
	p.selectSeries(ctx, t, all())
	first := p.shard.requests
	p.selectSeries(ctx, t, all())
	if lack := series.PartialOf(ctx).Lack(); p.shard.requests != first || len(lack) != 1 {
		t.Errorf("%d requests after one selector and %d after two, with the warnings %q", first, p.shard.requests, lack)
	}
}

type recordedTurn []string

func (r *recordedTurn) Yield()                 { *r = append(*r, "yield") }
func (r *recordedTurn) Resume(context.Context) { *r = append(*r, "resume") }

func TestOnlyNetworkWaitsYieldTheTurn(t *testing.T) {
	p := newCountedPair(t)
	var turn recordedTurn
	ctx := series.WithTurn(t.Context(), &turn)
	if _, err := p.replica.LabelNames(ctx, tenant, all()); err != nil || slices.Contains(turn, "yield") {
		t.Fatalf("on a standalone node: %v, %v", turn, err)
	}
	turn = nil
	p.reader.opts.Holds = func(series.Tenant) bool { return true }
	p.selectSeries(ctx, t, all())
	if want := []string{"yield", "yield", "resume"}; !slices.Equal(turn, want) {
		t.Errorf("a check and a request: got %v, want %v", turn, want)
	}
}
