package block

import (
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

func TestIdlePagesAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pageBytes = 1 << 10
		c := NewCache(1 << 30)
		c.earned = 1 << 30
		take := func(file string, partial bool) *cacheEntry {
			return orPanic(c.take(cacheKey{file: file, partial: partial}, func(d *decoded) error {
				d.body = append(fitBuffer(d.body, pageBytes)[:0], file...)
				return nil
			}))
		}
		c.give(take("used again", false))
		c.give(take("idle", false))
		c.give(take("idle and partial", true))
		held := take("held", false)
		time.Sleep(time.Minute)
		c.give(take("used again", false))

		c.DropIdle(time.Now())
		if !c.has("used again", 0, 0) || c.Stats().Bytes != pageBytes+cacheEntryBytes {
			t.Errorf("%d bytes are cached, want only the page that was used again", c.Stats().Bytes)
		}
		if c.earned != initialCacheBytes {
			t.Errorf("pages that are read once can still use %d bytes", c.earned)
		}
		c.give(take("new", false))
		if string(held.page.body) != "held" {
			t.Errorf("a page in use was overwritten with %q", held.page.body)
		}
		c.give(held)

		c.DropIdle(time.Now().Add(time.Second))
		if spare := len(c.whole.spare) + len(c.partial.spare); c.Stats().Bytes != 0 || spare != 0 {
			t.Errorf("%d bytes and %d spare pages are left", c.Stats().Bytes, spare)
		}
	})
}

func TestRarelyChangingPagesAreCachedAsRuns(t *testing.T) {
	t.Parallel()
	const scrapes = 700
	rnd := seed.Rand(t)
	values := []float64{0, math.Copysign(0, -1), math.NaN(), math.Float64frombits(value.StaleNaN), 0.1}
	all := scrapedSeries(rnd, 10, 4, scrapes)
	for n, s := range all {
		v := 1.0
		for i := range scrapes {
			if rnd.IntN(200) == 0 {
				v = values[rnd.IntN(len(values))]
			}
			s.s.Times[i], s.s.Values[i] = start+int64(i)*15_000, v
		}
		if n == 0 {
			s.s.Starts = slices.Repeat([]int64{start - 1}, scrapes)
		}
	}
	f := write(t, Options{PageRows: 3000}, all)
	for _, wholePages := range []bool{false, true} {
		r := f.open(t)
		r.file.Cache = NewCache(1 << 30)
		for range 5 {
			for i, ref := range allRefs(&r.File) {
				from := rnd.IntN(scrapes)
				last := from + rnd.IntN(scrapes-from)
				var got, want series.Samples
				want.AppendRange(all[i].s, from, last+1)
				s := r.Scan(all[i].s.Times[from], all[i].s.Times[last])
				s.pages.wide = wholePages
				err := s.Read(ref, &got)
				s.Close()
				if d := diffSamples(&want, &got); err != nil || d != "" {
					t.Fatalf("series %d: %v %s", i, err, d)
				}
			}
		}
		if bytes, rows := r.file.Cache.Stats().Bytes, int64(len(all)*scrapes); bytes > 2*rows {
			t.Errorf("whole pages: %t: %d rows use %d bytes", wholePages, rows, bytes)
		}
	}
}

func TestPageBuffersFitTheirContents(t *testing.T) {
	t.Parallel()
	rnd := seed.Rand(t)
	sizes := []int{0, minBufferBytes, minBufferBytes + 1, maxBufferBytes, maxBufferBytes + 1}
	for range 1000 {
		sizes = append(sizes, rnd.IntN(maxBufferBytes>>rnd.IntN(14)))
	}
	b := make([]byte, 1000) // Of no class.
	for _, n := range sizes {
		b = fitBuffer(b, n)
		if len(b) != n || cap(b) > max(n+n/4, minBufferBytes) {
			t.Fatalf("the buffer for %d bytes has length %d and capacity %d", n, len(b), cap(b))
		}
	}
}
