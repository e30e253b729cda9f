package sqlrows

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// unflushedModel is what tables must show, whether samples are in memory or in files.
type unflushedModel struct {
	*rig
	rng  *rand.Rand
	all  []labels.Labels
	seen map[string]map[int64]float64 // By series and time.
	now  int64
}

// put writes points, of which the later ones win, but for staleness markers.
func (m *unflushedModel) put(points ...point) {
	m.t.Helper()
	m.write(points...)
	for _, p := range points {
		key := p.ls.String()
		if m.seen[key] == nil {
			m.seen[key] = map[int64]float64{}
		}
		if old, ok := m.seen[key][p.t]; !ok || value.IsStaleNaN(old) || !value.IsStaleNaN(p.v) {
			m.seen[key][p.t] = p.v
		}
	}
}

// scrape writes the next n samples of all series.
func (m *unflushedModel) scrape(n int) {
	m.t.Helper()
	var points []point
	for range n {
		m.now += 15_000
		for i, ls := range m.all {
			points = append(points, point{ls, m.now + int64(i%7)*900, float64(m.rng.IntN(1000))})
		}
	}
	m.put(points...)
}

// unflushedScrapes are more than is handed over without files.
const unflushedScrapes = 400

// step does one of the things that happen to samples.
func (m *unflushedModel) step() string {
	m.t.Helper()
	ls := m.all[m.rng.IntN(len(m.all))]
	times := make([]int64, 0, len(m.seen[ls.String()]))
	for t := range m.seen[ls.String()] {
		times = append(times, t)
	}
	slices.Sort(times)
	some := func() int64 { return start + m.rng.Int64N(m.now-start) }
	switch m.rng.IntN(14) {
	case 0, 1, 2:
		m.scrape(1)
		return "scrape"
	case 3, 4, 5:
		for range 5 {
			if len(times) > 0 {
				m.put(point{ls, times[m.rng.IntN(len(times))], float64(m.rng.IntN(1000))})
			}
		}
		return "overwrite"
	case 6, 7, 8:
		for range 20 {
			m.put(point{ls, some(), float64(m.rng.IntN(1000))})
		}
		return "late samples"
	case 9, 10:
		stale := math.Float64frombits(value.StaleNaN)
		m.put(point{ls, some(), stale}, point{ls, m.now + 20_000, stale})
		return "staleness markers"
	case 11:
		ls = labels.FromStrings("__name__", "m", "host", "new", "x"+strconv.Itoa(len(m.all)), "1")
		m.all = append(m.all, ls)
		m.put(point{ls, m.now, 1})
		return "another label"
	case 12:
		from, host := some(), ls.Get("host")
		if _, err := m.store.Delete(m.t.Context(), tenant, from, from+60_000, []*labels.Matcher{matcher(labels.MatchEqual, "host", host)}); err != nil {
			m.t.Fatal(err)
		}
		for _, ls := range m.all {
			if ls.Get("host") != host {
				continue
			}
			for t := range m.seen[ls.String()] {
				if t >= from && t <= from+60_000 {
					delete(m.seen[ls.String()], t)
				}
			}
		}
		m.scrape(unflushedScrapes)
		return "delete"
	default:
		m.flush()
		m.check("flush")
		m.scrape(unflushedScrapes)
		return "flush"
	}
}

// want is what a table has, of samples or of the metric m, as rows of host, time and value.
func (m *unflushedModel) want(metric string) []string {
	type row struct {
		host string
		t    int64
		v    float64
	}
	var list []row
	for _, ls := range m.all {
		if metric != "samples" && ls.Get("__name__") != metric {
			continue
		}
		for t, v := range m.seen[ls.String()] {
			if !value.IsStaleNaN(v) {
				list = append(list, row{ls.Get("host"), t, v})
			}
		}
	}
	slices.SortFunc(list, func(a, b row) int {
		return cmp.Or(cmp.Compare(a.host, b.host), cmp.Compare(a.t, b.t), cmp.Compare(a.v, b.v))
	})
	out := make([]string, len(list))
	for i, r := range list {
		out[i] = fmt.Sprintf("%s|%d|%v", r.host, r.t, r.v)
	}
	return out
}

func (m *unflushedModel) check(after string) {
	m.t.Helper()
	for _, from := range [][2]string{{"m", ""}, {"samples", " WHERE __name__ <> 'busy'"}, {"samples", " WHERE __name__ IN ('m', 'other')"}} {
		table, where := from[0], from[1]
		got := m.mustAsk(sql.Request{SQL: "SELECT host, epoch_ms(time), value::BIGINT FROM " + table + where + " ORDER BY ALL"})
		if diff := gocmp.Diff(m.want(table), got); diff != "" {
			m.t.Fatalf("%s%s after %s (-want +got):\n%.3000s", table, where, after, diff)
		}
	}
}

