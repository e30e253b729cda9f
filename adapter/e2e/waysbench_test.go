package e2e

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"

	"herringbone/bench/workload"
)

// benchWay is a protocol as its usual sender has it: the same 2000 series, one sample each.
type benchWay struct {
	name, coding, contentType string
	path, otherPath           string // Of a node, and of VictoriaMetrics.
	body                      func(at time.Time) ([]byte, error)
}

const (
	benchHosts   = 20
	benchMetrics = 100 // Of each host.
)

var benchWays = []benchWay{
	{"write", "snappy", "application/x-protobuf;proto=io.prometheus.write.v2.Request", "/api/v1/write", "", func(at time.Time) ([]byte, error) { return encodeTwo(benchSent(at)) }},
	{"write1", "snappy", "application/x-protobuf", "/api/v1/write", "/api/v1/write", func(at time.Time) ([]byte, error) { return encodeOne(benchSent(at)) }},
	{"otlp", "gzip", "application/x-protobuf", "/api/v1/otlp/v1/metrics", "/opentelemetry/v1/metrics", benchOTLP},
	{"influx", "gzip", "", "/write?precision=ms", "/write?precision=ms", benchInflux},
}

func benchSent(at time.Time) (list []sent) {
	for h := range benchHosts {
		for m := range benchMetrics {
			list = append(list, sent{
				labels: labels.FromStrings("__name__", fmt.Sprint("node_usage_", m), "cluster", "production-eu-1", "instance", fmt.Sprintf("node-%03d.example.org:9100", h), "job", "node-exporter", "mode", "idle"),
				points: []point{floatPoint(at.UnixMilli(), float64(h*m)*1.37)},
			})
		}
	}
	return list
}

func benchOTLP(at time.Time) ([]byte, error) {
	md := pmetric.NewMetrics()
	for h := range benchHosts {
		r := md.ResourceMetrics().AppendEmpty()
		r.Resource().Attributes().PutStr("service.name", "node-exporter")
		r.Resource().Attributes().PutStr("service.instance.id", fmt.Sprintf("node-%03d.example.org:9100", h))
		metrics := r.ScopeMetrics().AppendEmpty().Metrics()
		for m := range benchMetrics {
			metric := metrics.AppendEmpty()
			metric.SetName(fmt.Sprint("node.usage.", m))
			p := metric.SetEmptyGauge().DataPoints().AppendEmpty()
			p.SetTimestamp(pcommon.NewTimestampFromTime(at))
			p.SetDoubleValue(float64(h*m) * 1.37)
			p.Attributes().PutStr("cluster", "production-eu-1")
			p.Attributes().PutStr("mode", "idle")
		}
	}
	return pmetricotlp.NewExportRequestFromMetrics(md).MarshalProto()
}

func benchInflux(at time.Time) ([]byte, error) {
	var b bytes.Buffer
	for h := range benchHosts {
		for m := range benchMetrics {
			if m%10 == 0 { // A line has ten fields.
				fmt.Fprintf(&b, "node,cluster=production-eu-1,instance=node-%03d.example.org:9100,job=node-exporter,mode=idle ", h)
			}
			fmt.Fprintf(&b, "usage_%d=%v", m, float64(h*m)*1.37)
			if m%10 == 9 {
				fmt.Fprintf(&b, " %d\n", at.UnixMilli())
			} else {
				b.WriteByte(',')
			}
		}
	}
	return b.Bytes(), nil
}

// BenchmarkWaysIn measures the CPU time that a sample costs a node by each protocol, and VictoriaMetrics if make
// victoriametrics has built it. They take turns.
func BenchmarkWaysIn(b *testing.B) {
	n := newNode(b, "storage: {memory_per_generation: 1GiB, flush_interval: 24h}\n")
	n.startReady()
	targets := map[string]*server{"": n.server}
	cache, err := os.UserCacheDir()
	if err != nil {
		b.Fatal(err)
	}
	if found, _ := filepath.Glob(filepath.Join(cache, "herringbone", "victoria-metrics-v*")); len(found) > 0 {
		address := freeAddress(b)
		s := newServer(b, "victoria-metrics", found[len(found)-1], address, "-httpListenAddr="+address, "-storageDataPath="+b.TempDir(), "-opentelemetry.usePrometheusNaming")
		s.start()
		await(b, "VictoriaMetrics", time.Minute, func() error {
			_, err := s.get("/health")
			return err
		})
		targets["victoria-"] = s
	}
	at, spent := time.Now().Add(-12*time.Hour), map[string]time.Duration{}
	const requests = 10 // Of a turn.
	turn := func(count bool) {
		for _, way := range benchWays {
			var bodies [][]byte
			for range requests {
				at = at.Add(time.Second)
				plain, err := way.body(at)
				if err != nil {
					b.Fatal(err)
				}
				if way.coding == "gzip" { // The others are compressed already.
					plain = zipped(b, plain)
				}
				bodies = append(bodies, plain)
			}
			for name, s := range targets {
				path := way.path
				if s != n.server {
					path = way.otherPath
				}
				if path == "" {
					continue
				}
				before := processTime(b, s)
				for _, body := range bodies {
					post(b, s, path, way, body)
				}
				if count {
					spent[name+way.name] += processTime(b, s) - before
				}
			}
		}
	}
	turn(false) // Series are new.
	rounds := 0
	for b.Loop() {
		turn(true)
		rounds++
	}
	for name, cpu := range spent {
		b.ReportMetric(float64(cpu.Nanoseconds())/float64(rounds*requests*benchHosts*benchMetrics), name+"-cpu-ns/sample")
	}
}

func zipped(b *testing.B, plain []byte) []byte {
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	if _, err := z.Write(plain); err != nil {
		b.Fatal(err)
	}
	if err := z.Close(); err != nil {
		b.Fatal(err)
	}
	return out.Bytes()
}

func processTime(b *testing.B, s *server) time.Duration {
	cpu, err := workload.CPUTime(s.process.pid())
	if err != nil {
		b.Fatal(err)
	}
	return cpu
}

func post(b *testing.B, s *server, path string, way benchWay, body []byte) {
	r, err := http.NewRequestWithContext(b.Context(), http.MethodPost, s.url(path), bytes.NewReader(body))
	if err != nil {
		b.Fatal(err)
	}
	r.Header.Set("Content-Type", way.contentType)
	r.Header.Set("Content-Encoding", way.coding)
	res, err := s.client.Do(r)
	if err != nil {
		b.Fatal(err)
	}
	defer res.Body.Close()
	var text strings.Builder
	if _, _ = res.Body.Read(make([]byte, 1)); res.StatusCode/100 != 2 {
		_ = res.Write(&text)
		b.Fatalf("%s %s: %s", s.name, path, text.String())
	}
}
