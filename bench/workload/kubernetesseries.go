package workload

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
)

// This file has the series of a pod, and the models of their values.

var (
	teams        = strings.Fields("payments search identity logistics storefront marketing analytics support platform media")
	environments = strings.Fields("prod staging canary batch internal")
	subjects     = strings.Fields("account auth billing cart catalog checkout coupon email fraud inventory invoice ledger order pricing profile review session shipping tax")
	roles        = strings.Fields("api backend consumer frontend gateway indexer scheduler server sync worker")
)

// targetKind identifies an exporter. The series of one target share their timestamps.
type targetKind int

const (
	kubelet targetKind = iota
	stateMetrics
	service
	targetKinds
)

// seriesTemplate is a series that every pod has.
type seriesTemplate struct {
	labels [][2]string // Sorted, so the metric name is first. A value that starts with $ is a key of Pod.values.
	target targetKind
	seed   uint64 // Equal for the series of one histogram.
	model  model
}

var podSeries = slices.Concat(containerSeries("0"), containerSeries("1"), stateSeries(), serviceSeries())

// newTemplate is clusterTemplate with the labels of a pod.
func newTemplate(target targetKind, metric, labels string, m model) seriesTemplate {
	s := clusterTemplate(target, metric, "namespace=$namespace pod=$pod "+labels, m)
	s.seed = hash(0, 0, metric+labels)
	return s
}

// clusterTemplate parses labels of the form name=value, separated by spaces.
func clusterTemplate(target targetKind, metric, labels string, m model) seriesTemplate {
	s := seriesTemplate{target: target, seed: hash(0, 0, metric+labels), model: m}
	for _, pair := range strings.Fields("__name__=" + metric + " cluster=prod-eu-west-1 " + labels) {
		name, value, _ := strings.Cut(pair, "=")
		s.labels = append(s.labels, [2]string{name, value})
	}
	slices.SortFunc(s.labels, func(a, b [2]string) int { return cmp.Compare(a[0], b[0]) })
	return s
}

// containerSeries returns the 19 series that cAdvisor exports for a container.
func containerSeries(container string) (all []seriesTemplate) {
	common := strings.ReplaceAll("job=kubelet instance=$kubelet node=$node container=$container# id=$id# image=$image# name=$name# ", "#", container)
	add := func(metric, labels string, m model) {
		all = append(all, newTemplate(kubelet, "container_"+metric, common+labels, m))
	}
	add("cpu_usage_seconds_total", "cpu=total", secondsCounter(0.2))
	add("cpu_user_seconds_total", "", secondsCounter(0.15))
	add("cpu_system_seconds_total", "", secondsCounter(0.05))
	add("cpu_cfs_periods_total", "", eventCounter(5, 1))
	add("cpu_cfs_throttled_periods_total", "", eventCounter(0.5, 0.2))
	add("memory_working_set_bytes", "", wanderingGauge(60_000, 4096))
	add("memory_usage_bytes", "", wanderingGauge(80_000, 4096))
	add("memory_rss", "", wanderingGauge(50_000, 4096))
	add("memory_cache", "", wanderingGauge(10_000, 4096))
	add("network_receive_bytes_total", "interface=eth0", eventCounter(40_000, 1))
	add("network_transmit_bytes_total", "interface=eth0", eventCounter(90_000, 1))
	add("network_receive_packets_total", "interface=eth0", eventCounter(100, 1))
	add("network_transmit_packets_total", "interface=eth0", eventCounter(120, 1))
	add("fs_reads_bytes_total", "device=/dev/nvme0n1", eventCounter(20_000, 0.05))
	add("fs_writes_bytes_total", "device=/dev/nvme0n1", eventCounter(8000, 0.5))
	add("threads", "", wanderingGauge(30, 1))
	add("file_descriptors", "", wanderingGauge(120, 1))
	add("oom_events_total", "", oneOf(0))
	add("spec_memory_limit_bytes", "", oneOf(1<<29, 1<<30, 1<<31))
	return all
}

// stateSeries returns the 18 series that kube-state-metrics exports for a pod.
func stateSeries() (all []seriesTemplate) {
	const common = "job=kube-state-metrics instance=100.64.3.17:8080 uid=$uid "
	add := func(metric, labels string, values ...float64) {
		all = append(all, newTemplate(stateMetrics, "kube_pod_"+metric, common+labels, oneOf(values...)))
	}
	add("info", "node=$node host_ip=$host_ip pod_ip=$pod_ip created_by_kind=ReplicaSet created_by_name=$replicaset", 1)
	add("owner", "owner_kind=ReplicaSet owner_name=$replicaset owner_is_controller=true", 1)
	add("labels", "label_app=$app", 1)
	add("ips", "ip=$pod_ip ip_family=4", 1)
	add("restart_policy", "type=Always", 1)
	add("service_account", "service_account=$app", 1)
	add("scheduler", "name=default-scheduler", 1)
	add("status_phase", "phase=Running", 1)
	add("status_ready", "condition=true", 1)
	add("status_scheduled", "condition=true", 1)
	add("status_qos_class", "qos_class=Burstable", 1)
	add("container_info", "container=$container0 image=$image0", 1)
	add("container_status_ready", "container=$container0", 1)
	add("container_status_running", "container=$container0", 1)
	add("container_status_waiting", "container=$container0", 0)
	add("container_status_restarts_total", "container=$container0", 0, 0, 0, 1, 2)
	add("container_resource_requests", "container=$container0 node=$node resource=cpu unit=core", 0.1, 0.25, 0.5)
	add("container_resource_limits", "container=$container0 node=$node resource=cpu unit=core", 1, 2, 4)
	return all
}

