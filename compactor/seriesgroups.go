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
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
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

// groups returns the groups that the selectors of a mask tell apart. It counts a read of the index against reads. The larger the
// file's share of allBytes, the more of its series are read.
func (c *groupCache) groups(ctx context.Context, b bucket.Bucket, f *manifest.File, mask manifest.Mask, allBytes int64, reads *int) ([]seriesGroup, error) {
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
		if e.groups, e.err = readGroups(ctx, b, f, slices.Collect(maps.Values(selectors)), int(seriesDraws*f.Size/allBytes)); e.err != nil && !errors.Is(e.err, series.ErrCorrupt) {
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

func hasIndex(f *manifest.File) bool { return f.Kind == manifest.Samples || f.Kind.Resolution() > 0 }

// openIndex opens the series index of a file of samples or aggregates.
func openIndex(ctx context.Context, b bucket.Bucket, f *manifest.File) (index *read.OpenFile, closeIndex func(), err error) {
	o, err := bucket.OpenSized(ctx, b, f.Name, f.Size)
	if err != nil {
		return nil, nil, err
	}
	closeIndex = func() { _ = o.Close() } // It was only read.
	opened, err := read.OpenObject(o, f)
	if err != nil {
		closeIndex()
		return nil, nil, err
	}
	return opened, closeIndex, nil
}

// seriesDraws is how many series are drawn from a file, in proportion to their rows.
const seriesDraws = 64

func hasGaps(ref block.Ref) bool {
	return ref.Presence != 0 && ref.Rows > 2 && !ref.Presence.Continuous(4*(ref.MaxT-ref.MinT)/ref.Rows)
}

// readGroups divides each group in time like up to perGroup of its drawn series, and like at least one if it has gaps.
func readGroups(ctx context.Context, b bucket.Bucket, f *manifest.File, selectors []plan.Selector, perGroup int) (groups []seriesGroup, err error) {
	index, closeIndex, err := openIndex(ctx, b, f)
	if err != nil {
		return nil, err
	}
	defer closeIndex()
	positions, step := map[string]int{}, (f.MaxT-f.MinT)/32+1
	var key []byte
	var labelBytes float64
	drawn, rows := map[int][]block.Ref{}, drawRows(f.Rows, seriesDraws)
	err = index.Match(ctx, &series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64}, func(e block.Entry) bool {
		ref, ls := e.Ref(), labels.EmptyLabels()
		if len(selectors) > 0 {
			ls = e.TemporaryLabels()
		}
		key = append(key[:0], byte((ref.MinT-f.MinT)/step), byte((ref.MaxT-f.MinT)/step))
		if hasGaps(ref) {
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
		for ; len(rows) > 0 && rows[0] < ref.FirstRow+ref.Rows; rows = rows[1:] {
			drawn[at] = append(drawn[at], ref)
		}
		g := &groups[at]
		g.minT, g.maxT, g.share = min(g.minT, ref.MinT), max(g.maxT, ref.MaxT), g.share+float64(ref.Rows)/float64(f.Rows)
		g.labelShare, labelBytes = g.labelShare+float64(ls.ByteSize()), labelBytes+float64(ls.ByteSize())
		g.seriesShare += 1 / float64(f.Series)
		return true
	})
	if err != nil {
		return nil, err
	}
	scan := newTimeScan(index)
	defer scan.close()
	for at, g := range groups {
		groups[at].labelShare /= max(labelBytes, 1)
		refs := drawn[at]
		n := min(perGroup, len(refs))
		if len(refs) > 1 && hasGaps(refs[0]) {
			n = max(n, 1)
		}
		var parts []seriesGroup
		var previous block.Ref
		for i := range n {
			if ref := refs[(2*i+1)*len(refs)/(2*n)]; ref != previous {
				if parts, err = divideLike(scan, ref, g.labels, g.share/float64(n)); err != nil {
					return nil, err
				}
				previous = ref
			}
			groups[at].share = 0
			groups = append(groups, parts...)
		}
	}
	return groups, nil
}

// divideLike divides a share of a file's rows among up to 64 time ranges, each with the same part of a series.
func divideLike(scan *timeScan, ref block.Ref, ls labels.Labels, share float64) (parts []seriesGroup, err error) {
	var row int64
	err = scan.each(ref, func(t, _ int64) {
		if row%(ref.Rows/64+1) == 0 {
			parts = append(parts, seriesGroup{labels: ls, minT: t})
		}
		last := &parts[len(parts)-1]
		row, last.maxT, last.share = row+1, t, last.share+share/float64(ref.Rows)
	})
	return parts, err
}
