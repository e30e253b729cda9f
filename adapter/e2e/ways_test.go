package e2e

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"herringbone/internal/tier"
)

// forwardConfig sends all that comes in to a Prometheus as well.
const forwardConfig = `
forward:
  remote_write:
    - url: http://%s/api/v1/write
      name: prometheus
      queue_config: {batch_send_deadline: 100ms, max_backoff: 200ms}
`

// perBatch is how many samples the writers of the next test send at once.
const perBatch = 20

// TestWaysInSurviveKills kills a node under load by each way in: every acknowledged sample is there, and reaches a
// receiver that was away, too.
func TestWaysInSurviveKills(t *testing.T) {
	tier.In(t, tier.Normal, tier.Model)
	t.Parallel()
	prometheus, _ := newPrometheus(t, "prometheus", "storage: {tsdb: {out_of_order_time_window: 2h}}\n", "--web.enable-remote-write-receiver")
	n := newNode(t, calmConfig+fmt.Sprintf(forwardConfig, prometheus.address))
	port := freeAddress(t)
	n.args = append(n.args, "--web.grpc-listen-address="+port)
	connection, err := grpc.NewClient("passthrough:///"+port, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer connection.Close()
	overGRPC := pmetricotlp.NewGRPCClient(connection)
	post := func(path, contentType, body string) error {
		_, err := n.do(http.MethodPost, path, contentType, []byte(body))
		return err
	}
	// Each sends samples from a number on, one every 10 ms; the numbers are the values.
	began := time.Now().Add(-time.Hour).Truncate(time.Second)
	at := func(i int) int64 { return began.UnixMilli() + int64(i)*10 }
	ways := map[string]func(from int) error{
		"way_write": func(from int) error {
			s := sent{labels: labels.FromStrings("__name__", "way_write")}
			for i := range perBatch {
				s.points = append(s.points, floatPoint(at(from+i), float64(from+i)))
			}
			return n.send(protocolTwo, []sent{s})
		},
		"way_otlp": func(from int) error {
			body, err := gauge("way_otlp", from, at).MarshalProto()
			if err != nil {
				return err
			}
			return post("/api/v1/otlp/v1/metrics", "application/x-protobuf", string(body))
		},
		"way_grpc": func(from int) error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			_, err := overGRPC.Export(ctx, gauge("way_grpc", from, at))
			return err
		},
		"way_line": func(from int) error {
			var b strings.Builder
			for i := range perBatch {
				fmt.Fprintf(&b, "way line=%d %d\n", from+i, at(from+i))
			}
			return post("/write?precision=ms", "", b.String())
		},
		"way_json": func(from int) error {
			var values, times []string
			for i := range perBatch {
				values, times = append(values, fmt.Sprint(from+i)), append(times, fmt.Sprint(at(from+i)))
			}
			return post("/api/v1/import", "", fmt.Sprintf(`{"metric":{"__name__":"way_json"},"values":[%s],"timestamps":[%s]}`, strings.Join(values, ","), strings.Join(times, ",")))
		},
	}
	acknowledged := map[string]*atomic.Int64{} // Samples.
	var stop atomic.Bool
	var writers sync.WaitGroup
	n.start()
	for name, send := range ways {
		acked := new(atomic.Int64)
		acknowledged[name] = acked
		writers.Go(func() {
			for !stop.Load() {
				for send(int(acked.Load())) != nil { // The same is sent again: it may be stored, or not.
					if t.Context().Err() != nil {
						return
					}
					time.Sleep(20 * time.Millisecond)
				}
				acked.Add(perBatch)
			}
		})
	}
	for kills := range 4 {
		if kills == 2 {
			prometheus.start()
		}
		reached := map[string]int64{}
		for name, acked := range acknowledged {
			reached[name] = acked.Load()
		}
		await(t, "all ways to take samples", time.Minute, func() error {
			for name, acked := range acknowledged {
				if acked.Load() < reached[name]+10*perBatch {
					return fmt.Errorf("%s has taken %d", name, acked.Load()-reached[name])
				}
			}
			return nil
		})
		n.process.kill()
		n.start()
	}
	n.ready()
	stop.Store(true)
	writers.Wait()
	for _, s := range []*server{n.server, prometheus} {
		await(t, "all samples in "+s.name, time.Minute, func() error {
			for name, acked := range acknowledged {
				if got, err := s.countSamples(name+"[2h]", time.Now()); err != nil || int64(got) != acked.Load() {
					return fmt.Errorf("%s has %d samples, %d were acknowledged, %w", name, got, acked.Load(), err)
				}
			}
			return nil
		})
	}
	n.checkDocumented(func(name string) bool { return strings.HasPrefix(name, forwardMetrics) })
}

// gauge is a metric of OTLP with samples from a number on.
func gauge(name string, from int, at func(int) int64) pmetricotlp.ExportRequest {
	md := pmetric.NewMetrics()
	m := md.ResourceMetrics().AppendEmpty().ScopeMetrics().AppendEmpty().Metrics().AppendEmpty()
	m.SetName(name)
	points := m.SetEmptyGauge().DataPoints()
	for i := range perBatch {
		p := points.AppendEmpty()
		p.SetTimestamp(pcommon.Timestamp(at(from+i) * 1e6))
		p.SetIntValue(int64(from + i))
	}
	return pmetricotlp.NewExportRequestFromMetrics(md)
}