// serviceSeries returns the 44 series of an HTTP service, of which 36 are the buckets of one histogram.
func serviceSeries() []seriesTemplate {
	const common = "job=$app instance=$address container=$container0 node=$node "
	all := []seriesTemplate{newTemplate(service, "up", common, oneOf(1)), newTemplate(service, "$gauge", common, wanderingGauge(40, 1))}
	for _, handler := range []string{"handler=/api/v1/items method=GET", "handler=/api/v1/items/:id method=PUT", "handler=/api/v1/search method=POST"} {
		add := func(suffix, labels string, m model) {
			s := newTemplate(service, "http_request_duration_seconds_"+suffix, common+handler+labels, m)
			s.seed = hash(0, 0, handler)
			all = append(all, s)
		}
		for _, le := range []float64{0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, math.Inf(1)} {
			add("bucket", " le="+strconv.FormatFloat(le, 'f', -1, 64), requestsWithin(le))
		}
		add("count", "", requestsWithin(math.Inf(1)))
		add("sum", "", model{divisor: 1000, next: func(d draw, total float64) float64 {
			n, median := d.requests()
			return total + math.Round(n*median*1000*math.Pi/2) // The mean of the distribution is π/2 times its median.
		}})
	}
	return all
}

// model computes the state of a series from its previous state. The value is the state divided by divisor. Counters of
// seconds have three decimals, because VictoriaMetrics rounds values with more than about 12 digits.
type model struct {
	next    func(d draw, previous float64) float64
	divisor float64
}

// draw provides the random numbers for one sample.
type draw struct {
	seed, scrape uint64
	first        bool
	seconds      float64 // Since the previous scrape, or since the pod started.
}

// trait returns the nth random number that is constant for the series. n is 0 or 1.
func (d draw) trait(n uint64) float64 { return uniform(d.seed, n) }

// noise returns the nth random number of this sample. n is 0 or 1.
func (d draw) noise(n uint64) float64 { return uniform(d.seed, 2*d.scrape+2+n) }

// scale is the size of the series relative to those of other pods, between 0.2 and 3.2.
func (d draw) scale() float64 { return 0.2 + 3*d.trait(0)*d.trait(0) }

// events is the number of events since the previous scrape.
func (d draw) events(perSecond float64) float64 {
	return math.Ceil(perSecond * d.scale() * (0.5 + d.noise(0)) * d.seconds)
}

// requests returns the number of requests since the previous scrape, and their median duration in seconds.
func (d draw) requests() (n, median float64) {
	return d.events(10), (0.01 + 0.1*d.trait(1)) * (0.7 + 0.6*d.noise(1))
}

// uniform returns the nth number in [0, 1) of the sequence with a seed.
func uniform(seed, n uint64) float64 {
	x := seed + n*0x9e3779b97f4a7c15 // SplitMix64.
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return float64((x^x>>31)>>11) / (1 << 53)
}

func oneOf(values ...float64) model {
	return model{divisor: 1, next: func(d draw, _ float64) float64 { return values[int(d.trait(0)*float64(len(values)))] }}
}

// eventCounter increases in a fraction of the scrapes.
func eventCounter(perSecond, fraction float64) model {
	return model{divisor: 1, next: func(d draw, total float64) float64 {
		if d.noise(1) >= fraction {
			return total
		}
		return total + d.events(perSecond)
	}}
}

func secondsCounter(cores float64) model {
	return model{divisor: 1000, next: eventCounter(1000*cores, 1).next}
}

// wanderingGauge is a random walk in multiples of unit that tends to return to its mean.
func wanderingGauge(mean, unit float64) model {
	return model{divisor: 1, next: func(d draw, previous float64) float64 {
		middle, at := mean*d.scale(), previous/unit
		if d.first {
			at = middle
		}
		return unit * math.Round(at+(middle-at)/16+middle*(d.noise(0)-0.5)/20)
	}}
}

// requestsWithin is a histogram bucket. Durations have a log-logistic distribution.
func requestsWithin(le float64) model {
	return model{divisor: 1, next: func(d draw, total float64) float64 {
		n, median := d.requests()
		return total + math.Round(n/(1+(median/le)*(median/le)))
	}}
}
