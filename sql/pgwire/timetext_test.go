package pgwire

import (
	"fmt"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"herringbone/internal/seed"
)

func TestTimestampTextAgreesWithLayouts(t *testing.T) {
	rng := seed.Rand(t)
	b := array.NewTimestampBuilder(memory.DefaultAllocator, &arrow.TimestampType{Unit: arrow.Microsecond, TimeZone: "UTC"})
	for range 2000 {
		unit := []int64{1, 10, 1000, 1e6, 1e7}[rng.IntN(5)]
		b.Append(arrow.Timestamp(int64(rng.Uint64()) >> (1 + rng.IntN(20)) / unit * unit))
	}
	times := b.NewTimestampArray()
	for offset, layout := range map[int]string{0: "-07", -8 * 3600: "-07", 19800: "-07:00", -12600: "-07:00", 3208: "-07:00:00", -17762: "-07:00:00"} {
		zone := time.FixedZone("", offset)
		encode := timestampEncoder(times, zone)
		for i, v := range times.Values() {
			at := time.UnixMicro(int64(v)).In(zone)
			year, era := at.Year(), ""
			if year <= 0 {
				year, era = 1-year, " BC"
			}
			want := fmt.Sprintf("%04d%s%s", year, at.Format("-01-02 15:04:05.999999"+layout), era)
			if got := string(encode(nil, i)); got != want {
				t.Fatalf("%s, want %s", got, want)
			}
		}
	}
}
