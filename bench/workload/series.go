// Package workload makes the samples that load programs write, and the remote-write
// requests that carry them.
//
// Life story: a Load describes node-exporter-like series by number, time and seed.
// Equal Loads make equal samples, whoever makes them and over however many
// connections. A host shows the series of Exporter, each with a signal of its own: a
// counter, a gauge, a bucket of a histogram. Feeds deals the series out to
// connections and encodes them as remote-write 1.0; a connection takes its requests
// from a Feed in the order of time.
// Cluster is the load of the Kubernetes benchmark: pods that come and go.
//
// Nothing here reads a clock or opens a connection.
package workload

import (
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"herringbone/storage/series"
)

// Shape says how a Load is sent.
type Shape struct {
	Connections       int // Each sends one request at a time.
	SamplesPerRequest int
	// MaxSkew is how far in the samples' time a connection may run ahead of the
	// slowest one. Senders are not further apart in life either, and Prometheus
	// refuses samples an hour behind its newest.
	MaxSkew time.Duration
	// Retries is how often one request is repeated after 429, 5xx or a broken
	// connection before the run is given up.
	Retries int
}

// DefaultShape is that of a Prometheus with its default queue, 16 shards wide.
func DefaultShape() Shape {
	return Shape{Connections: 16, SamplesPerRequest: 2000, MaxSkew: 30 * time.Minute, Retries: 20}
}

// signal makes the values of one series, one a step.
type signal interface {
	Next() float64
}

// maker makes a signal that draws from r and from nothing else.
type maker func(r *rand.Rand) signal

// constant never changes: sizes, versions, counters of what never happens.
type constant float64

func (c constant) Next() float64 { return float64(c) }

func always(v float64) maker { return func(*rand.Rand) signal { return constant(v) } }

// counter counts whole events: packets, bytes, operations.
type counter struct {
	r     *rand.Rand
	total float64
	mean  float64
	busy  float64 // Share of steps in which anything happens.
}

func counts(mean, busy float64) maker {
	return func(r *rand.Rand) signal {
		c := &counter{r: r, mean: mean * (0.5 + r.Float64()), busy: busy}
		c.total = math.Floor(c.mean * busy * 50_000 * r.Float64())
		return c
	}
}

func (c *counter) Next() float64 {
	if c.r.Float64() < c.busy {
		c.total += math.Floor(c.mean * (0.7 + 0.6*c.r.Float64()))
	}
	return c.total
}

// seconds is a counter of seconds with two decimals, as the kernel counts CPU.
type seconds struct {
	r     *rand.Rand
	ticks float64 // Hundredths of a second.
	mean  float64 // Ticks a step.
	noise float64 // Half the width of the increments, as a share of mean.
}

func cpuSeconds(share, noise float64) maker {
	return func(r *rand.Rand) signal {
		mean := share * 1500 * (0.8 + 0.4*r.Float64())
		return &seconds{r: r, ticks: math.Floor(mean * 50_000 * r.Float64()), mean: mean, noise: noise}
	}
}

func (s *seconds) Next() float64 {
	s.ticks += math.Round(s.mean * (1 - s.noise + 2*s.noise*s.r.Float64()))
	return s.ticks / 100
}

// walk is a gauge that wanders by whole units around its middle.
type walk struct {
	r      *rand.Rand
	at     float64 // In units.
	middle float64
	stride float64
	still  float64 // Share of steps without a change.
	unit   float64
	per    float64 // Values are at*unit/per: decimals stay exact.
}

func walks(middle, stride, still, unit, per float64) maker {
	return func(r *rand.Rand) signal {
		m := math.Floor(middle * (0.5 + r.Float64()))
		return &walk{r: r, at: m, middle: m, stride: stride, still: still, unit: unit, per: per}
	}
}

// pages is memory: multiples of 4 KiB.
func pages(middle, stride float64) maker { return walks(middle, stride, 0.2, 4096, 1) }

// decimals is a gauge with two decimals, such as the load average.
func decimals(middle, stride float64) maker { return walks(middle*100, stride*100, 0.1, 1, 100) }

