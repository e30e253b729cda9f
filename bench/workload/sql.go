package workload

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/golang/snappy"

	"herringbone/storage/series"
)

// The metrics that questions ask about.
const (
	MetricCPU     = "node_cpu_seconds_total"
	MetricLatency = "request_latency_seconds"
	MetricSensor  = "node_hwmon_temp_celsius"
	MetricYear    = "year_temperature"
)

// SQLExporter lists the series of one host: a third CPU seconds, then counters,
// gauges in pages and with two decimals, random numbers, constants.
func SQLExporter() []Exposed {
	var e exposition
	modes := []string{"idle", "user", "system", "iowait", "softirq", "nice", "irq", "steal"}
	shares := []float64{0.85, 0.08, 0.04, 0.01, 0.004, 0.001, 0, 0}
	for cpu := range 2 {
		for i, mode := range modes {
			e.Add(kindCounter, MetricCPU, "", cpuSeconds(2*shares[i], 0.5), "cpu", strconv.Itoa(cpu), "mode", mode)
		}
	}
	for _, method := range []string{"GET", "POST", "PUT"} {
		for _, code := range []string{"200", "400", "404", "500"} {
			e.Add(kindCounter, "http_requests_total", "", counts(400, 0.8), "method", method, "code", code)
		}
	}
	for _, kind := range []string{"free", "cached", "buffers", "active", "swap"} {
		e.Add(kindGauge, "node_memory_bytes", "", pages(1e6, 4000), "kind", kind)
	}
	for i := range 4 {
		e.Add(kindGauge, "node_filesystem_avail_bytes", "", pages(3e7, 200), "device", fmt.Sprintf("/dev/sd%c1", 'a'+i))
	}
	for i := range 3 {
		e.Add(kindCounter, "node_network_receive_bytes_total", "", counts(2e6, 1), "device", fmt.Sprintf("eth%d", i))
		e.Add(kindGauge, MetricLatency, "", noises(0.05, 0.2), "route", []string{"/", "/api", "/login"}[i])
		e.Add(kindGauge, MetricSensor, "", decimals(45, 1), "sensor", "temp"+strconv.Itoa(i+1))
	}
	e.Add(kindGauge, "node_load1", "", decimals(1.5, 0.3))
	e.Add(kindGauge, "node_load5", "", decimals(1.5, 0.1))
	e.Add(kindGauge, "up", "", always(1))
	e.Add(kindGauge, "node_boot_time_seconds", "", always(1_700_000_123))
	return e
}

// sqlMember is one series with its own rhythm.
type sqlMember struct {
	*Member
	next int64 // Time of the next sample, ms.
	step int64 // ms.
}

// sqlFleet lists the series of shard number shard of shards, those of the year
// first; years is their number.
func sqlFleet(l SQLLoad, shard, shards int) (members []*sqlMember, years int) {
	for i := shard; i < l.YearSeries; i += shards {
		e := Exposed{Name: MetricYear, group: MetricYear, signal: decimals(18, 0.2)}
		members = append(members, newSQLMember(l, i, e, l.start(), yearGap, "weather"))
	}
	years = len(members)
	shown := SQLExporter()
	for i := shard; i < l.Series; i += shards {
		members = append(members, newSQLMember(l, i/len(shown), shown[i%len(shown)], l.End.Add(-time.Duration(l.Days)*Day), l.Step(), "node"))
	}
	return members, years
}

func newSQLMember(l SQLLoad, host int, e Exposed, start time.Time, step time.Duration, job string) *sqlMember {
	pairs := [][]string{
		{"__name__", e.Name}, {"dc", []string{"ams1", "fra1", "lhr1"}[host%3]},
		{"instance", SQLInstance(host)}, {"job", job},
	}
	pairs = slices.AppendSeq(pairs, slices.Chunk(e.labels, 2))
	slices.SortFunc(pairs, slices.Compare)
	m := &Member{labels: slices.Concat(pairs...), kind: kindGauge}
	for _, p := range pairs {
		m.Key = series.AppendKeyLabel(m.Key, p[0], p[1])
	}
	m.signal = e.signal(rand.New(rand.NewPCG(l.Seed, hash(l.Seed, host, e.group))))
	// Hosts are scraped at their own times.
	offset := int64(hash(l.Seed, host, "scrape") % uint64(step.Milliseconds()))
	return &sqlMember{Member: m, next: start.UnixMilli() + offset, step: step.Milliseconds()}
}

func SQLInstance(host int) string { return fmt.Sprintf("node-%04d:9100", host) }

// sqlShard makes the requests of one connection: minute after minute, of every
// series what falls into it. A step of its feed is a minute.
type sqlShard struct {
	load    SQLLoad
	members []*sqlMember
	years   int // Members that begin with the load; the others begin with firstTick.
	enc     encoder
	size    int // Samples a request, about.

	tick, at int // Minute and member to come.
	packed   []byte
}

func NewSQLShard(l SQLLoad, size, index, shards int) *sqlShard {
	s := &sqlShard{load: l, enc: &EncoderOne{}, size: size}
	s.members, s.years = sqlFleet(l, index, shards)
	return s
}

