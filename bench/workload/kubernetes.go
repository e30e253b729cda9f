package workload

import (
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/series"
)

// Cluster describes a Kubernetes cluster that Prometheus scrapes. It has a fixed number of slots, and each slot runs one
// pod at a time. Pods and their samples are computed from the seed on demand, so the history is never held in memory.
type Cluster struct {
	Pods     int       // Running at any time.
	End      time.Time // Of the last scrape.
	Duration time.Duration
	Interval time.Duration // Between scrapes.
	Seed     uint64
}

const (
	SeriesPerPod = 100

	podsPerApp, podsPerNode  = 10, 30
	permanentPodsPerApp      = 3
	minLifetime, maxLifetime = 12 * time.Hour, 96 * time.Hour
	releaseInterval          = 4 * 24 * time.Hour // Between two images of an application.
	maxJitter                = 20                 // Milliseconds.
)

// Validate checks the bounds. Errors wrap series.ErrInvalid.
func (c Cluster) Validate() error {
	switch {
	case c.Pods < 1 || c.Pods > MaxSeries/SeriesPerPod:
		return series.Errorf(series.ErrInvalid, "--pods is %d, but must be between 1 and %d", c.Pods, MaxSeries/SeriesPerPod)
	case c.Interval < time.Second || c.Interval > time.Hour || c.Interval%time.Second != 0:
		return series.Errorf(series.ErrInvalid, "--interval is %v, but must be a whole number of seconds between 1s and 1h", c.Interval)
	case c.Duration < c.Interval || int64(c.Pods)*SeriesPerPod*int64(c.Scrapes()) > maxSamples:
		return series.Errorf(series.ErrInvalid, "--duration is %v, but must be at least --interval and produce at most %d samples", c.Duration, maxSamples)
	case c.Time(-1).Unix() < 0 || c.End.Nanosecond() != 0:
		return series.Errorf(series.ErrInvalid, "--end must be a whole second, and at least --duration after 1970")
	}
	return nil
}

func (c Cluster) String() string {
	return fmt.Sprintf("%d pods, %d active series, %d scrapes; repeat with --pods=%d --duration=%v --interval=%v --seed=%d --end=%s",
		c.Pods, c.Pods*SeriesPerPod, c.Scrapes(), c.Pods, c.Duration, c.Interval, c.Seed, c.End.UTC().Format(time.RFC3339))
}

// Scrapes is the number of times that each slot is scraped. Scrapes are numbered from 0.
func (c Cluster) Scrapes() int { return int(c.Duration / c.Interval) }

// Time is when a scrape is complete. Its samples are less than Spread older.
func (c Cluster) Time(scrape int) time.Time {
	return c.End.Add(time.Duration(scrape+1-c.Scrapes()) * c.Interval)
}

// Spread is the period over which the targets of one scrape are distributed. It is shorter than PromQL's lookback, so
// a selector that is evaluated at Time finds the samples even if the interval is long.
func (c Cluster) Spread() time.Duration { return min(c.Interval, time.Minute) }

// Samples is the number of samples, not counting staleness markers.
func (c Cluster) Samples() int64 { return int64(c.Pods) * SeriesPerPod * int64(c.Scrapes()) }

// Namespaces returns the namespaces that have pods: 50, unless there are fewer applications.
func (c Cluster) Namespaces() (names []string) {
	for app := range min((c.Pods+podsPerApp-1)/podsPerApp, len(teams)*len(environments)) {
		names = append(names, namespaceOf(app))
	}
	return names
}

func namespaceOf(app int) string {
	return teams[app%len(teams)] + "-" + environments[app/len(teams)%len(environments)]
}

// Pod is one pod of a Cluster.
type Pod struct {
	Name, Namespace string
	First, End      int // Its first scrape, and the scrape after its last.

	cluster Cluster
	seed    uint64
	age     time.Duration     // At the first scrape.
	values  map[string]string // For the variables in podSeries.
	targets [targetKinds]uint64
}

// PodAt returns the pod that runs in a slot during a scrape.
func (c Cluster) PodAt(slot, scrape int) *Pod {
	r := c.random("slot", slot)
	p := &Pod{cluster: c, End: c.Scrapes(), age: time.Duration(r.Int64N(int64(30 * Day)))}
	generation := 0
	if slot%podsPerApp >= permanentPodsPerApp {
		lifetime := minLifetime + time.Duration(r.Int64N(int64(maxLifetime-minLifetime)))
		phase := p.age % lifetime
		generation = int((time.Duration(scrape)*c.Interval + phase) / lifetime)
		born := time.Duration(generation)*lifetime - phase // Relative to scrape 0.
		p.First = max(0, int((born+c.Interval-1)/c.Interval))
		p.End = min(p.End, int((born+lifetime+c.Interval-1)/c.Interval))
		p.age = time.Duration(p.First)*c.Interval - born
	}
	p.seed = hash(c.Seed, slot, fmt.Sprint("pod ", generation))
	p.describe(slot/podsPerApp, generation*podsPerApp+slot%podsPerApp)
	return p
}

