package encoding

import (
	"slices"
	"testing"

	"herringbone/internal/seed"
)

func TestTimestampsGetTheSmallerEncoding(t *testing.T) {
	rnd := seed.Rand(t)
	p, err := TakePress(PressOptions{Dense: true, Thorough: true})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Release()
	p.levels = nil
	inflater := TakeInflater()
	defer inflater.Release()
	for _, c := range []struct {
		name     string
		interval func() int64
		aligned  bool
	}{
		{"few intervals", func() int64 { return 15_000 + 50*rnd.Int64N(3) }, true},
		{"jitter in microseconds", func() int64 { return MicrosPerMilli * (15_000 + rnd.Int64N(20)) }, true},
		{"nine random bits", func() int64 { return 15_000 + rnd.Int64N(512) }, false},
	} {
		times := make([]int64, 5760)
		for i := 1; i < len(times); i++ {
			times[i] = times[i-1] + c.interval()
		}
		aligned, packed := len(p.Compress(appendAlignedDelta(nil, times))), len(p.Compress(AppendDelta(nil, times)))
		page := p.packInts(times, true)
		if len(page.Bytes) != min(aligned, packed) || (aligned < packed) != c.aligned {
			t.Errorf("%s: the page has %d bytes, but %d aligned and %d packed", c.name, len(page.Bytes), aligned, packed)
		}
		got := make([]int64, len(times))
		body, err := inflater.Inflate(nil, page.Bytes, page.RawSize)
		if err == nil {
			err = DecodeDelta(got, body)
		}
		if err != nil || !slices.Equal(got, times) {
			t.Errorf("%s: the timestamps have changed: %v", c.name, err)
		}
	}
}

func TestGapsAndStartsOfLongSeriesWidenFewValues(t *testing.T) {
	var times []int64
	for range 2 {
		for i := range int64(4000) {
			times = append(times, i*15_000+i%3+i/2000*3_600_000)
		}
	}
	if n := len(appendAlignedDelta(nil, times)); n > len(times)*11/10 {
		t.Errorf("%d timestamps take %d bytes, want about one each", len(times), n)
	}
}

func TestEvenTimestampsStayPacked(t *testing.T) {
	p, err := TakePress(PressOptions{Dense: true, Thorough: true})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Release()
	p.levels = nil
	times := make([]int64, 8000)
	for i := range times {
		times[i] = int64(i%288) * 300_000
	}
	if got, want := p.packInts(times, true).RawSize, len(AppendDelta(nil, times)); got != want {
		t.Errorf("the page decompresses to %d bytes, want %d", got, want)
	}
}
