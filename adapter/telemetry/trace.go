package telemetry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/config"
	"github.com/prometheus/common/version"
	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	metricnoop "go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace/noop"
	"google.golang.org/grpc/credentials"

	"herringbone/internal/instrument"
	"herringbone/internal/work"
)

// This file sends the spans of this process to a collector by OTLP.
//
// A Tracer installs OpenTelemetry's provider, to which everybody's spans
// go: those of package internal/instrument, and those of Prometheus' engine. Its Handler
// begins a span for each HTTP request, below that of the caller if the request names
// one (W3C trace context).

// Tracer decides where the spans of this process go. There is one a process, because
// OpenTelemetry's provider is global. Its methods may be called from any goroutine.
type Tracer struct {
	instance string
	log      *slog.Logger
	failures prometheus.Counter
	repeated work.Repeated
	on       atomic.Bool

	mu       sync.Mutex // Guards what follows.
	opts     TraceOptions
	provider *trace.TracerProvider // nil: nothing is recorded.
}

// NewTracer returns a Tracer that records nothing yet. instance tells this process from
// others that send to the same collector.
func NewTracer(instance string, reg prometheus.Registerer, log *slog.Logger) *Tracer {
	f := instrument.New(reg, "herringbone_tracing_")
	return &Tracer{instance: instance, log: log, failures: f.Counter("failures_total", "Total number of failed attempts to export trace spans.")}
}

// closeTimeout bounds the time that the last spans may take to be sent.
const closeTimeout = 5 * time.Second

// Apply applies o. On an error nothing has changed.
func (t *Tracer) Apply(o TraceOptions) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if reflect.DeepEqual(o, t.opts) && o.TLS == (config.TLSConfig{}) { // Files with certificates may have changed.
		return nil
	}
	if err := o.Validate(); err != nil {
		return fmt.Errorf("tracing: %w", err)
	}
	before := t.provider
	if o.Endpoint == "" {
		t.provider = nil
		otel.SetTracerProvider(noop.NewTracerProvider())
	} else {
		p, err := newProvider(o, t.instance)
		if err != nil {
			return fmt.Errorf("tracing: %w", err)
		}
		t.provider = p
		otel.SetErrorHandler(otel.ErrorHandlerFunc(t.failed))
		otel.SetTracerProvider(p)
	}
	t.opts = o
	t.on.Store(t.provider != nil)
	if err := shutdown(context.Background(), before); err != nil {
		t.log.Warn("could not export the remaining trace spans", "err", err)
	}
	return nil
}

// failed is called for every error inside OpenTelemetry.
func (t *Tracer) failed(err error) {
	t.failures.Inc()
	if times, say := t.repeated.Again(time.Now()); say {
		t.log.Warn("could not export trace spans", "err", err, "failures", times)
	}
}

// Close sends what was recorded, within the time that ctx leaves, and records nothing
// more.
func (t *Tracer) Close(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.provider
	t.provider, t.opts = nil, TraceOptions{}
	t.on.Store(false)
	return shutdown(ctx, p)
}

func shutdown(ctx context.Context, p *trace.TracerProvider) error {
	if p == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	if err := p.Shutdown(ctx); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("export the remaining spans: %w", err)
	}
	return nil
}

// Handler begins a span for each request to next, named by name. While nothing is
// recorded it costs nothing.
func (t *Tracer) Handler(next http.Handler, name func(*http.Request) string) http.Handler {
	traced := otelhttp.NewHandler(next, "HTTP",
		otelhttp.WithPropagators(propagation.TraceContext{}),
		otelhttp.WithMeterProvider(metricnoop.NewMeterProvider()),
		otelhttp.WithSpanNameFormatter(func(_ string, r *http.Request) string { return name(r) }),
	)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !t.on.Load() {
			next.ServeHTTP(w, r)
			return
		}
		traced.ServeHTTP(w, r)
	})
}

