package e2e

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// This file has a model of services whose processes have no ID. They start, stop, overlap, retry and arrive late, while nodes
// flush and restart. Each service is one run of the model with its own seed. All runs share the nodes, whose restarts are slow.

const (
	writerModelSeconds = 3600
	writerModelRounds  = 30 // Each delivers the exports of two minutes.
	writerModelRoutes  = 3  // The series of a process, which can belong to different shards.
	// processTag is added to the counters, times the number of their process. It tells where a stored sample is from.
	processTag = 1.0 / 64
)

// modelProcess counts one request per second. Times are in seconds since the beginning of the model.
type modelProcess struct {
	start    int
	exports  []int
	interval int
}

func (p modelProcess) String() string {
	return fmt.Sprintf("%d to %d every %d", p.start, p.exports[len(p.exports)-1], p.interval)
}

// modelExport is one delivery of an export.
type modelExport struct {
	service, process int
	at, arrives      int
}

type modelService struct {
	seed      uint64
	processes []modelProcess
	isSDK     bool // Its resource says so, and its processes can start within a second.
	isSimple  bool // It has one process at a time.
}

func newModelService(id int, serviceSeed uint64) (s modelService, deliveries []modelExport) {
	rng := rand.New(rand.NewPCG(serviceSeed, 0))
	s = modelService{seed: serviceSeed, isSDK: rng.IntN(2) == 0, isSimple: rng.IntN(4) == 0}
	start := -rng.IntN(2) * 10 * 24 * 3600
	for len(s.processes) < 8 && start < writerModelSeconds-60 {
		life := []int{4, 60 + rng.IntN(600), 2 * writerModelSeconds}[rng.IntN(3)]
		stop := min(max(start, 0)+life, writerModelSeconds)
		p := modelProcess{start: start, interval: []int{15, 30, 60}[rng.IntN(3)]}
		for at := max(start, -rng.IntN(p.interval)) + p.interval; at < stop; at += p.interval {
			p.exports = append(p.exports, at)
		}
		p.exports = append(p.exports, stop) // SDKs export once more at shutdown.
		for _, at := range p.exports {
			e := modelExport{service: id, process: len(s.processes), at: at, arrives: at}
			if rng.IntN(10) == 0 {
				e.arrives += rng.IntN(900)
			}
			deliveries = append(deliveries, e)
			if rng.IntN(10) == 0 { // The response was lost.
				e.arrives += rng.IntN(900)
				deliveries = append(deliveries, e)
			}
		}
		s.processes = append(s.processes, p)
		switch {
		case s.isSimple:
			start = stop + 1 + rng.IntN(300)
		case start < -24*3600 && rng.IntN(2) == 0:
			start += 24 * 3600
		case s.isSDK && rng.IntN(3) == 0:
			start++
		default:
			start = max(start, 0) + 3 + rng.IntN(600)
		}
	}
	return s, deliveries
}

type writerModel struct {
	t        *testing.T
	begin    time.Time
	services []modelService
}

// send delivers exports in one request, as a Collector does.
func (m *writerModel) send(n *runningNode, exports []modelExport) {
	request := pmetricotlp.NewExportRequest()
	at := func(seconds int) pcommon.Timestamp {
		return pcommon.NewTimestampFromTime(m.begin.Add(time.Duration(seconds) * time.Second))
	}
	for _, e := range exports {
		resource := request.Metrics().ResourceMetrics().AppendEmpty()
		resource.Resource().Attributes().PutStr("service.name", fmt.Sprint("service-", e.service))
		if m.services[e.service].isSDK {
			resource.Resource().Attributes().PutStr("telemetry.sdk.name", "model")
		}
		metric := resource.ScopeMetrics().AppendEmpty().Metrics().AppendEmpty()
		metric.SetName("model.requests")
		metric.SetEmptySum().SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
		start := m.services[e.service].processes[e.process].start
		for route := range writerModelRoutes {
			point := metric.Sum().DataPoints().AppendEmpty()
			point.Attributes().PutInt("route", int64(route))
			point.SetStartTimestamp(at(start) + pcommon.Timestamp(route)*1e6) // Python has a start for each series.
			point.SetTimestamp(at(e.at))
			point.SetDoubleValue(float64(e.at-start) + processTag*float64(e.process))
		}
	}
	body, err := request.MarshalProto()
	if err != nil {
		m.t.Fatal(err)
	}
	var response []byte
	await(m.t, "the export to be accepted", time.Minute, func() (err error) {
		response, err = n.do(http.MethodPost, "/v1/metrics", "application/x-protobuf", body)
		return err
	})
	if len(response) > 0 {
		m.t.Fatalf("partial success: %s", response)
	}
}