// TestUnflushedRows compares SQL over memory, and over the same samples after a flush, with a model, while
// samples are written, late or again, deleted and flushed, and other ones are written all the time.
func TestUnflushedRows(t *testing.T) {
	m := &unflushedModel{rig: newRig(t, nil), rng: seed.Rand(t), seen: map[string]map[int64]float64{}, now: start}
	for i := range 60 {
		m.all = append(m.all, labels.FromStrings("__name__", []string{"m", "other"}[i%6/5], "host", "h"+strconv.Itoa(i)))
	}
	m.scrape(unflushedScrapes)
	ctx, stop := context.WithCancel(t.Context())
	var busy atomic.Int64
	var writer sync.WaitGroup
	writer.Go(func() {
		key := series.AppendKey(nil, labels.FromStrings("__name__", "busy"))
		for i := int64(1); ctx.Err() == nil; i++ {
			b := &series.Batch{Entries: []series.Entry{{Key: key, Samples: 1}}, Samples: []series.Sample{{T: start + i*100, V: 1}}}
			if _, err := m.store.Append(context.Background(), tenant, b); err != nil {
				t.Error(err)
				return
			}
			busy.Store(i)
		}
	})
	defer writer.Wait()
	defer stop()
	m.check("the first scrapes")
	for range tier.Size(1, 8, 8) {
		done := m.step()
		for m.rng.IntN(2) == 0 {
			done += ", " + m.step()
		}
		before := busy.Load()
		n, err := strconv.ParseInt(m.mustAsk(sql.Request{SQL: "SELECT count(*) FROM samples WHERE __name__ = 'busy'"})[0], 10, 64)
		if after := busy.Load() + 1; err != nil || n < before || n > after {
			t.Fatalf("after %s: %d rows of a metric that is written to, want %d to %d: %v", done, n, before, after, err)
		}
		m.check(done)
	}
	m.flush()
	m.check("the last flush")
}

// withOthers is a store that asks other nodes for what they have in memory.
type withOthers struct{ sql.Store }

func (withOthers) AsksOthers(series.Tenant) bool { return true }

// TestUnflushedRowsOfOthers: what other nodes send is not kept for the next statement.
func TestUnflushedRowsOfOthers(t *testing.T) {
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) { o.Store = withOthers{o.Store} })
	m := &unflushedModel{rig: r, rng: seed.Rand(t), seen: map[string]map[int64]float64{}, now: start}
	for i := range 60 {
		m.all = append(m.all, labels.FromStrings("__name__", "m", "host", "h"+strconv.Itoa(i)))
	}
	m.scrape(unflushedScrapes)
	m.check("the first scrapes")
	m.scrape(1)
	m.check("another scrape")
}

// The budget has room to select the series once and write them to a file, but not to select them twice.
func TestUnflushedSeriesAreReservedOnce(t *testing.T) {
	memoryBudget, err := budget.NewBudget(budget.BudgetOptions{Size: 40_000_000})
	if err != nil {
		t.Fatal(err)
	}
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) { o.Memory = memoryBudget })
	points := make([]point, 25_000)
	for i := range points {
		points[i] = point{labels.FromStrings("__name__", "m", "host", strconv.Itoa(i)), start, 1}
	}
	r.write(points...)
	r.counts("unflushed", map[string]string{"SELECT count(*) FROM samples": "25000"})
	if n := memoryBudget.Reserved(); n != 0 {
		t.Errorf("%d bytes are still reserved", n)
	}
}

// The metric outgrows the budget after a wide statement has written its file.
func TestNarrowStatementIsNotChargedForTheMetric(t *testing.T) {
	tier.In(t, tier.Normal)
	memoryBudget, err := budget.NewBudget(budget.BudgetOptions{Size: 40_000_000})
	if err != nil {
		t.Fatal(err)
	}
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) { o.Memory = memoryBudget })
	points := make([]point, 100_000)
	for i := range points {
		points[i] = point{labels.FromStrings("__name__", "m", "host", strconv.Itoa(i)), start, 1}
	}
	r.write(points[:25_000]...)
	r.counts("wide", map[string]string{"SELECT count(*) FROM m": "25000"})
	r.write(points[25_000:]...)
	r.counts("narrow", map[string]string{"SELECT count(*) FROM m WHERE host = '7'": "1"})
}
