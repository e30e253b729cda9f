package e2e

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	influxdb "github.com/influxdata/influxdb-client-go/v2"
	telegraf "github.com/influxdata/telegraf/metric"
	"github.com/influxdata/telegraf/plugins/serializers/influx"
	"go.opentelemetry.io/collector/component"
	"go.opentelemetry.io/collector/config/configoptional"
	collector "go.opentelemetry.io/collector/exporter"
	"go.opentelemetry.io/collector/exporter/exporterhelper"
	"go.opentelemetry.io/collector/exporter/otlpexporter"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetricgrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetrichttp"
	"go.opentelemetry.io/otel/metric"
	metricnoop "go.opentelemetry.io/otel/metric/noop"
	sdk "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/resource"
	tracenoop "go.opentelemetry.io/otel/trace/noop"
	"go.uber.org/zap"

	"herringbone/internal/tier"
)

// TestRealSenders: what people send with, as the libraries are released, against one node.
func TestRealSenders(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, calmConfig)
	port := freeAddress(t)
	n.args = append(n.args, "--web.grpc-listen-address="+port)
	n.startReady()
	now := time.Now()
	senders := map[string]struct {
		send func(context.Context) error
		want string // A query that has one answer.
	}{
		"OpenTelemetry SDK over HTTP": {func(ctx context.Context) error {
			e, err := otlpmetrichttp.New(ctx, otlpmetrichttp.WithEndpointURL(n.url("/api/v1/otlp/v1/metrics")), otlpmetrichttp.WithCompression(otlpmetrichttp.GzipCompression))
			return errors.Join(err, countBySDK(ctx, e, "http"))
		}, `orders_total{job="http", shop="a"} == 5 and on (job) order_size_bytes_count == 1 and on (job) target_info`},
		"OpenTelemetry SDK over gRPC": {func(ctx context.Context) error {
			e, err := otlpmetricgrpc.New(ctx, otlpmetricgrpc.WithEndpoint(port), otlpmetricgrpc.WithInsecure())
			return errors.Join(err, countBySDK(ctx, e, "grpc"))
		}, `orders_total{job="grpc", shop="a"} == 5 and on (job) order_size_bytes_bucket{le="10"} == 1`},
		"OpenTelemetry collector": {func(ctx context.Context) error { return exportByCollector(ctx, port, now) }, `collected == 19`},
		"Telegraf": {func(context.Context) error {
			m := telegraf.New("cpu", map[string]string{"host": "a b", "cpu": "cpu-total"}, map[string]any{"usage_idle": 99.5, "cores": 4, "vendor": "x"}, now)
			s := &influx.Serializer{UintSupport: true}
			if err := s.Init(); err != nil {
				return err
			}
			lines, err := s.Serialize(m)
			if err != nil {
				return err
			}
			_, err = n.do(http.MethodPost, "/api/v2/write?bucket=telegraf&org=", "text/plain; charset=utf-8", lines)
			return err
		}, `cpu_usage_idle{host="a b", db="telegraf"} == 99.5 and on (host) cpu_cores == 4`},
		"InfluxDB's client": {func(ctx context.Context) error {
			c := influxdb.NewClientWithOptions(strings.TrimSuffix(n.url("/"), "/"), "none", influxdb.DefaultOptions().SetUseGZip(true))
			defer c.Close()
			if ok, err := c.Ping(ctx); !ok || err != nil {
				return errors.Join(errors.New("no answer to a ping"), err)
			}
			if _, err := c.Health(ctx); err != nil {
				return err
			}
			err := c.WriteAPIBlocking("none", "home").WriteRecord(ctx, "room,name=kitchen celsius=")
			if err == nil || !strings.Contains(err.Error(), "line 1") {
				return errors.Join(errors.New("a bad line is not named"), err)
			}
			return c.WriteAPIBlocking("none", "home").WritePoint(ctx, influxdb.NewPoint("room", map[string]string{"name": "kitchen"}, map[string]any{"celsius": 21.5, "open": true}, now))
		}, `room_celsius{name="kitchen", db="home"} == 21.5 and on (name) room_open == 1`},
	}
	for name, s := range senders {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		if err := s.send(ctx); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		cancel()
		if got, err := n.query("("+s.want+")[1ms:1ms]", time.Now()); err != nil || len(got) != 1 {
			t.Errorf("%s: %s has the answer %v, %v", name, s.want, got, err)
		}
	}
}

// countBySDK exports what a program counts.
func countBySDK(ctx context.Context, e sdk.Exporter, service string) error {
	if e == nil {
		return nil
	}
	p := sdk.NewMeterProvider(sdk.WithReader(sdk.NewPeriodicReader(e)), sdk.WithResource(resource.NewSchemaless(attribute.String("service.name", service), attribute.String("os.type", "linux"))))
	meter := p.Meter("shop")
	orders, err := meter.Int64Counter("orders")
	if err != nil {
		return err
	}
	orders.Add(ctx, 5, metric.WithAttributes(attribute.String("shop", "a")))
	size, err := meter.Float64Histogram("order.size", metric.WithUnit("By"))
	if err != nil {
		return err
	}
	size.Record(ctx, 7)
	return errors.Join(p.ForceFlush(ctx), p.Shutdown(ctx))
}

type noExtensions struct{}

func (noExtensions) GetExtensions() map[component.ID]component.Component { return nil }

// exportByCollector sends by the exporter that a collector has, with its compression.
func exportByCollector(ctx context.Context, port string, now time.Time) error {
	f := otlpexporter.NewFactory()
	c := f.CreateDefaultConfig().(*otlpexporter.Config)
	c.ClientConfig.Endpoint, c.ClientConfig.Compression, c.ClientConfig.TLS.Insecure = port, "zstd", true
	c.QueueConfig = configoptional.None[exporterhelper.QueueBatchConfig]() // So that errors come back.
	e, err := f.CreateMetrics(ctx, collector.Settings{ID: component.NewID(f.Type()), TelemetrySettings: component.TelemetrySettings{
		Logger: zap.NewNop(), MeterProvider: metricnoop.NewMeterProvider(), TracerProvider: tracenoop.NewTracerProvider(), Resource: pcommon.NewResource(),
	}}, c)
	if err != nil {
		return err
	}
	if err := e.Start(ctx, noExtensions{}); err != nil {
		return err
	}
	request := gauge("collected", 0, func(i int) int64 { return now.UnixMilli() - int64(perBatch-1-i)*10 })
	return errors.Join(e.ConsumeMetrics(ctx, request.Metrics()), e.Shutdown(ctx))
}