// samples returns the stored samples of one route of a service, by series.
func (m *writerModel) samples(n *runningNode, service, route int) (result matrix) {
	await(m.t, "a query result", time.Minute, func() (err error) {
		result, err = n.query(fmt.Sprintf(`model_requests{job="service-%d", route="%d"}[2h]`, service, route), m.begin.Add(90*time.Minute))
		return err
	})
	return result
}

// check compares the stored samples of one route with what the processes have counted.
func (m *writerModel) check(s modelService, stored matrix) error {
	counts := make([]int, len(s.processes))
	var increase, early float64 // The process may count an early increase again in the plain series.
	changes := len(stored)
	for name, points := range stored {
		before := increase
		var previous float64
		previousProcess := -1
		for _, point := range points {
			tagged, err := strconv.ParseFloat(point[1], 64)
			if err != nil {
				return err
			}
			value, tag := math.Modf(tagged)
			process := int(tag / processTag)
			switch counts[process]++; {
			case process < previousProcess:
				return fmt.Errorf("%s returns to process %d at %s", name, process, point[0])
			case previousProcess >= 0 && value < previous: // As increase() does, without its extrapolation.
				increase += value
			case previousProcess >= 0:
				increase += value - previous
			}
			if previousProcess >= 0 && process != previousProcess {
				changes++
			}
			previous, previousProcess = value, process
		}
		if strings.Contains(name, "-early") {
			if early += increase - before; previous > 300 {
				return fmt.Errorf("%s has a sample from %v seconds after the start", name, previous)
			}
		}
	}
	var total float64
	for i, p := range s.processes {
		if counts[i] != len(p.exports) {
			return fmt.Errorf("process %d made %d exports, but has %d samples", i, len(p.exports), counts[i])
		}
		total += float64(p.exports[len(p.exports)-1] - max(p.start, 0))
	}
	if s.isSimple && len(stored) != 1 {
		return fmt.Errorf("restarts without an overlap made %d series", len(stored))
	}
	const largestExport = 60
	if math.Abs(increase-total) > float64(changes*largestExport)+early {
		return fmt.Errorf("the increase is %v instead of %v, with %d changes of series or process", increase, total, changes)
	}
	return nil
}

// run sends the model's exports to random nodes.
func (m *writerModel) run(nodes []*runningNode) {
	rng := seed.Rand(m.t)
	var pending []modelExport
	for id := range tier.Size(20, 20, 200) {
		s, deliveries := newModelService(id, rng.Uint64())
		m.services, pending = append(m.services, s), append(pending, deliveries...)
	}
	slices.SortStableFunc(pending, func(a, b modelExport) int { return cmp.Compare(a.arrives, b.arrives) })
	for round := 1; len(pending) > 0; round++ {
		due, _ := slices.BinarySearchFunc(pending, round*writerModelSeconds/writerModelRounds, func(e modelExport, end int) int { return cmp.Compare(e.arrives, end) })
		for request := range slices.Chunk(pending[:due], 1+due/3) {
			m.send(nodes[rng.IntN(len(nodes))], request)
		}
		pending = pending[due:]
		switch n := nodes[rng.IntN(len(nodes))]; round % 12 {
		case 2, 7:
			n.flush()
		case 4:
			n.restartWith(adapterBinary)
		case 9:
			n.process.kill()
			n.startReady()
		}
	}
	for id, s := range m.services {
		for route := range writerModelRoutes {
			if err := m.check(s, m.samples(nodes[0], id, route)); err != nil {
				m.t.Errorf("service %d with seed %d, route %d: %v\nprocesses: %v", id, s.seed, route, err, s.processes)
				break
			}
		}
	}
}

func newWriterModel(t *testing.T) *writerModel {
	return &writerModel{t: t, begin: time.Now().Add(-2 * time.Hour).Truncate(time.Second)}
}

func TestWriterModel(t *testing.T) {
	tier.In(t, tier.Normal, tier.Model)
	t.Parallel()
	n := newNode(t, "")
	n.startReady()
	newWriterModel(t).run([]*runningNode{n})
}

func TestWriterModelWithShards(t *testing.T) {
	tier.In(t, tier.Normal, tier.Model)
	t.Parallel()
	c := newShardedCluster(t, storagetest.Database(t), 2, 2)
	c.start(adapterBinary)
	newWriterModel(t).run(c.replicas())
}
