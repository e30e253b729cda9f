package block

import (
	"container/list"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"herringbone/storage/block/encoding"
	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

// Cache keeps decoded pages of several files, the last used ones, so that a
// query asked again, or its two halves evaluated at once, decompress a page
// once. Its methods may be called from any goroutine.
//
// Pages that a scan reads in full are cached decoded. That part of the cache starts small. It grows toward the limit only
// when a page is needed again after its eviction, so pages that are read once do not fill the memory.
//
// Pages of which a scan needs only a few series are cached decompressed but still encoded, in a separate part that does not
// grow. Such reads use little of what they load, and dashboards of single hosts would otherwise cache the whole fleet.
type Cache struct {
	// Guards what follows; held to look up and to count, not to read files.
	mu             sync.Mutex
	limit          int64
	entries        map[cacheKey]*cacheEntry
	whole, partial cachePart
	hits, misses   int64

	earned  int64     // The size that whole may have, unless limit is smaller.
	evicted evictions // From whole.
}

// cachePart is a set of entries that are evicted in LRU order.
type cachePart struct {
	recent list.List // Of *cacheEntry, last used first.
	bytes  int64
	spare  []*decoded // Memory to be used again.
}

func (p *cachePart) oldest() *cacheEntry { return p.recent.Back().Value.(*cacheEntry) }

func (c *Cache) partOf(key cacheKey) *cachePart {
	if key.partial {
		return &c.partial
	}
	return &c.whole
}

const (
	// initialCacheBytes is the size of Cache.whole until it misses an evicted page.
	initialCacheBytes = 16 << 20
	// partialCacheBytes is the size of Cache.partial, unless that is more than a quarter of the limit. It holds the pages of
	// one host dashboard over several hours, or those that the namespace dashboards of a thousand pods share.
	partialCacheBytes = 32 << 20
	// cacheEntryBytes approximates the structures of a cached page, which are far larger than the contents of a constant one.
	cacheEntryBytes = 640
)

// evictions remembers the sizes of recently evicted pages, in two generations.
type evictions struct {
	current, previous map[cacheKey]int64
	bytes             int64 // Of current.
}

// add starts a new generation when the current one covers the limit of the cache.
func (v *evictions) add(e *cacheEntry, limit int64) {
	const smallestPage = 16 << 10 // Bounds the number of keys.
	if v.current == nil || v.bytes > limit {
		v.previous, v.current, v.bytes = v.current, map[cacheKey]int64{}, 0
	}
	v.current[e.key] = e.bytes
	v.bytes += max(e.bytes, smallestPage)
}

// size returns 0 unless the page was evicted recently.
func (v *evictions) size(key cacheKey) int64 { return max(v.current[key], v.previous[key]) }

// CacheStats are counters since the cache was made, and its size now.
type CacheStats struct {
	Hits, Misses int64
	Bytes        int64
}

// maxSpare bounds the memory kept for reuse: it is what a few scans drop while
// they drop it.
const maxSpare = 16

// cacheKey names a page group of samples, or one column of a page group of
// aggregates: files never change, so their name is enough.
type cacheKey struct {
	file          string
	group, column int  // column is 0 for samples.
	partial       bool // Only a few series of the group are needed.
}

// cacheEntry is what a key names, perhaps still being read.
type cacheEntry struct {
	key   cacheKey
	ready chan struct{} // Closed when page and err are set.
	page  *decoded
	err   error

	// Guarded by Cache.mu.
	users int
	used  time.Time
	bytes int64
	place *list.Element // nil when it was dropped from the cache.
}

// NewCache makes a cache of at most limit bytes, not counting what scans are using.
func NewCache(limit int64) *Cache {
	return &Cache{limit: limit, earned: initialCacheBytes, entries: map[cacheKey]*cacheEntry{}}
}

// Stats returns the counters.
func (c *Cache) Stats() CacheStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return CacheStats{Hits: c.hits, Misses: c.misses, Bytes: c.whole.bytes + c.partial.bytes}
}

// missing removes from groups those page groups of samples that are cached in full. Finding one in the cache costs less than
// receiving it from another goroutine.
func (c *Cache) missing(file string, groups []*Group) []*Group {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(groups, func(g *Group) bool { return c.entries[cacheKey{file: file, group: g.Key}] != nil })
}

// has reports whether a column of a page group is cached in any form. c may be nil.
func (c *Cache) has(file string, group, column int) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[cacheKey{file, group, column, false}] != nil || c.entries[cacheKey{file, group, column, true}] != nil
}

