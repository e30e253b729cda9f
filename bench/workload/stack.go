package workload

import (
	"math"
	"slices"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/series"
)

// This file generates a Cluster as the kube-prometheus stack monitors it. These feeds fill stores for queries, so they are
// as cheap as possible: a request has all samples of a series up to the step that Next is given.

// MonitoredCluster generates the series that Kubernetes dashboards read.
func MonitoredCluster(e Extent, from int) Feed { return monitoredCluster(e, from) }

// InstrumentedCluster is MonitoredCluster with the latency histograms of each pod. If it is read one scrape at a time, its
// requests resemble the ones Prometheus sends.
func InstrumentedCluster(e Extent, from int) Feed {
	f := monitoredCluster(e, from)
	f.addPods(1, serviceSeries())
	f.maxSamples = samplesPerRequest
	return f
}

func monitoredCluster(e Extent, from int) *stackFeed {
	f := newStackFeed(e, from, Cluster.PodAt)
	f.addPods(1, slices.Concat(stackContainers(), stackNetwork(), stackOwners(), stackPodState()))
	f.addPods(podsPerApp, stackCrashes())
	f.addGroups(stackDeployment(), "$namespace", "$app")
	f.addGroups(stackNamespace(), "$namespace")
	f.addGroups(stackCluster())
	f.addNodes(slices.Concat(stackKubelet(), stackNodeExporter()))
	return f
}

// MonitoredServices generates the few series of each pod that SLO rules and cost tools read.
func MonitoredServices(e Extent, from int) Feed {
	f := newStackFeed(e, from, Cluster.PodAt)
	f.addPods(1, stackService())
	return f
}

// ShortLivedPods generates the network traffic and the owners of pods that run for half an hour.
func ShortLivedPods(e Extent, from int) Feed {
	f := newStackFeed(e, from, Cluster.shortLivedPodAt)
	f.addPods(1, slices.Concat(stackNetwork(), stackOwners()))
	f.addGroups(stackCluster())
	f.addNodes(stackKubelet())
	return f
}

// shortLivedPodAt is like PodAt. The slots are replaced in turn, by pods of 100 applications.
func (c Cluster) shortLivedPodAt(slot, scrape int) *Pod {
	const applications = 100
	lifetime := int(30 * time.Minute / c.Interval)
	phase := slot * lifetime / c.Pods
	generation := (scrape + phase) / lifetime
	born, n := generation*lifetime-phase, generation*c.Pods+slot
	p := &Pod{cluster: c, First: max(0, born), End: born + lifetime, age: c.Interval, seed: hash(c.Seed, n, "short-lived")}
	p.describe(n%applications, n)
	return p
}

// stackObject is a pod with its series. A node or a namespace is represented by a pod that never ends.
type stackObject struct {
	*Pod
	slot      int
	templates []seriesTemplate
	state     []float64 // For each template.
	next      int       // The first scrape that has not been sent.
}

type stackFeed struct {
	cluster Cluster
	podAt   func(c Cluster, slot, scrape int) *Pod
	from    int
	objects []*stackObject

	maxSamples int // A request ends with the object that reaches this number.

	times                        [targetKinds][]int64
	body, series, sample, packed []byte
}

func newStackFeed(e Extent, from int, podAt func(Cluster, int, int) *Pod) *stackFeed {
	const future = 366 * Day // A Cluster ends all pods after its last scrape.
	c := Cluster{Pods: e.Count, End: e.End.Add(future), Duration: e.Duration + future, Interval: e.Interval, Seed: 1}
	return &stackFeed{cluster: c, podAt: podAt, from: from, maxSamples: math.MaxInt}
}

// add adds an object, with the state that it has before the feed's first scrape.
func (f *stackFeed) add(p *Pod, slot int, templates []seriesTemplate) {
	o := &stackObject{Pod: p, slot: slot, templates: templates, state: make([]float64, len(templates)), next: f.from}
	for i := range templates {
		for scrape := p.First; scrape < f.from; scrape++ {
			p.advance(&templates[i], scrape, &o.state[i])
		}
	}
	f.objects = append(f.objects, o)
}

// addPods adds series to every nth slot.
func (f *stackFeed) addPods(n int, templates []seriesTemplate) {
	for slot := 0; slot < f.cluster.Pods; slot += n {
		// The pod of the previous scrape may still need its staleness markers.
		f.add(f.podAt(f.cluster, slot, max(0, f.from-1)), slot, templates)
	}
}

// addGroups adds series for each combination of the variables' values. It uses the first pod of an application, which never ends.
func (f *stackFeed) addGroups(templates []seriesTemplate, variables ...string) {
	seen := map[string]bool{}
	for slot := 0; slot < f.cluster.Pods; slot += podsPerApp {
		p, key := f.cluster.PodAt(slot, 0), ""
		for _, name := range variables {
			key += p.values[name] + "/"
		}
		if !seen[key] {
			seen[key] = true
			f.add(p, slot, templates)
		}
	}
}

func (f *stackFeed) addNodes(templates []seriesTemplate) {
	c := f.cluster
	for node := range c.nodes() {
		p := &Pod{cluster: c, End: c.Scrapes(), age: Day, seed: hash(c.Seed, node, "exporter")}
		p.values = map[string]string{"$namespace": namespaceOf(node)}
		p.placeOn(node)
		f.add(p, 0, templates)
	}
}

func (f *stackFeed) Next(until int) (Request, bool) {
	const fullRequest = 1 << 20
	until = min(until, f.cluster.Scrapes())
	request := Request{Step: until}
	f.body = f.body[:0]
	for _, o := range f.objects {
		for o.next < until && len(f.body) < fullRequest && request.Samples < f.maxSamples {
			request.Step = min(request.Step, o.next)
			request.Samples += f.encode(o, min(until, o.End+1))
			o.next = min(until, o.End)
			if o.End < until {
				o.Pod = f.podAt(f.cluster, o.slot, o.End)
				clear(o.state)
			}
		}
	}
	f.packed = snappy.Encode(f.packed[:cap(f.packed)], f.body)
	request.Bytes = f.packed
	return request, request.Samples > 0
}

// encode adds an object's samples before a scrape, and returns their number. Those of scrape o.End are staleness markers.
func (f *stackFeed) encode(o *stackObject, until int) int {
	for target := range targetKinds {
		f.times[target] = f.times[target][:0]
		for scrape := o.next; scrape < until; scrape++ {
			f.times[target] = append(f.times[target], o.timestamp(target, scrape))
		}
	}
	for i := range o.templates {
		s := &o.templates[i]
		f.series = f.series[:0]
		for _, l := range s.labels {
			f.series = series.AppendKeyLabel(f.series, l[0], o.resolve(l[1]))
		}
		for n, t := range f.times[s.target] {
			v := math.Float64frombits(value.StaleNaN)
			if scrape := o.next + n; scrape < o.End {
				v = o.advance(s, scrape, &o.state[i])
			}
			f.sample = appendSample(f.sample[:0], t, v)
			f.series = appendField(f.series, tag1Samples, f.sample)
		}
		f.body = appendField(f.body, tag1Series, f.series)
	}
	return len(o.templates) * (until - o.next)
}
