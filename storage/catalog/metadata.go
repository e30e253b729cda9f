package catalog

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"herringbone/internal/rowsum"
	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// writeMetadata leaves out what the database refuses.
func (c *Catalog) writeMetadata(ctx context.Context, list []observedMetadata) error {
	var refused []error
	err := c.journal.Write(ctx, db.NotLogged, func(t *transaction) (err error) {
		if list, err = c.withoutErased(ctx, t, list); err != nil || len(list) == 0 {
			return err
		}
		if refused, err = writeMetadata(ctx, t, list); err != nil {
			return err
		}
		return c.trimMetadata(ctx, t, list)
	})
	if err == nil {
		c.refused(refused)
		c.metrics.metadataWrites.Add(float64(len(list) - len(refused)))
	}
	return err
}

// NewMetadata returns the entries of list that are neither stored nor waiting to be stored. ok is false while
// Options.MetadataCacheBytes of metadata is waiting: no more is accepted until the database has caught up. It is also false if
// the entries alone exceed the bound on the tenant's metadata.
func (c *Catalog) NewMetadata(tenant series.Tenant, list []series.Metadata, now time.Time) (changed []series.Metadata, ok bool) {
	if c.waiting.Full(c.opts.MetadataCacheBytes) {
		return nil, false
	}
	changed = c.metadata.News(tenant, list, now.UnixMilli())
	return changed, len(changed) == 0 || metadataSize(changed) <= c.maxMetadata(tenant)
}

// RememberMetadata lets metadata wait for StoreMetadata: the database may be away. The caller
// has made it durable in a log. at is in milliseconds.
func (c *Catalog) RememberMetadata(tenant series.Tenant, list []series.Metadata, at int64) {
	c.waiting.Add(tenant, list, at)
	c.metrics.metadataBytes.Set(float64(c.metadata.Stored(tenant, list, at)))
}

// StoreMetadata writes what RememberMetadata was told. It stays queued after an error, unless the error is about its content or
// a corrupt table, which would otherwise block every flush.
func (c *Catalog) StoreMetadata(ctx context.Context) error {
	c.storing.Lock()
	defer c.storing.Unlock()
	list := c.waiting.All()
	if len(list) == 0 {
		return nil
	}
	err := c.writeMetadata(ctx, list)
	if err != nil && (!db.IsAboutContent(err) || ctx.Err() != nil) {
		return fmt.Errorf("store pending metadata: %w", err)
	}
	c.waiting.Done(len(list))
	if err != nil {
		return fmt.Errorf("dropped pending metadata that could not be stored: %w", err)
	}
	return nil
}

// Metadata returns what each metric was said to mean last, by metric name; only
// of one metric unless metric is "". A positive limit is as in series.MetadataSource. The slice is the caller's.
func (c *Catalog) Metadata(ctx context.Context, tenant series.Tenant, metric string, limit int) ([]series.Metadata, error) {
	sightings, err := c.sightings(FailFast(ctx), tenant, metric, limit) // The caller may hold a query slot.
	if err != nil {
		return nil, err
	}
	newest := slices.Grow([]series.Metadata(nil), len(sightings))
	for i := range sightings {
		if n := len(newest); n == 0 || newest[n-1].Metric != sightings[i].Metric {
			newest = append(newest, sightings[i].Metadata)
		}
	}
	return newest, nil
}

// MetadataHistory returns all that a metric, or each if metric is "", was ever
// said to mean: by metric name, the newest first.
func (c *Catalog) MetadataHistory(ctx context.Context, tenant series.Tenant, metric string) ([]Sighting, error) {
	return c.sightings(ctx, tenant, metric, 0)
}