// take returns the entry of key, calling load if nobody has. The caller must
// give it back, unless there is an error.
func (c *Cache) take(key cacheKey, load func(*decoded) error) (*cacheEntry, error) {
	e, mine := c.find(key)
	if mine {
		c.load(e, load)
	}
	<-e.ready
	if e.err != nil {
		c.give(e)
		return nil, e.err
	}
	return e, nil
}

var errNotLoaded = errors.New("panic while reading a page")

// load fills e and tells those who wait for it, also if load panics.
func (c *Cache) load(e *cacheEntry, load func(*decoded) error) {
	e.err = errNotLoaded
	defer close(e.ready)
	defer c.settle(e)
	e.page = c.takeSpare(c.partOf(e.key))
	e.err = load(e.page)
}

// find returns the entry of key; mine says that it is new and the caller must
// load it. An entry of the whole group also serves a partial key.
func (c *Cache) find(key cacheKey) (e *cacheEntry, mine bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e = c.entries[cacheKey{file: key.file, group: key.group, column: key.column}]; e == nil && key.partial {
		e = c.entries[key]
	}
	if e != nil {
		c.hits++
		e.users++
		e.used = time.Now()
		c.partOf(e.key).recent.MoveToFront(e.place)
		return e, false
	}
	c.misses++
	c.earned = max(c.earned, min(c.earned+c.evicted.size(key), c.limit))
	e = &cacheEntry{key: key, ready: make(chan struct{}), users: 1, used: time.Now()}
	e.place = c.partOf(key).recent.PushFront(e)
	c.entries[key] = e
	return e, true
}

// settle counts an entry that was loaded, and drops it if that went wrong: the
// next one who asks tries again.
func (c *Cache) settle(e *cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case e.place == nil: // Dropped meanwhile.
	case e.err != nil:
		c.drop(e)
	default:
		e.bytes = e.page.sizeBytes() + cacheEntryBytes
		c.partOf(e.key).bytes += e.bytes
	}
	c.shrink()
}

// Resize changes the bytes that the pages may take.
func (c *Cache) Resize(limit int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = limit
	c.shrink()
}

// DropIdle removes the pages that were last requested before cutoff. A scan that still holds one can go on using it.
func (c *Cache) DropIdle(cutoff time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.whole.bytes
	for _, part := range []*cachePart{&c.whole, &c.partial} {
		for part.recent.Len() > 0 && part.oldest().used.Before(cutoff) {
			c.drop(part.oldest())
		}
		part.spare = nil
	}
	if c.whole.bytes < before { // Otherwise, pages that are read once would fill the space again.
		c.earned = max(c.whole.bytes, initialCacheBytes)
	}
	if len(c.entries) == 0 { // An emptied map keeps its memory.
		c.entries, c.evicted = map[cacheKey]*cacheEntry{}, evictions{}
	}
}

// shrink drops the pages that were not used for longest until the rest fits.
func (c *Cache) shrink() {
	for c.partial.bytes > min(partialCacheBytes, c.limit/4) {
		c.drop(c.partial.oldest())
	}
	for c.whole.bytes > min(c.earned, c.limit-c.partial.bytes) {
		e := c.whole.oldest()
		c.evicted.add(e, c.limit)
		c.drop(e)
	}
}

// drop takes e out of the cache. Its memory is used again when nobody uses it.
func (c *Cache) drop(e *cacheEntry) {
	part := c.partOf(e.key)
	part.recent.Remove(e.place)
	delete(c.entries, e.key)
	e.place = nil
	part.bytes -= e.bytes
	c.recycle(e)
}

// give ends the use of an entry.
func (c *Cache) give(e *cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.users--
	c.recycle(e)
}

func (c *Cache) recycle(e *cacheEntry) {
	if part := c.partOf(e.key); e.users == 0 && e.place == nil && e.page != nil && len(part.spare) < maxSpare {
		part.spare = append(part.spare, e.page)
		e.page = nil
	}
}

func (c *Cache) takeSpare(part *cachePart) *decoded {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := len(part.spare); n > 0 {
		d := part.spare[n-1]
		part.spare = part.spare[:n-1]
		return d
	}
	return &decoded{}
}

// held is a page group in use: with a cache it must be given back.
type held struct {
	page  *decoded // nil: none.
	entry *cacheEntry
}

// bytes is the memory of the page group.
func (h held) bytes() int64 {
	if h.entry != nil && h.entry.bytes > 0 { // It does not change once the entry is ready.
		return h.entry.bytes - cacheEntryBytes
	}
	return h.page.sizeBytes()
}

