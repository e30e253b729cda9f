package pipeline

import (
	"cmp"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"

	"herringbone/storage/series"
)

// relabeler is the pipeline stage that applies receive_relabel_configs. It caches the result for each series, because
// evaluating the rules costs more than everything else that is done with a sample. It is safe for concurrent use.
type relabeler struct {
	rules     []*relabel.Config
	maxLabels int
	cache     editCache
	merged    prometheus.Counter
	log       *slog.Logger

	blocksPair sync.Once // Logs that the rules keep a restricted HA pair from writing.

	mu     sync.Mutex // Guards warned.
	warned time.Time
}

// maxRelabelLabels is the number of labels above which a series is not relabelled, unless the store allows more: some
// rules take quadratic time. The store then rejects the series.
const maxRelabelLabels = 1024

func relabelLimit(l series.Limits) int {
	if l.Labels == 0 {
		return 0
	}
	return max(l.Labels, maxRelabelLabels)
}

func newRelabeler(s *Settings, merged prometheus.Counter, log *slog.Logger) *relabeler {
	return &relabeler{rules: s.RelabelRules, maxLabels: relabelLimit(s.LabelLimits), cache: editCache{maxBytes: s.RelabelCacheBytes}, merged: merged, log: log}
}

func (r *relabeler) configuredAs(s *Settings) bool {
	return r != nil && r.cache.maxBytes == s.RelabelCacheBytes && r.maxLabels == relabelLimit(s.LabelLimits) && reflect.DeepEqual(r.rules, s.RelabelRules)
}

func (r *relabeler) cacheBytes() int64 {
	if r == nil {
		return 0
	}
	r.cache.mu.RLock()
	defer r.cache.mu.RUnlock()
	return r.cache.bytes
}

// uncachedEdit is the result for a series that was not in the cache.
type uncachedEdit struct {
	edit
	id     series.Identity
	before []byte // The key as it was received.
	after  []byte
}

// apply rewrites the keys of the batch and drops the series that the rules drop.
func (r *relabeler) apply(w *pendingWrite) error {
	var failed error
	var found [lookupGroup]cacheLookup
	room, entries, next := r.cache.room(), w.batch.Entries, 0
	err := w.filter(func(e *series.Entry) fate {
		if failed != nil {
			return kept
		}
		if next%lookupGroup == 0 {
			r.cache.get(entries[next:min(next+lookupGroup, len(entries))], &found)
		}
		l, before := &found[next%lookupGroup], e.Key
		id, change, cached := l.id, l.edit, l.cached
		next++
		if !cached {
			var err error
			if change, err = r.evaluate(e.Key, &w.builder); err != nil {
				return w.reject(e, series.ReasonLabels, e.Len(), err.Error)
			}
		}
		if change.rewrite {
			var key []byte
			key, failed = w.keys.Take(int(change.head+change.tail) + len(change.between))
			e.Key = append(append(append(key, before[:change.head]...), change.between...), before[len(before)-int(change.tail):]...)
		}
		if !cached && room >= change.bytes() && failed == nil {
			room -= change.bytes()
			w.uncached = append(w.uncached, uncachedEdit{change, id, before, e.Key})
		}
		if change.drop {
			w.result.Dropped.AddEntry(e)
			return dropped
		}
		return kept
	}, nil)
	return cmp.Or(err, failed)
}

// evaluate applies the rules to one series. A key that cannot be parsed is left for the store to reject.
func (r *relabeler) evaluate(key []byte, scratch *labels.ScratchBuilder) (edit, error) {
	before, err := series.ParseKey(key, scratch, series.Limits{Labels: r.maxLabels})
	if err != nil {
		return edit{}, nil
	}
	after, keep, err := ApplyRules(before, r.rules)
	if err != nil || !keep {
		return edit{drop: true}, err
	}
	if labels.Equal(before, after) {
		return edit{}, nil
	}
	return difference(key, series.AppendKey(make([]byte, 0, 2*len(key)), after)), nil
}

// maxRelabelledBytes is the longest name or value that the store accepts under any limits. labels.Labels panics at 16 MiB.
const maxRelabelledBytes = 8 << 20