func (w *walk) Next() float64 {
	if w.r.Float64() >= w.still {
		pull := (w.middle - w.at) * 0.05
		w.at = max(0, w.at+math.Round(pull+w.stride*(2*w.r.Float64()-1)))
	}
	return w.at * w.unit / w.per
}

// noise is a gauge in which every bit of the fraction is random.
type noise struct {
	r             *rand.Rand
	middle, width float64
}

func noises(middle, width float64) maker {
	return func(r *rand.Rand) signal { return &noise{r: r, middle: middle, width: width} }
}

func (n *noise) Next() float64 { return n.middle + n.width*n.r.Float64() }

// buckets replays one classic histogram. Every series of the histogram runs the
// same replay (same random numbers) and shows its own part of it, so that
// cumulative counts agree between series without shared state.
type buckets struct {
	r     *rand.Rand
	mean  []float64 // Observations a step, for each bucket.
	total []float64
	sum   float64
	le    int // Cumulative count up to this bucket; showSum for the sum.
}

const showSum = -1

func histogramPart(bounds []float64, perStep float64, le int) maker {
	return func(r *rand.Rand) signal {
		b := &buckets{r: r, mean: make([]float64, len(bounds)), total: make([]float64, len(bounds)), le: le}
		scale := perStep * (0.5 + r.Float64())
		for i := range bounds {
			// Most requests are in the middle; the slow tail is thin.
			d := float64(i) - float64(len(bounds))/3
			b.mean[i] = scale * math.Exp(-d*d/8)
			b.total[i] = math.Floor(b.mean[i] * 20_000)
			b.sum += b.total[i] * bounds[i] * 0.7
		}
		return b
	}
}

func (b *buckets) Next() float64 {
	var cumulative float64
	for i, m := range b.mean {
		n := math.Floor(2*m*b.r.Float64() + b.r.Float64())
		b.total[i] += n
		b.sum += n * 0.004 * float64(i+1) * (0.5 + b.r.Float64())
		if i <= b.le {
			cumulative += b.total[i]
		}
	}
	if b.le == showSum {
		return b.sum
	}
	return cumulative
}

// Member is one series of the fleet: what it is called and how its values go on.
type Member struct {
	labels []string // Name, value, name, value, … in Prometheus' order.
	Key    []byte   // The labels as remote-write 1.0 encodes them.
	kind   kind
	offset time.Duration // Of its host's scrapes, after the start of a step.
	jitter []int64       // For each step, in milliseconds. May be nil.
	signal signal
}

// fleet lists the first n series of as many hosts as that takes, for shard
// number shard of shards: every shards'th series.
func fleet(l Load, shard, shards int) []*Member {
	if l.Recording != nil {
		return l.Recording.members(l, shard, shards)
	}
	shown := Exporter()
	members := make([]*Member, 0, l.Series/shards+1)
	for i := shard; i < l.Series; i += shards {
		members = append(members, newMember(l, i/len(shown), shown[i%len(shown)]))
	}
	return members
}

func newMember(l Load, host int, e Exposed) *Member {
	m := &Member{kind: e.kind, labels: hostLabels(host, e)}
	for i := 0; i < len(m.labels); i += 2 {
		m.Key = series.AppendKeyLabel(m.Key, m.labels[i], m.labels[i+1])
	}
	// Hosts are scraped at their own times, always the same ones.
	stepMillis := uint64(l.Step.Milliseconds())
	m.offset = time.Duration(hash(l.Seed, host, "scrape")%stepMillis) * time.Millisecond
	m.signal = e.signal(rand.New(rand.NewPCG(l.Seed, hash(l.Seed, host, e.group))))
	return m
}

// HostName is the instance label of a host.
func HostName(host int) string { return fmt.Sprintf("node-%04d:9100", host) }

// hostLabels returns the sorted labels of one series: 8 to 10 of them.
func hostLabels(host int, e Exposed) []string {
	zone := string(rune('a' + host%3))
	pairs := [][2]string{
		{"__name__", e.Name},
		{"cluster", "prod-eu-west-1"},
		{"env", "production"},
		{"instance", HostName(host)},
		{"job", "node-exporter"},
		{"os", "linux"},
		{"region", "eu-west-1"},
		{"zone", "eu-west-1" + zone},
	}
	for i := 0; i < len(e.labels); i += 2 {
		pairs = append(pairs, [2]string{e.labels[i], e.labels[i+1]})
	}
	slices.SortFunc(pairs, func(a, b [2]string) int {
		if a[0] < b[0] {
			return -1
		}
		return 1
	})
	flat := make([]string, 0, 2*len(pairs))
	for _, p := range pairs {
		flat = append(flat, p[0], p[1])
	}
	return flat
}