// decoded is one page group as arrays, one element a row.
type decoded struct {
	group int // Group.Key; -1 is none.
	times []int64
	// packed are the times instead of the array, in pages of samples that are cached.
	packed pageTimes
	// deltas is the body of the time page, instead of times and packed, if the group is still encoded. All rows are then floats
	// without start timestamps.
	deltas []byte
	micros bool // deltas is in microseconds.
	// raw is the values as bytes if all rows are floats: they are turned into
	// numbers when they are copied to who asked. Otherwise raw is nil and values
	// is set.
	raw    []byte
	split  bool // raw is in BYTE_STREAM_SPLIT. Only if the group is still encoded.
	values []float64
	// valueRuns replaces raw in a cached page whose values rarely change.
	valueRuns valueRuns
	// Empty if no row has one.
	starts     []int64
	histograms histogramPage

	body []byte // The memory of raw.
}

// sizeBytes is the memory that d holds.
func (d *decoded) sizeBytes() int64 {
	n := int64(8*cap(d.times) + sequenceBytes*cap(d.packed) + cap(d.deltas) + cap(d.body) + 8*cap(d.values) + 8*cap(d.starts))
	return n + int64(valueRunBytes*cap(d.valueRuns)) + d.histograms.bytes()
}

// between returns which of the rows from … to of one series are within minT … maxT.
func (d *decoded) between(from, to int, minT, maxT int64) (int, int) {
	if len(d.packed) > 0 {
		return d.packed.between(from, to, minT, maxT)
	}
	first, last := series.Between(d.times[from:to], minT, maxT)
	return from + first, from + last
}

// appendTimes appends the times of rows from … to, without to.
func (d *decoded) appendTimes(dst []int64, from, to int) []int64 {
	if len(d.packed) > 0 {
		return d.packed.appendTo(dst, from, to)
	}
	return append(dst, d.times[from:to]...)
}

// appendValues appends the values of rows [from, to) of a group that has only floats.
func (d *decoded) appendValues(dst []float64, from, to int) []float64 {
	switch {
	case d.valueRuns != nil:
		return d.valueRuns.appendTo(dst, from, to)
	case d.split:
		return encoding.AppendFromPlanes(dst, d.raw, from, to)
	}
	return encoding.AppendFromBytes(dst, d.raw[8*from:8*to])
}

// appendRows appends those of rows [from, to) that are in minT … maxT. They are of one
// series.
func (d *decoded) appendRows(dst *series.Samples, from, to int, minT, maxT int64) (err error) {
	from, to = d.between(from, to, minT, maxT)
	plain := d.values == nil && d.starts == nil && d.histograms.isEmpty()
	if plain && dst.Starts == nil && dst.Histograms == nil {
		dst.Times = d.appendTimes(dst.Times, from, to)
		dst.Values = d.appendValues(dst.Values, from, to)
		return nil
	}
	part := series.Samples{Times: d.appendTimes(nil, from, to)}
	if d.values == nil {
		part.Values = d.appendValues(nil, from, to)
	} else {
		part.Values = d.values[from:to]
	}
	if d.starts != nil {
		part.Starts = d.starts[from:to]
	}
	if !d.histograms.isEmpty() {
		part.Histograms, err = d.histograms.rows(from, to)
		if err != nil {
			return err
		}
	}
	dst.AppendRange(&part, 0, part.Len())
	return nil
}

// appendEncoded is appendRows for a group of the given number of rows that is still encoded. first is the time of row from,
// and is ignored if that is row 0.
func (d *decoded) appendEncoded(dst *series.Samples, rows, from, to int, first, minT, maxT int64) error {
	out := dst
	if dst.Starts != nil || dst.Histograms != nil {
		out = &series.Samples{}
	}
	at := len(out.Times)
	out.Times = slices.Grow(out.Times, to-from)
	times := out.Times[at : at+to-from]
	if d.micros {
		first *= encoding.MicrosPerMilli
	}
	if err := encoding.DecodeDeltaRange(times, d.deltas, rows, from, first); err != nil {
		return err
	}
	if d.micros {
		encoding.ToMillis(times)
	}
	i, j := series.Between(times, minT, maxT)
	out.Times = append(out.Times, times[i:j]...)
	out.Values = d.appendValues(out.Values, from+i, from+j)
	if out != dst {
		dst.AppendRange(out, 0, out.Len())
	}
	return nil
}

// aheadPages is how many page groups wait, decoded, for the scan to come by.
const aheadPages = 2

// ahead decodes page groups in a goroutine before a scan asks for them. A nil
// ahead has none. Its methods are called by the scan's goroutine.
type ahead struct {
	pages samplePages
	plan  []*Group // In rising order.
	next  int      // The element of plan that ready yields next.
	ready chan fetched
	spare chan *decoded
	stop  chan struct{}
}