// AllPods returns every pod that ever runs in a namespace, or in the whole cluster if namespace is empty.
func (c Cluster) AllPods(namespace string) iter.Seq[*Pod] {
	return func(yield func(*Pod) bool) {
		for slot := range c.Pods {
			if namespace != "" && namespace != namespaceOf(slot/podsPerApp) {
				continue
			}
			for scrape := 0; scrape < c.Scrapes(); {
				p := c.PodAt(slot, scrape)
				if !yield(p) {
					return
				}
				scrape = p.End
			}
		}
	}
}

func (c Cluster) random(kind string, n int) *rand.Rand {
	return rand.New(rand.NewPCG(c.Seed, hash(c.Seed, n, kind)))
}

// describe chooses the names and addresses of the nth pod of an application.
func (p *Pod) describe(app, n int) {
	c, r := p.cluster, rand.New(rand.NewPCG(p.seed, 0))
	a := c.random("application", app)
	subject := subjects[a.IntN(len(subjects))]
	name := subject + "-" + roles[a.IntN(len(roles))]
	version := int((time.Duration(p.First)*c.Interval - p.age + 30*Day + time.Duration(a.Int64N(int64(releaseInterval)))) / releaseInterval)
	release := c.random(fmt.Sprint("release ", version), app)
	replicaSet := name + "-" + randomText(release, nameAlphabet, 10)
	p.Namespace, p.Name = namespaceOf(app), replicaSet+"-"+podSuffix(a, n)

	node := r.IntN(c.nodes())
	podIP := fmt.Sprintf("100.%d.%d.%d", 64+r.IntN(64), r.IntN(256), 2+r.IntN(250))
	id := randomText(r, hexDigits, 32)
	uid := strings.Join([]string{id[:8], id[8:12], "4" + id[13:16], id[16:20], id[20:]}, "-")
	p.values = map[string]string{
		"$namespace": p.Namespace, "$pod": p.Name, "$uid": uid, "$app": name, "$replicaset": replicaSet,
		"$gauge": subject + "_requests_in_flight", "$pod_ip": podIP, "$address": podIP + ":8080",
		"$container0": name, "$container1": "envoy",
		"$image0": fmt.Sprintf("registry.example.com/%s/%s:1.%d.0-%s", teams[app%len(teams)], name, version, randomText(release, hexDigits, 12)),
		"$image1": "registry.example.com/infrastructure/envoy-distroless:v1.31.2",
	}
	p.placeOn(node)
	for _, container := range []string{"0", "1"} {
		id := randomText(r, hexDigits, 64)
		p.values["$name"+container] = id
		p.values["$id"+container] = "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod" + strings.ReplaceAll(uid, "-", "_") + ".slice/cri-containerd-" + id + ".scope"
	}
}

func (c Cluster) nodes() int { return (c.Pods + podsPerNode - 1) / podsPerNode }

// placeOn sets the variables and the scrape targets that depend on the pod's node.
func (p *Pod) placeOn(node int) {
	c := p.cluster
	ip := fmt.Sprintf("10.%d.%d.%d", 32+node/250, node%250, 2+c.random("node", node).IntN(250))
	p.values["$node"] = "ip-" + strings.ReplaceAll(ip, ".", "-") + ".eu-west-1.compute.internal"
	p.values["$host_ip"], p.values["$kubelet"] = ip, ip+":10250"
	p.targets = [targetKinds]uint64{kubelet: hash(c.Seed, node, "kubelet"), stateMetrics: hash(c.Seed, 0, "state"), service: p.seed}
}

const hexDigits, nameAlphabet = "0123456789abcdef", "bcdfghjklmnpqrstvwxz2456789"

func randomText(r *rand.Rand, alphabet string, length int) string {
	text := make([]byte, length)
	for i := range text {
		text[i] = alphabet[r.IntN(len(alphabet))]
	}
	return string(text)
}

// podSuffix returns five characters that look random, but never repeat within an application: the number of suffixes
// is a power of 3, so a multiplier that is not divisible by 3 permutes them.
func podSuffix(app *rand.Rand, n int) string {
	const base = uint64(len(nameAlphabet))
	code := (3*uint64(app.Uint32())+1)*uint64(n) + uint64(app.Uint32())
	var suffix [5]byte
	for i := range suffix {
		suffix[i], code = nameAlphabet[code%base], code/base
	}
	return string(suffix[:])
}

// Sample is a value with a timestamp in milliseconds.
type Sample struct {
	T int64
	V float64
}