// sightings is MetadataHistory. With a positive limit, it may stop at that many metrics.
func (c *Catalog) sightings(ctx context.Context, tenant series.Tenant, metric string, limit int) ([]Sighting, error) {
	waiting := c.waiting.All() // Before: it may be stored meanwhile.
	var sightings []Sighting
	err := c.journal.ReadUnchecked(ctx, func(t *transaction) (err error) {
		if waiting, err = c.withoutErased(ctx, t, waiting); err == nil {
			sightings, err = readSightings(ctx, t, tenant, metric, limit)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read metadata: %w", err)
	}
	if limit > 0 && len(waiting) > 0 {
		waiting = withoutUnread(waiting, sightings, limit)
	}
	sightings = overlaySightings(waiting, tenant, metric, sightings)
	c.metadata.Overlay(tenant, sightings)
	// Sorted here, because databases differ in how they compare text.
	slices.SortFunc(sightings, func(a, b Sighting) int {
		if a.Metric != b.Metric {
			return strings.Compare(a.Metric, b.Metric)
		}
		return cmp.Or(cmp.Compare(b.Last, a.Last), cmp.Compare(b.First, a.First),
			cmp.Compare(a.Type, b.Type), cmp.Compare(a.Help, b.Help), cmp.Compare(a.Unit, b.Unit))
	})
	return sightings, nil
}

// withoutUnread leaves out the waiting metadata of metrics that the limit may have kept from being read. A stored variant of
// such a metric can be newer than the waiting one.
func withoutUnread(waiting []observedMetadata, read []Sighting, limit int) []observedMetadata {
	metrics := metricsOf(read)
	if len(metrics) < limit {
		return waiting
	}
	return slices.DeleteFunc(slices.Clone(waiting), func(m observedMetadata) bool { return !metrics[m.key.Metric] })
}

// What follows stores the types, help texts and units of metrics.

// metadataCache remembers what is stored, so that saying it again is free. Two
// senders that describe one metric differently must not make each request a
// write: every variant is known for itself.
type metadataCache struct {
	budget    int64 // Bytes.
	seenEvery int64 // Milliseconds.

	mu    sync.Mutex // Guards what follows.
	known map[metadataKey]*seen
	used  int64
}

type metadataKey struct {
	tenant series.Tenant
	series.Metadata
}

// seen says when a variant was last seen, and the newest such time on disk.
type seen struct{ last, written int64 }

// entryBytes is the memory of an entry beside its texts: key, pointer, value and
// the map's own share.
const entryBytes = 160

func newMetadataCache(budget int64, seenEvery time.Duration) *metadataCache {
	return &metadataCache{budget: budget, seenEvery: seenEvery.Milliseconds(), known: map[metadataKey]*seen{}}
}

// News returns what has to be written, each variant once.
func (c *metadataCache) News(tenant series.Tenant, metadata []series.Metadata, now int64) []series.Metadata {
	c.mu.Lock()
	defer c.mu.Unlock()
	var news []series.Metadata
	var twice map[series.Metadata]bool
	for i := range metadata {
		if i > 0 && metadata[i] == metadata[i-1] || metadata[i].Metric == "" {
			continue // Senders repeat it for each series of the metric.
		}
		s := c.known[metadataKey{tenant: tenant, Metadata: metadata[i]}]
		if s != nil {
			s.last = max(s.last, now)
		}
		if s != nil && now-s.written < c.seenEvery || twice[metadata[i]] {
			continue
		}
		if twice == nil {
			twice = map[series.Metadata]bool{}
		}
		twice[metadata[i]] = true
		news = append(news, metadata[i])
	}
	return news
}

// Stored remembers that metadata is on disk and returns the memory in use. The
// texts are copied: the caller's may be part of a larger buffer.
func (c *metadataCache) Stored(tenant series.Tenant, metadata []series.Metadata, now int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range metadata {
		k := metadataKey{tenant: tenant, Metadata: metadata[i]}
		s := c.known[k]
		if s == nil {
			s = &seen{}
			k = k.clone()
			c.known[k] = s
			c.used += k.bytes()
		}
		s.last, s.written = max(s.last, now), max(s.written, now)
	}
	c.shrink()
	return c.used
}

// shrink forgets entries at random until there is space for more. Forgetting
// costs a write when the entry is seen again, and the order of sightings since
// the last one written.
func (c *metadataCache) shrink() {
	if c.used <= c.budget {
		return
	}
	for k := range c.known {
		delete(c.known, k)
		c.used -= k.bytes()
		if c.used <= c.budget-c.budget/8 {
			return
		}
	}
}

// Overlay updates sightings with the cached times that are newer than the stored ones.
func (c *metadataCache) Overlay(tenant series.Tenant, sightings []Sighting) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range sightings {
		if s := c.known[metadataKey{tenant: tenant, Metadata: sightings[i].Metadata}]; s != nil {
			sightings[i].Last = max(sightings[i].Last, s.last)
		}
	}
}

func (k metadataKey) bytes() int64 {
	return entryBytes + int64(len(k.tenant)+len(k.Metric)+len(k.Type)+len(k.Help)+len(k.Unit))
}

func (k metadataKey) clone() metadataKey {
	return metadataKey{tenant: series.Tenant(strings.Clone(string(k.tenant))), Metadata: series.Metadata{
		Metric: strings.Clone(k.Metric), Type: strings.Clone(k.Type), Help: strings.Clone(k.Help), Unit: strings.Clone(k.Unit),
	}}
}

// waitingMetadata is what was said of metrics and is not in the database yet. All methods may be
// called from any goroutine.
type waitingMetadata struct {
	mu    sync.Mutex         // Guards what follows.
	list  []observedMetadata // In the order of Add.
	bytes int64
}

// observedMetadata is metadata that was received for a metric, with the times of its first and last receipt.
type observedMetadata struct {
	key         metadataKey
	first, last int64 // Milliseconds.
}

// observedAt returns a list of metadata as received at one time. The strings still belong to the caller.
func observedAt(tenant series.Tenant, list []series.Metadata, at int64) []observedMetadata {
	out := make([]observedMetadata, len(list))
	for i := range list {
		out[i] = observedMetadata{key: metadataKey{tenant: tenant, Metadata: list[i]}, first: at, last: at}
	}
	return out
}

// merge returns what is in a list once each, sorted: a statement cannot write a row twice, and
// nodes that write the same ones do so in one order, so that none waits for another in a circle.
func merge(list []observedMetadata) []observedMetadata {
	list = slices.Clone(list)
	slices.SortFunc(list, func(a, b observedMetadata) int {
		return cmp.Or(cmp.Compare(a.key.tenant, b.key.tenant), cmp.Compare(a.key.Metric, b.key.Metric),
			cmp.Compare(a.key.Type, b.key.Type), cmp.Compare(a.key.Help, b.key.Help), cmp.Compare(a.key.Unit, b.key.Unit))
	})
	once := list[:0]
	for _, s := range list {
		if n := len(once); n > 0 && once[n-1].key == s.key {
			once[n-1].first, once[n-1].last = min(once[n-1].first, s.first), max(once[n-1].last, s.last)
			continue
		}
		once = append(once, s)
	}
	return once
}

// Full reports whether what waits has reached a size in bytes.
func (w *waitingMetadata) Full(most int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.bytes >= most
}

// Add puts metadata behind what waits. The texts are copied.
func (w *waitingMetadata) Add(tenant series.Tenant, list []series.Metadata, at int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range observedAt(tenant, list, at) {
		s.key = s.key.clone()
		w.list = append(w.list, s)
		w.bytes += s.key.bytes()
	}
}

// All returns what waits. It is not to be changed.
func (w *waitingMetadata) All() []observedMetadata {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clip(w.list)
}

// Done takes the first n out.
func (w *waitingMetadata) Done(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.list[:n] {
		w.bytes -= s.key.bytes()
	}
	w.list = slices.Clone(w.list[n:])
}

// overlaySightings adds what waited, which All returned before sightings were read: only of one
// metric unless metric is "".
func overlaySightings(list []observedMetadata, tenant series.Tenant, metric string, sightings []Sighting) []Sighting {
	if len(list) == 0 {
		return sightings
	}
	at := map[series.Metadata]int{}
	for i := range sightings {
		at[sightings[i].Metadata] = i
	}
	for _, s := range list {
		if s.key.tenant != tenant || metric != "" && s.key.Metric != metric {
			continue
		}
		i, ok := at[s.key.Metadata]
		if !ok {
			i = len(sightings)
			at[s.key.Metadata] = i
			sightings = append(sightings, Sighting{Metadata: s.key.Metadata, First: s.first, Last: s.last})
		}
		sightings[i].First, sightings[i].Last = min(sightings[i].First, s.first), max(sightings[i].Last, s.last)
	}
	return sightings
}

// writeMetadata writes what was said of metrics, which it sorts. Rows that the database refuses are
// left out and returned as errors.
func writeMetadata(ctx context.Context, t *transaction, list []observedMetadata) (refused []error, err error) {
	list = merge(list)
	err = t.Insert(ctx, db.Insertion{
		Into: `metadata (tenant, metric, variant, type, help, unit, first_seen, last_seen, long_metric)`,
		Then: `ON CONFLICT (tenant, metric, variant) DO UPDATE SET
			first_seen = CASE WHEN excluded.first_seen < metadata.first_seen THEN excluded.first_seen ELSE metadata.first_seen END,
			last_seen = CASE WHEN excluded.last_seen > metadata.last_seen THEN excluded.last_seen ELSE metadata.last_seen END`,
		Rows: len(list),
		Row: func(i int) []any {
			m := &list[i].key.Metadata
			key, long := db.EncodeKey(m.Metric)
			return []any{string(list[i].key.tenant), key, variant(m),
				db.EncodeText(m.Type), db.EncodeText(m.Help), db.EncodeText(m.Unit), list[i].first, list[i].last, long}
		},
		Skip: func(i int, err error) {
			refused = append(refused, fmt.Errorf("metadata for metric %.200q: %w", list[i].key.Metric, err))
		},
	})
	return refused, err
}

// variant stands for type, help and unit in the primary key: a help text is too
// long for an index.
func variant(m *series.Metadata) string {
	var c rowsum.Fields
	c.Text(m.Type, m.Help, m.Unit)
	sum := sha256.Sum256(c.Bytes)
	return hex.EncodeToString(sum[:16])
}

// readSightings reads all variants of one metric or, if metric is "", of every metric. With a positive limit, it may stop
// once it has that many metrics.
func readSightings(ctx context.Context, t *transaction, tenant series.Tenant, metric string, limit int) ([]Sighting, error) {
	if metric != "" {
		key, _ := db.EncodeKey(metric)
		return selectSightings(ctx, t, `tenant = ? AND metric = ?`, string(tenant), key)
	}
	if limit <= 0 {
		return selectSightings(ctx, t, `tenant = ?`, string(tenant))
	}
	// The limit counts metrics, but the database counts rows, and a metric has one for each variant.
	for rows := min(limit, math.MaxInt32) + 1; ; rows *= 2 {
		list, err := selectSightings(ctx, t, `tenant = ? ORDER BY metric LIMIT ?`, string(tenant), int64(rows))
		if err != nil || len(list) < rows {
			return list, err
		}
		mayBeCut := list[rows-1].Metric
		list = slices.DeleteFunc(list, func(s Sighting) bool { return s.Metric == mayBeCut })
		if len(metricsOf(list)) >= limit {
			return list, nil
		}
	}
}

func metricsOf(list []Sighting) map[string]bool {
	metrics := map[string]bool{}
	for i := range list {
		metrics[list[i].Metric] = true
	}
	return metrics
}

func selectSightings(ctx context.Context, t *transaction, where string, args ...any) ([]Sighting, error) {
	statement := `SELECT metric, long_metric, type, help, unit, first_seen, last_seen FROM metadata WHERE ` + where
	rows, err := t.Query(ctx, statement, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var sightings []Sighting
	var s Sighting
	var key, long string
	columns := []any{&key, &long, &s.Type, &s.Help, &s.Unit, &s.First, &s.Last}
	for rows.Next() {
		if err := rows.Scan(columns...); err != nil {
			return nil, err
		}
		s.Metric = db.DecodeKey(key, long)
		for _, text := range []*string{&s.Type, &s.Help, &s.Unit} {
			*text = db.DecodeText(*text)
		}
		sightings = append(sightings, s)
	}
	return sightings, rows.Err()
}