type fetched struct {
	held
	err error
}

// run fetches the plan until its end, an error or close.
func (a *ahead) run() {
	defer close(a.ready)
	for _, g := range a.plan {
		var spare *decoded
		select {
		case <-a.stop:
			return
		case spare = <-a.spare:
		default:
		}
		h, err := a.pages.fetch(g, false, spare)
		select {
		case a.ready <- fetched{h, err}:
		case <-a.stop:
			a.drop(h)
			return
		}
		if err != nil {
			return
		}
	}
}

// take returns page group g if it is in the rest of the plan, letting go of
// those before it. ok is false if the caller must fetch it.
func (a *ahead) take(g int) (h held, ok bool, err error) {
	if a == nil {
		return held{}, false, nil
	}
	for a.next < len(a.plan) && a.plan[a.next].Key < g {
		a.next++
		a.drop((<-a.ready).held)
	}
	if a.next == len(a.plan) || a.plan[a.next].Key > g {
		return held{}, false, nil
	}
	a.next++
	f, open := <-a.ready
	if !open { // It stopped at an error of an earlier page.
		return held{}, false, nil
	}
	return f.held, true, f.err
}

// reuse keeps the memory of a page group; false if it does not want it.
func (a *ahead) reuse(d *decoded) bool {
	if a == nil {
		return false
	}
	select {
	case a.spare <- d:
		return true
	default:
		return false
	}
}

// drop lets go of a page group that nobody will ask for.
func (a *ahead) drop(h held) {
	switch {
	case h.entry != nil:
		a.pages.file.Cache.give(h.entry)
	case h.page != nil:
		a.reuse(h.page)
	}
}

// close stops the goroutine and waits until it has ended.
func (a *ahead) close() {
	close(a.stop)
	for f := range a.ready {
		a.drop(f.held)
	}
}

// source is a file whose pages are read.
type source struct {
	File  io.ReaderAt
	Name  string // For errors; also what the file is called in Cache.
	Form  *form
	Cache *Cache // nil: there is none.

	fetcher bucket.Fetcher // File, if it is in an object store.
}

// pageReader reads and decompresses pages. It is used by one goroutine.
type pageReader struct {
	file         *source
	reads        *series.Reads // nil: nobody counts.
	*pageScratch               // Set between open and close.
}

// pageScratch is the working memory for reading a page. It is pooled, because most scans read only a page or two.
type pageScratch struct {
	inflater             *encoding.Inflater
	stored, body, joined []byte
	runs                 []encoding.Run
	ints                 []int64
	floats               []float64
	packed               pageTimes
	valueRuns            valueRuns
}

var scratchPool = sync.Pool{New: func() any { return new(pageScratch) }}

// open takes a decompressor and working memory. The caller must call close.
func (p *pageReader) open() {
	p.pageScratch = scratchPool.Get().(*pageScratch)
	p.inflater = encoding.TakeInflater()
}

// close returns what open took.
func (p *pageReader) close() {
	p.inflater.Release()
	p.inflater = nil
	scratchPool.Put(p.pageScratch)
	p.pageScratch = nil
}

// load reads, checks and decompresses the body of a page into the memory of
// into, which it may release and replace.
func (p *pageReader) load(at *encoding.Page, kind int, into *[]byte) ([]byte, error) {
	p.stored = resize(p.stored, int(at.Size))
	crc, err := encoding.Read(p.file.File, p.file.Name, p.stored, at.Offset, at.Crc, p.reads)
	if err != nil {
		return nil, err
	}
	if crc != at.Crc {
		return nil, p.corrupt(at, kind, fmt.Errorf("checksum is %08x, expected %08x", crc, at.Crc))
	}
	*into = fitBuffer(*into, int(at.Raw)+encoding.Slack)
	body, err := p.inflater.Inflate(*into, p.stored[at.Header:], int(at.Raw))
	if err != nil {
		return nil, p.corrupt(at, kind, err)
	}
	p.reads.Page(int(at.Size))
	return body, nil
}

func (p *pageReader) corrupt(at *encoding.Page, kind int, err error) error {
	return encoding.Corrupt(p.file.Name, at.Offset, fmt.Sprintf("page of column %s: %v", p.file.Form.name(kind), err))
}

var errPage = errors.New("malformed page")

func resize[T any](s []T, n int) []T {
	if cap(s) < n {
		return make([]T, n)
	}
	return s[:n]
}

// levels reads which rows have a value into p.runs; rest is what follows.
func (p *pageReader) levels(body []byte, rows int) (rest []byte, ok bool) {
	p.runs, rest, ok = encoding.ParseLevels(body, rows, p.runs[:0])
	return rest, ok
}