func hash(seed uint64, host int, text string) uint64 {
	h := fnv.New64a()
	fmt.Fprintf(h, "%d/%d/%s", seed, host, text)
	return h.Sum64()
}

// kind is a metric's type.
type kind uint8

const (
	kindCounter   kind = 1
	kindGauge     kind = 2
	kindHistogram kind = 3
	kindInfo      kind = 6
)

// Exposed is one series that a host's exporter shows, without the labels that
// belong to the host.
type Exposed struct {
	Name   string
	kind   kind
	labels []string // Name, value, name, value, …
	// group seeds the signal: series of one group see the same random numbers.
	group  string
	signal maker
}

type exposition []Exposed

func (e *exposition) Add(k kind, name string, m maker, pairs ...string) {
	group := name + "\xff" + strings.Join(pairs, "\xff")
	*e = append(*e, Exposed{Name: name, kind: k, labels: pairs, group: group, signal: m})
}

// seriesPerHost is how many Exporter returns, so that series / seriesPerHost is the
// number of hosts.
const seriesPerHost = 200

// Exporter lists the series of one host. The mixture is that of node_exporter:
// a third CPU seconds, then counters, page-aligned memory, constants, gauges.
func Exporter() []Exposed {
	var e exposition
	e.cpu()
	e.network()
	e.disk()
	e.memory()
	e.filesystem()
	e.gauges()
	e.constants()
	e.requests()
	return e
}

func (e *exposition) cpu() {
	modes := []struct {
		name  string
		share float64
		noise float64
	}{
		{"idle", 0.85, 0.05}, {"user", 0.08, 0.5}, {"system", 0.04, 0.5}, {"iowait", 0.01, 1},
		{"softirq", 0.004, 1}, {"nice", 0.001, 1}, {"irq", 0, 0}, {"steal", 0, 0},
	}
	for cpu := range 8 {
		for _, m := range modes {
			e.Add(kindCounter, "node_cpu_seconds_total", cpuSeconds(m.share, m.noise), "cpu", strconv.Itoa(cpu), "mode", m.name)
		}
	}
}

func (e *exposition) network() {
	what := []struct {
		name       string
		mean, busy float64
	}{
		{"bytes", 900_000, 0.95}, {"packets", 1200, 0.95}, {"errs", 0, 0}, {"drop", 2, 0.02},
	}
	for _, device := range []string{"eth0", "eth1", "lo"} {
		for _, direction := range []string{"receive", "transmit"} {
			for _, w := range what {
				e.Add(kindCounter, "node_network_"+direction+"_"+w.name+"_total", counts(w.mean, w.busy), "device", device)
			}
		}
	}
}

func (e *exposition) disk() {
	for _, device := range []string{"nvme0n1", "nvme1n1", "sda"} {
		e.Add(kindCounter, "node_disk_read_bytes_total", counts(120_000, 0.3), "device", device)
		e.Add(kindCounter, "node_disk_written_bytes_total", counts(800_000, 0.9), "device", device)
		e.Add(kindCounter, "node_disk_reads_completed_total", counts(30, 0.3), "device", device)
		e.Add(kindCounter, "node_disk_writes_completed_total", counts(150, 0.9), "device", device)
		e.Add(kindCounter, "node_disk_io_time_seconds_total", cpuSeconds(0.05, 1), "device", device)
	}
}

