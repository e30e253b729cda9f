package plan

import (
	"math/rand/v2"
	"testing"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/series"
)

// A store whose samples of 8,000 days were flushed to a file a day and tag bucket,
// as it was done once, becomes a few files in a few jobs that read each row a few
// times.
func TestShatteredStoreBecomesFewFiles(t *testing.T) {
	tier.In(t, tier.Normal)
	tier.WithoutRace(t, "its input is very large")
	rng := rand.New(rand.NewPCG(1, 2))
	l := DefaultLevels()
	l.MemoryBytes = 192 << 20
	m := newModel(t, rng, l)
	m.now = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC).UnixMilli()
	m.rowSize = 600
	m.in.Keep = func(series.Tenant) time.Duration { return 0 }
	for day := range int64(8_000) {
		var rows []row
		for range 7 {
			rows = append(rows, row{series: rng.IntN(12), t: m.now - day*series.DayMillis - rng.Int64N(series.DayMillis)})
		}
		m.write("default", 8, rows, 0)
	}
	before, jobs, read := len(m.live), 0, 0
	m.now += 2 * series.DayMillis
	for {
		plan, s := m.plan()
		if len(plan) == 0 {
			break
		}
		j := plan[0]
		jobs++
		for _, in := range j.Inputs {
			read += len(m.live[in.ID].rows)
		}
		m.run(j, s)
	}
	t.Logf("%d files became %d by %d jobs, which read %d rows", before, len(m.live), jobs, read)
	if len(m.live) > 60 || jobs > 60 || read > 4*8_000*7 {
		t.Errorf("%d files became %d by %d jobs, which read %d rows", before, len(m.live), jobs, read)
	}
	m.check()
	m.checkDisjoint()
}
