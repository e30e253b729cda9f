package compactor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/storage"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// seriesGroup is the series of a file that match the same selectors, and that start and end in the same 32nd of its time range.
type seriesGroup struct {
	labels      labels.Labels // Of one of them. Empty if unknown.
	minT, maxT  int64
	share       float64 // Of the file's rows.
	seriesShare float64
	labelShare  float64 // Of the bytes of the file's labels. 0 if the labels are unknown.
}

// groupCache holds the groups of files, which stay valid when a cutoff advances. The zero value is ready.
type groupCache struct{ entries sync.Map }

type cachedGroups struct {
	groups []seriesGroup
	err    error
	used   time.Time
}

// groups returns the groups that the selectors of a mask tell apart. It counts a read of the index against reads.
func (c *groupCache) groups(ctx context.Context, b bucket.Bucket, f *catalog.File, mask catalog.Mask, reads *int) ([]seriesGroup, error) {
	selectors := map[string]plan.Selector{}
	for _, t := range mask {
		for _, s := range append(slices.Clip(t.Except), t.Matchers) {
			if len(s) > 0 {
				selectors[plan.Selector(s).String()] = s
			}
		}
	}
	key := fmt.Sprint(f.ID, slices.Sorted(maps.Keys(selectors)))
	value, _ := c.entries.Load(key)
	e, found := value.(cachedGroups)
	if !found {
		if *reads--; *reads < 0 {
			return nil, errors.New("too many reads have failed")
		}
		if e.groups, e.err = readGroups(ctx, b, f, slices.Collect(maps.Values(selectors))); e.err != nil && !errors.Is(e.err, series.ErrCorrupt) {
			*reads /= 2 // An outage must not cost a timeout per file.
			return nil, e.err
		}
	}
	if !found || e.err == nil { // A corrupt or missing file is tried again after a sweep.
		c.entries.Store(key, cachedGroups{e.groups, e.err, time.Now()})
	}
	return e.groups, e.err
}

// sweep drops the entries that have not been used for some time.
func (c *groupCache) sweep(unused time.Duration) {
	for key, e := range c.entries.Range {
		if time.Since(e.(cachedGroups).used) > unused {
			c.entries.Delete(key)
		}
	}
}

func hasIndex(f *catalog.File) bool { return f.Kind == catalog.Samples || f.Kind.Resolution() > 0 }

// openIndex opens the series index of a file of samples or aggregates.
func openIndex(ctx context.Context, b bucket.Bucket, f *catalog.File) (index *storage.OpenFile, closeIndex func(), err error) {
	o, err := bucket.OpenSized(ctx, b, f.Name, f.Size)
	if err != nil {
		return nil, nil, err
	}
	closeIndex = func() { _ = o.Close() } // It was only read.
	opened, err := storage.OpenObject(o, f)
	if err != nil {
		closeIndex()
		return nil, nil, err
	}
	return opened, closeIndex, nil
}

// maxTimestamps bounds the memory for the samples of one series.
const maxTimestamps = 1 << 21

func readGroups(ctx context.Context, b bucket.Bucket, f *catalog.File, selectors []plan.Selector) (groups []seriesGroup, err error) {
	index, closeIndex, err := openIndex(ctx, b, f)
	if err != nil {
		return nil, err
	}
	defer closeIndex()
	positions, step := map[string]int{}, (f.MaxT-f.MinT)/32+1
	var key []byte
	var labelBytes float64
	uneven := map[int]block.Ref{} // The longest series of each group with gaps.
	err = index.Match(ctx, &series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64}, func(e block.Entry) bool {
		ref, ls := e.Ref(), labels.EmptyLabels()
		if len(selectors) > 0 {
			ls = e.TemporaryLabels()
		}
		key = append(key[:0], byte((ref.MinT-f.MinT)/step), byte((ref.MaxT-f.MinT)/step))
		gaps := ref.Presence != 0 && ref.Rows > 2 && ref.Rows < maxTimestamps && !ref.Presence.Continuous(4*(ref.MaxT-ref.MinT)/ref.Rows)
		if gaps {
			key = append(key, byte(ref.Presence))
		}
		for _, s := range selectors {
			if key = append(key, 0); series.Matches(ls, s) {
				key[len(key)-1] = 1
			}
		}
		at, found := positions[string(key)]
		if !found {
			at, positions[string(key)] = len(groups), len(groups)
			groups = append(groups, seriesGroup{ls.Copy(), ref.MinT, ref.MaxT, 0, 0, 0})
		}
		if gaps && ref.Rows > uneven[at].Rows {
			uneven[at] = ref
		}
		g := &groups[at]
		g.minT, g.maxT, g.share = min(g.minT, ref.MinT), max(g.maxT, ref.MaxT), g.share+float64(ref.Rows)/float64(f.Rows)
		g.labelShare, labelBytes = g.labelShare+float64(ls.ByteSize()), labelBytes+float64(ls.ByteSize())
		g.seriesShare += 1 / float64(f.Series)
		return true
	})
	for at := range groups {
		groups[at].labelShare /= max(labelBytes, 1)
	}
	for at, g := range groups { // A large group with gaps is divided in time like its longest series.
		if ref, found := uneven[at]; found && err == nil && index.Reader != nil && g.share > 1.0/32 {
			var samples series.Samples
			scan := index.Reader.Scan(ref.MinT, ref.MaxT)
			err, groups[at].share = scan.Read(ref, &samples), 0
			scan.Close()
			for times := range slices.Chunk(samples.Times, samples.Len()/64+1) {
				groups = append(groups, seriesGroup{g.labels, times[0], times[len(times)-1], g.share * float64(len(times)) / float64(ref.Rows), 0, 0})
			}
		}
	}
	return groups, err
}