// ApplyRules relabels a series and reports whether it is kept. It fails if the rules produce a label that is too long.
func ApplyRules(ls labels.Labels, rules []*relabel.Config) (_ labels.Labels, keep bool, err error) {
	b := labels.NewBuilder(ls)
	if !relabel.ProcessBuilder(b, rules...) {
		return labels.EmptyLabels(), false, nil
	}
	b.Range(func(l labels.Label) {
		if n := max(len(l.Name), len(l.Value)); n > maxRelabelledBytes {
			err = fmt.Errorf("metric %.100q: after relabelling, label %.60q is %d bytes long, exceeding the limit of %d", ls.Get(metricName), l.Name, n, maxRelabelledBytes)
		}
	})
	if err != nil {
		return labels.EmptyLabels(), false, err
	}
	return b.Labels(), true, nil
}

// remember caches the new results of a successful write, except those of series that were rejected.
func (r *relabeler) remember(w *pendingWrite) {
	if len(w.uncached) == 0 {
		return
	}
	stored := make([]uint64, len(w.batch.Entries))
	for i := range stored {
		stored[i] = series.FirstOf(w.batch.Entries[i].Key)
	}
	slices.Sort(stored)
	var example *uncachedEdit
	merged := 0
	for i := range w.uncached {
		u := &w.uncached[i]
		result := series.IdentityOf(u.after)
		if _, found := slices.BinarySearch(stored, result.First); (found || u.drop) && r.cache.put(u.id, u.edit, result) {
			example = u
			merged++
		}
	}
	if merged > 0 {
		r.reportMerged(example, merged)
	}
}

// mergedWarningInterval is the minimum time between two warnings.
const mergedWarningInterval = 10 * time.Minute

// reportMerged warns that several series now have the same labels. That can be intended, for example after dropping a pod name.
func (r *relabeler) reportMerged(example *uncachedEdit, n int) {
	r.merged.Add(float64(n))
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.warned) < mergedWarningInterval {
		return
	}
	r.warned = time.Now()
	r.log.Warn("receive_relabel_configs give several series the same labels; they are stored as one series, and samples with the same timestamp overwrite each other, so their rates and sums are wrong",
		"series", Describe(example.before), "becomes", Describe(example.after), "affected_series", n)
}

// edit is what the rules do to a key. The zero value leaves it unchanged.
type edit struct {
	drop, rewrite bool
	head, tail    int32  // How many bytes are kept at either end.
	between       string // What replaces the rest.
}

// bytes is the memory of an edit in the cache, with the overhead of both maps.
func (e *edit) bytes() int64 { return 160 + int64(len(e.between)) }

// difference returns the edit that turns one key into another.
func difference(from, to []byte) edit {
	most, head, tail := min(len(from), len(to)), 0, 0
	for head < most && from[head] == to[head] {
		head++
	}
	for tail < most-head && from[len(from)-1-tail] == to[len(to)-1-tail] {
		tail++
	}
	return edit{rewrite: true, head: int32(head), tail: int32(tail), between: string(to[head : len(to)-tail])}
}

// editCacheLifetime is how old a full cache must be before it is emptied. Until then it keeps what it has: clients send
// their series in cycles, so evicting on every miss would leave no hits at all.
const editCacheLifetime = 10 * time.Minute

// editCache maps series to their edits.
type editCache struct {
	maxBytes int64

	mu      sync.RWMutex // Guards what follows.
	bytes   int64
	started time.Time
	edits   map[series.Identity]edit
	sources map[series.Identity]series.Identity // For a rewritten key, the series that it came from.
}

// lookupGroup is how many series are looked up under one lock.
const lookupGroup = 64

type cacheLookup struct {
	id     series.Identity
	edit   edit
	cached bool
}

func (c *editCache) get(entries []series.Entry, into *[lookupGroup]cacheLookup) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for i := range entries {
		l := &into[i]
		l.id = series.IdentityOf(entries[i].Key)
		l.edit, l.cached = c.edits[l.id]
	}
}

// room returns the free bytes, after emptying a cache that is old and nearly full.
func (c *editCache) room() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.edits == nil || c.bytes > c.maxBytes-c.maxBytes/16 && time.Since(c.started) > editCacheLifetime {
		c.edits, c.sources, c.bytes, c.started = map[series.Identity]edit{}, map[series.Identity]series.Identity{}, 0, time.Now()
	}
	return c.maxBytes - c.bytes
}

// put adds an edit if it fits, and reports whether another series has the same result.
func (c *editCache) put(id series.Identity, e edit, result series.Identity) (merged bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.edits[id]; known || c.bytes+e.bytes() > c.maxBytes {
		return false
	}
	c.edits[id] = e
	c.bytes += e.bytes()
	if e.drop {
		return false
	}
	_, merged = c.sources[result]
	if e.rewrite {
		unchanged, known := c.edits[result]
		merged = merged || known && unchanged == edit{}
		c.sources[result] = id
	}
	return merged
}