func (e *exposition) memory() {
	moving := []string{
		"MemFree", "MemAvailable", "Cached", "Buffers", "Active", "Inactive", "Dirty", "AnonPages", "Mapped", "Slab",
		"KernelStack", "PageTables", "Shmem", "Committed_AS",
	}
	for i, name := range moving {
		stride := 30 * float64(1+i%5*i%5)
		e.Add(kindGauge, "node_memory_"+name+"_bytes", pages(500_000, stride))
	}
	still := []struct {
		name  string
		bytes float64
	}{
		{"MemTotal", 16 << 30}, {"SwapTotal", 4 << 30}, {"SwapFree", 4 << 30}, {"HugePages_Total", 0},
		{"VmallocTotal", 35184372087808}, {"DirectMap2M", 8 << 30},
	}
	for _, s := range still {
		e.Add(kindGauge, "node_memory_"+s.name+"_bytes", always(s.bytes))
	}
}

func (e *exposition) filesystem() {
	disks := [][2]string{{"/dev/nvme0n1p1", "/"}, {"/dev/nvme0n1p2", "/var"}, {"/dev/nvme1n1", "/srv"}, {"tmpfs", "/run"}}
	for _, d := range disks {
		at := []string{"device", d[0], "mountpoint", d[1]}
		e.Add(kindGauge, "node_filesystem_size_bytes", always(100<<30), at...)
		e.Add(kindGauge, "node_filesystem_free_bytes", walks(12_000_000, 40, 0.5, 4096, 1), at...)
		e.Add(kindGauge, "node_filesystem_avail_bytes", walks(11_000_000, 40, 0.5, 4096, 1), at...)
		e.Add(kindGauge, "node_filesystem_files", always(6_553_600), at...)
		e.Add(kindGauge, "node_filesystem_files_free", walks(6_000_000, 3, 0.7, 1, 1), at...)
	}
}

func (e *exposition) gauges() {
	e.Add(kindGauge, "node_load1", decimals(1.5, 0.3))
	e.Add(kindGauge, "node_load5", decimals(1.5, 0.1))
	e.Add(kindGauge, "node_load15", decimals(1.5, 0.04))
	for sensor := 1; sensor <= 8; sensor++ {
		e.Add(kindGauge, "node_hwmon_temp_celsius", walks(45, 1, 0.6, 1, 1),
			"chip", "platform_coretemp_0", "sensor", "temp"+strconv.Itoa(sensor))
	}
	for supply := range 6 {
		e.Add(kindGauge, "node_power_supply_current_ampere", noises(3, 2), "power_supply", "PSU"+strconv.Itoa(supply))
	}
	e.Add(kindCounter, "node_context_switches_total", counts(45_000, 1))
	e.Add(kindCounter, "node_intr_total", counts(30_000, 1))
	e.Add(kindGauge, "node_procs_running", walks(3, 2, 0.3, 1, 1))
	e.Add(kindGauge, "scrape_duration_seconds", noises(0.02, 0.01))
}

func (e *exposition) constants() {
	e.Add(kindGauge, "up", always(1))
	e.Add(kindGauge, "scrape_samples_scraped", always(seriesPerHost))
	e.Add(kindGauge, "node_boot_time_seconds", always(1_700_000_123))
	e.Add(kindInfo, "node_uname_info", always(1), "release", "6.1.0-28-amd64")
	e.Add(kindInfo, "node_exporter_build_info", always(1), "version", "1.8.2")
	e.Add(kindGauge, "node_time_zone_offset_seconds", always(0), "time_zone", "UTC")
}

// requestBounds are the upper bounds of the request histogram; the last is +Inf.
func requestBounds() []float64 {
	return []float64{0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10}
}

func (e *exposition) requests() {
	const name = "http_request_duration_seconds"
	bounds := requestBounds()
	for _, handler := range []string{"/api/v1/query", "/metrics"} {
		first := len(*e)
		for i, b := range bounds {
			le := strconv.FormatFloat(b, 'g', -1, 64)
			if i == len(bounds)-1 {
				le = "+Inf"
			}
			e.Add(kindHistogram, name+"_bucket", histogramPart(bounds, 20, i), "handler", handler, "le", le)
		}
		e.Add(kindHistogram, name+"_count", histogramPart(bounds, 20, len(bounds)-1), "handler", handler)
		e.Add(kindHistogram, name+"_sum", histogramPart(bounds, 20, showSum), "handler", handler)
		for i := range (*e)[first:] {
			(*e)[first+i].group = name + handler
		}
	}
}