// newProvider makes a provider that sends spans in the background. It connects once there
// are some, so a collector that cannot be reached is no error here.
func newProvider(o TraceOptions, instance string) (*trace.TracerProvider, error) {
	client, err := newClient(o)
	if err != nil {
		return nil, err
	}
	exporter, err := otlptrace.New(context.Background(), client)
	if err != nil {
		return nil, fmt.Errorf("open OTLP exporter: %w", err)
	}
	// The environment (OTEL_SERVICE_NAME, OTEL_RESOURCE_ATTRIBUTES) takes precedence.
	about, err := resource.New(context.Background(),
		resource.WithTelemetrySDK(),
		resource.WithAttributes(
			attribute.String("service.name", "herringbone"),
			attribute.String("service.version", version.Version),
			attribute.String("service.instance.id", instance),
		),
		resource.WithFromEnv(),
	)
	if err != nil {
		return nil, fmt.Errorf("detect resource attributes: %w", err)
	}
	return trace.NewTracerProvider(
		trace.WithBatcher(exporter),
		trace.WithSampler(trace.ParentBased(trace.TraceIDRatioBased(o.SamplingFraction))),
		trace.WithResource(about),
	), nil
}

func newClient(o TraceOptions) (otlptrace.Client, error) {
	if o.Client == clientHTTP {
		return newHTTPClient(o)
	}
	opts := []otlptracegrpc.Option{
		otlptracegrpc.WithEndpoint(o.Endpoint), otlptracegrpc.WithHeaders(o.Headers), otlptracegrpc.WithTimeout(o.Timeout),
	}
	if o.Compression != "" {
		opts = append(opts, otlptracegrpc.WithCompressor(o.Compression))
	}
	if o.Insecure {
		return otlptracegrpc.NewClient(append(opts, otlptracegrpc.WithInsecure())...), nil
	}
	tls, err := config.NewTLSConfig(&o.TLS)
	if err != nil {
		return nil, fmt.Errorf("configure TLS for the trace collector: %w", err)
	}
	return otlptracegrpc.NewClient(append(opts, otlptracegrpc.WithTLSCredentials(credentials.NewTLS(tls)))...), nil
}

func newHTTPClient(o TraceOptions) (otlptrace.Client, error) {
	opts := []otlptracehttp.Option{
		otlptracehttp.WithEndpoint(o.Endpoint), otlptracehttp.WithHeaders(o.Headers), otlptracehttp.WithTimeout(o.Timeout),
	}
	if o.Compression != "" {
		opts = append(opts, otlptracehttp.WithCompression(otlptracehttp.GzipCompression))
	}
	if o.Insecure {
		return otlptracehttp.NewClient(append(opts, otlptracehttp.WithInsecure())...), nil
	}
	tls, err := config.NewTLSConfig(&o.TLS)
	if err != nil {
		return nil, fmt.Errorf("configure TLS for the trace collector: %w", err)
	}
	return otlptracehttp.NewClient(append(opts, otlptracehttp.WithTLSClientConfig(tls))...), nil
}

// TraceOptions say where spans are sent to and which. They are those of the section tracing
// of Prometheus' configuration.
type TraceOptions struct {
	Client   string // ClientGRPC or clientHTTP.
	Endpoint string // host:port of the collector; "": nothing is recorded.
	// SamplingFraction, 0 … 1, is the part of the traces begun here that is recorded.
	// Those begun by callers are recorded as the caller says.
	SamplingFraction float64
	Insecure         bool // No TLS.
	TLS              config.TLSConfig
	Headers          map[string]string // Sent with each request to the collector.
	Compression      string            // "" or compressionGzip.
	Timeout          time.Duration     // Of one request to the collector.
}

// Values of Options.
const (
	ClientGRPC      = "grpc"
	clientHTTP      = "http"
	compressionGzip = "gzip"
)

// Validate names the first option that cannot work. It reads the files that TLS names.
func (o TraceOptions) Validate() error {
	if o.Endpoint == "" {
		return nil
	}
	switch {
	case o.Client != ClientGRPC && o.Client != clientHTTP:
		return fmt.Errorf("client_type is %q, but must be %s or %s", o.Client, ClientGRPC, clientHTTP)
	case strings.Contains(o.Endpoint, "/"):
		return fmt.Errorf("endpoint is %q, but must be host:port, without a scheme or path", o.Endpoint)
	case !(o.SamplingFraction >= 0 && o.SamplingFraction <= 1):
		return fmt.Errorf("sampling_fraction is %v, but must be between 0 and 1", o.SamplingFraction)
	case o.Compression != "" && o.Compression != compressionGzip:
		return fmt.Errorf("compression is %q, but must be %s or unset", o.Compression, compressionGzip)
	case o.Timeout <= 0:
		return errors.New("timeout must be greater than 0")
	case o.Insecure:
		return nil
	}
	if _, err := config.NewTLSConfig(&o.TLS); err != nil {
		return fmt.Errorf("tls_config: %w", err)
	}
	return nil
}