func (s *sqlShard) Next(until int) (Request, bool) {
	until = min(until, s.load.Ticks())
	s.skip()
	if s.tick >= until || len(s.members) == 0 {
		return Request{}, false
	}
	b := Request{Step: s.tick}
	for b.Samples < s.size && s.tick < s.load.Ticks() {
		b.Samples += s.minute(s.members[s.at])
		s.at++
		s.skip()
	}
	if b.Samples == 0 {
		return Request{}, false
	}
	s.packed = snappy.Encode(s.packed[:cap(s.packed)], s.enc.Request())
	b.Bytes = s.packed
	return b, true
}

// skip goes on to the next minute in which a member is left.
func (s *sqlShard) skip() {
	if s.tick < s.load.firstTick() {
		if s.years == 0 {
			s.tick = s.load.firstTick()
		} else if s.at >= s.years {
			s.tick, s.at = s.tick+1, 0
		}
		return
	}
	if s.at >= len(s.members) {
		s.tick, s.at = s.tick+1, 0
	}
}

// minute adds the samples of m in the current minute.
func (s *sqlShard) minute(m *sqlMember) (samples int) {
	end := s.load.start().Add(time.Duration(s.tick+1) * yearGap).UnixMilli()
	for m.next < end {
		s.enc.Add(m.Member, m.next, m.signal.Next())
		m.next += m.step
		samples++
	}
	return samples
}

// SQLLoad says which samples bench sql asks about: many series over some days,
// and few series over a year at one sample a minute. Equal SQLLoads make equal
// samples. All of them are before End, and the newest are near it.
type SQLLoad struct {
	Rows       int64     `json:"rows"`   // Of all series, about: the step is cut to whole milliseconds.
	Series     int       `json:"series"` // Without those of the year.
	Days       int       `json:"days"`
	YearSeries int       `json:"year_series"`
	YearDays   int       `json:"year_days"` // How long the year is; shorter in tests.
	Seed       uint64    `json:"seed"`
	End        time.Time `json:"end"` // Whole minute; zero is the current one.
}

// DefaultSQLLoad is the load of the published figures.
func DefaultSQLLoad() SQLLoad {
	return SQLLoad{Rows: 205_000_000, Series: 1000, Days: 30, YearSeries: 200, YearDays: 365, Seed: 1}
}

const (
	Day     = 24 * time.Hour
	yearGap = time.Minute // Between two samples of a series of the year.
)

// Validate checks the bounds. Errors wrap series.ErrInvalid.
func (l SQLLoad) Validate() error {
	switch {
	case l.Rows > maxSamples:
		return series.Errorf(series.ErrInvalid, "--rows is %d, but the maximum is %d", l.Rows, maxSamples)
	case l.Series < SQLHostSeries || l.Series > MaxSeries:
		return series.Errorf(series.ErrInvalid, "--series is %d, but must be between %d and %d", l.Series, SQLHostSeries, MaxSeries)
	case l.YearSeries < 1 || l.YearSeries > 1000:
		return series.Errorf(series.ErrInvalid, "--year-series is %d, but must be between 1 and 1000", l.YearSeries)
	case l.Days < 1 || l.YearDays < l.Days || l.YearDays > 3660:
		return series.Errorf(series.ErrInvalid, "--days (%d) must be between 1 and --year-days (%d), which must be at most 3660", l.Days, l.YearDays)
	case l.Step() < 100*time.Millisecond || l.Step() > time.Hour:
		return series.Errorf(series.ErrInvalid, "--rows is %d, of which --year-series uses %d; the other %d series would have a sample every %v, but the interval must be between 100ms and 1h",
			l.Rows, l.yearRows(), l.Series, l.Step())
	}
	return nil
}

func (l SQLLoad) yearRows() int64 {
	return int64(l.YearSeries) * int64(l.YearDays) * int64(Day/yearGap)
}

// Step is the time between two samples of a series that is not the year's.
func (l SQLLoad) Step() time.Duration {
	each := max(0, l.Rows-l.yearRows()) / int64(max(l.Series, 1))
	return (time.Duration(l.Days) * Day / time.Duration(max(each, 1))).Truncate(time.Millisecond)
}

// Aligned sets the end, if there is none.
func (l SQLLoad) Aligned(now time.Time) SQLLoad {
	if l.End.IsZero() {
		l.End = now
	}
	l.End = l.End.UTC().Truncate(yearGap)
	return l
}

func (l SQLLoad) start() time.Time { return l.End.Add(-time.Duration(l.YearDays) * Day) }

// Ticks are the whole minutes of the load, in which samples are sent.
func (l SQLLoad) Ticks() int { return l.YearDays * int(Day/yearGap) }

// firstTick is the tick in which the series begin that are not the year's.
func (l SQLLoad) firstTick() int { return (l.YearDays - l.Days) * int(Day/yearGap) }

// LoadFile says, in a data directory, which load is wholly in it.
const LoadFile = "load.json"

// ReadSQLLoad returns the load that a directory holds; false if it holds none.
func ReadSQLLoad(dir string) (l SQLLoad, ok bool, err error) {
	text, err := os.ReadFile(filepath.Join(dir, LoadFile))
	if errors.Is(err, fs.ErrNotExist) {
		return l, false, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &l)
	}
	if err != nil {
		return l, false, fmt.Errorf("read load: %w", err)
	}
	return l, true, l.Validate()
}

// SQLHostSeries is how many series a host of bench sql shows.
const SQLHostSeries = 50