// Series returns the labels and samples of the pod's series of one metric, or of all metrics if metric is empty.
// The samples are those of the scrapes from First to End, without the staleness marker.
func (p *Pod) Series(metric string) iter.Seq2[map[string]string, []Sample] {
	return func(yield func(map[string]string, []Sample) bool) {
		for i := range podSeries {
			s := &podSeries[i]
			if metric != "" && metric != p.resolve(s.labels[0][1]) {
				continue
			}
			samples, state := make([]Sample, p.End-p.First), 0.0
			for n := range samples {
				samples[n] = Sample{p.timestamp(s.target, p.First+n), p.advance(s, p.First+n, &state)}
			}
			if !yield(p.labels(s), samples) {
				return
			}
		}
	}
}

// LabelSets returns the labels of all series of the pod.
func (p *Pod) LabelSets() (sets []map[string]string) {
	for i := range podSeries {
		sets = append(sets, p.labels(&podSeries[i]))
	}
	return sets
}

func (p *Pod) labels(s *seriesTemplate) map[string]string {
	labels := make(map[string]string, len(s.labels))
	for _, l := range s.labels {
		labels[l[0]] = p.resolve(l[1])
	}
	return labels
}

func (p *Pod) resolve(text string) string {
	if isVariable(text) {
		return p.values[text]
	}
	return text
}

// timestamp returns when a target is scraped. Each target has a fixed offset, and one scrape in ten is slightly late.
func (p *Pod) timestamp(target targetKind, scrape int) int64 {
	seed := p.targets[target]
	t := p.cluster.Time(scrape).UnixMilli() - maxJitter - int64(uniform(seed, 0)*float64(p.cluster.Spread().Milliseconds()-maxJitter))
	if late := uniform(seed, uint64(scrape)+1); late < 0.1 {
		t += int64(10 * late * maxJitter)
	}
	return t
}

// advance moves the state of a series from the previous scrape to this one, and returns the new value.
func (p *Pod) advance(s *seriesTemplate, scrape int, state *float64) float64 {
	d := draw{seed: p.seed ^ s.seed, scrape: uint64(scrape), seconds: p.cluster.Interval.Seconds()}
	if scrape == p.First {
		d.first, d.seconds = true, p.age.Seconds()
	}
	*state = s.model.next(d, *state)
	return *state / s.model.divisor
}

// clusterFeed encodes the scrapes of some slots as remote write 1.0.
type clusterFeed struct {
	cluster Cluster
	slots   []runningPod
	scrape  int
	at      int // The next element of slots.
	encoder EncoderOne
	keys    podKeys
	member  Member
	packed  []byte
}

type runningPod struct {
	*Pod
	slot  int
	state [SeriesPerPod]float64
}

// podsPerRequest gives requests of Prometheus' default size, 2,000 samples, plus any staleness markers.
const podsPerRequest = 20

// Feeds returns one feed per connection. A step of a feed is a scrape.
func (c Cluster) Feeds(connections int) (feeds []Feed) {
	for i := range min(connections, c.Pods) {
		f := &clusterFeed{cluster: c}
		for slot := i; slot < c.Pods; slot += connections {
			f.slots = append(f.slots, runningPod{Pod: c.PodAt(slot, 0), slot: slot})
		}
		feeds = append(feeds, f)
	}
	return feeds
}

func (f *clusterFeed) Next(until int) (Request, bool) {
	if f.scrape >= min(until, f.cluster.Scrapes()) {
		return Request{}, false
	}
	request := Request{Step: f.scrape}
	for end := min(f.at+podsPerRequest, len(f.slots)); f.at < end; f.at++ {
		p := &f.slots[f.at]
		if p.End == f.scrape {
			request.Samples += f.add(p)
			*p = runningPod{Pod: f.cluster.PodAt(p.slot, f.scrape), slot: p.slot}
		}
		request.Samples += f.add(p)
	}
	if f.at == len(f.slots) {
		f.scrape, f.at = f.scrape+1, 0
	}
	f.packed = snappy.Encode(f.packed[:cap(f.packed)], f.encoder.Request())
	request.Bytes = f.packed
	return request, true
}

// add encodes a sample for each series of a pod, or a staleness marker if the pod has ended. It returns their number.
func (f *clusterFeed) add(p *runningPod) int {
	var times [targetKinds]int64
	for target := range targetKinds {
		times[target] = p.timestamp(target, f.scrape)
	}
	f.keys.setPod(p.Pod)
	for i := range podSeries {
		s := &podSeries[i]
		f.member.Key = f.keys.appendKey(f.member.Key[:0], i)
		v := math.Float64frombits(value.StaleNaN)
		if f.scrape < p.End {
			v = p.advance(s, f.scrape, &p.state[i])
		}
		f.encoder.Add(&f.member, times[s.target], v)
	}
	return len(podSeries)
}
