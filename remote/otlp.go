package remote

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"mime"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	promconfig "github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	promremote "github.com/prometheus/prometheus/storage/remote"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"herringbone/storage/series"
)

// OTLPOptions say how OTLP metrics become series: as Prometheus' own options of these names do.
type OTLPOptions struct {
	Config promconfig.OTLPConfig
	// ConvertDelta sums up deltas in memory: Prometheus' feature otlp-deltatocumulative. NativeDelta stores
	// them as they are: otlp-native-delta-ingestion. Without either they are refused.
	ConvertDelta, NativeDelta bool
	// LookbackDelta is that of queries: target_info is repeated that often.
	LookbackDelta time.Duration
}

// translator makes series of OTLP metrics, with the code of Prometheus. It may serve several handlers, one after the
// other: sums of deltas are in it, and it cannot be closed.
type translator struct {
	options promremote.OTLPOptions
	config  atomic.Pointer[promconfig.OTLPConfig] // That of the handler with the last request.

	mu       sync.Mutex
	byTenant map[series.Tenant]http.Handler // Where deltas are summed up: a tenant's are its own.
	one      http.Handler                   // For all tenants, else nil.
}

// newTranslator returns that of the handler before, unless it has other options.
func newTranslator(o Options) *translator {
	options := promremote.OTLPOptions{
		ConvertDelta: o.OTLP.ConvertDelta, NativeDelta: o.OTLP.NativeDelta, LookbackDelta: o.OTLP.LookbackDelta, EnableTypeAndUnitLabels: o.TypeAndUnitLabels,
	}
	if before, ok := o.Previous.(*handler); ok && before.translator.options == options {
		return before.translator
	}
	t := &translator{options: options, byTenant: map[series.Tenant]http.Handler{}}
	if !options.ConvertDelta {
		t.one = t.make()
	}
	return t
}

func (t *translator) make() http.Handler {
	config := func() promconfig.Config { return promconfig.Config{OTLPConfig: *t.config.Load()} }
	return promremote.NewOTLPWriteHandler(slog.New(slog.DiscardHandler), prometheus.NewRegistry(), collected{}, config, t.options)
}

func (t *translator) of(tenant series.Tenant) http.Handler {
	if t.one != nil {
		return t.one
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byTenant[tenant] == nil {
		t.byTenant[tenant] = t.make()
	}
	return t.byTenant[tenant]
}

const (
	otlpPath = "/api/v1/otlp/v1/metrics"
	jsonType = "application/json"

	// otlpExpansion is how many times its size an OTLP body may take as series: each bucket of a
	// histogram becomes one, with all attributes.
	otlpExpansion = 8
)

// otlpType returns the media type of a request, which is that of its answer.
func otlpType(r *http.Request) (string, error) {
	media, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || media != mediaType && media != jsonType {
		return mediaType, refuse(http.StatusUnsupportedMediaType, "unsupported content type %.100q, use %s or %s", r.Header.Get("Content-Type"), mediaType, jsonType)
	}
	return media, nil
}

// decodeOTLP makes a batch of an OTLP request. What cannot be translated is set aside, the rest is kept.
func (h *handler) decodeOTLP(r *http.Request, req *request, l *lease) error {
	ctx, tenant := r.Context(), l.tenant
	if err := h.inflate(ctx, r.Header.Get("Content-Encoding"), req, l); err != nil {
		return err
	}
	media, err := otlpType(r)
	if err != nil {
		return err
	}
	if err := l.reserve(ctx, 2*int64(len(req.decoded))); err != nil { // For the message.
		return err
	}
	d := &req.decoder
	h.resetDecoder(ctx, req, l, h.expandedBounds())
	d.written = otlpExpansion * h.opts.MaxDecodedBytes
	c := &collector{decoder: d, known: h.points}
	body := req.decoded
	if media == mediaType && h.points != nil && h.translator.one != nil {
		w := pointWalk{collector: c, tenant: tenant}
		rest, ok := w.request(body)
		if w.err != nil {
			return w.err
		}
		if ok {
			body = rest
		} else { // The translator says what is wrong.
			c.asked, c.family = nil, nil
			d.batch.Reset()
		}
	}
	inner, err := http.NewRequestWithContext(context.WithValue(ctx, collectorKey{}, c), http.MethodPost, "/", io.NopCloser(bytes.NewReader(body)))
	if err != nil {
		return err
	}
	inner.Header.Set("Content-Type", media)
	said := &reply{header: http.Header{}, status: http.StatusOK}
	h.translator.config.Store(&h.opts.OTLP.Config)
	h.translator.of(tenant).ServeHTTP(said, inner)
	switch text := strings.TrimSpace(said.text.String()); {
	case c.err != nil:
		return c.err
	case ctx.Err() != nil:
		return ctx.Err()
	case said.status < 300:
		return nil
	case !c.began:
		return refuse(http.StatusBadRequest, "body of %d bytes is no OTLP request: %s", len(req.body), text)
	default:
		d.setAside.Reject(series.ReasonUntranslated, 1+strings.Count(text, "\n"), func() string { return text })
		return nil
	}
}

// reply is what the translator says of a request, to us alone. It is an http.ResponseWriter.
type reply struct {
	header http.Header
	status int
	text   bytes.Buffer
}

func (r *reply) Header() http.Header { return r.header }

func (r *reply) WriteHeader(status int) { r.status = status }

func (r *reply) Write(p []byte) (int, error) { return r.text.Write(p) }

// collector takes what the translator makes of one request. It is a storage.AppenderV2.
type collector struct {
	decoder *decoder
	began   bool  // The request could be read.
	err     error // Why it is refused as a whole.
	family  *series.Metadata
	known   *knownPoints
	asked   []askedPoint // Whose series the translator is to tell.
}

type collectorKey struct{}

// collected gives the translator the collector of a request.
type collected struct{}

func (collected) AppenderV2(ctx context.Context) storage.AppenderV2 {
	c := ctx.Value(collectorKey{}).(*collector)
	c.began = true
	return c
}

// Append implements storage.AppenderV2.
func (c *collector) Append(_ storage.SeriesRef, ls labels.Labels, start, t int64, v float64, ih *histogram.Histogram, fh *histogram.FloatHistogram, o storage.AppendV2Options) (storage.SeriesRef, error) {
	if c.err == nil {
		c.err = c.add(ls, start, t, v, ih, fh, o)
	}
	return 0, c.err
}

func (c *collector) add(ls labels.Labels, start, t int64, v float64, ih *histogram.Histogram, fh *histogram.FloatHistogram, o storage.AppendV2Options) error {
	d := c.decoder
	if err := d.open(); err != nil {
		return err
	}
	if err := d.count(); err != nil {
		return err
	}
	size := 0
	ls.Range(func(l labels.Label) { size += len(l.Name) + len(l.Value) + labelOverhead })
	if d.written -= int64(size); d.written < 0 {
		return refuse(http.StatusRequestEntityTooLarge, "the labels of all series of the request add up to too many bytes: send smaller batches")
	}
	key, err := d.keys.Take(size)
	if err != nil {
		return err
	}
	if m := (series.Metadata{Metric: o.MetricFamilyName, Type: string(o.Metadata.Type), Help: o.Metadata.Help, Unit: o.Metadata.Unit}); c.family == nil || *c.family != m {
		c.describe(&m)
	}
	key = series.AppendKey(key, ls)
	if number := -1 - start; number >= 0 && number < int64(len(c.asked)) {
		asked := c.asked[number]
		start = asked.start
		c.known.put(asked.id, knownPoint{key: bytes.Clone(key), metadata: c.family})
	}
	if ih == nil && fh == nil {
		d.sample(series.Sample{T: t, V: v, Start: start})
	} else if err := d.histogram(series.Histogram{T: t, Start: start, H: ih, FH: fh}); err != nil {
		return err
	}
	for _, x := range o.Exemplars {
		text := exemplarLabels{builder: &d.builder}
		d.builder.Reset()
		x.Labels.Range(func(l labels.Label) { text.add([]byte(l.Name), []byte(l.Value)) })
		d.exemplar(series.Exemplar{T: x.Ts, V: x.Value}, text)
	}
	d.close(key)
	return nil
}

// addKnown adds a point whose series is known.
func (c *collector) addKnown(p knownPoint, s series.Sample) error {
	d := c.decoder
	if err := d.open(); err != nil {
		return err
	}
	if err := d.count(); err != nil {
		return err
	}
	if c.family == nil || *p.metadata != *c.family {
		c.describe(p.metadata)
	}
	d.sample(s)
	d.close(p.key)
	return nil
}

// describe adds metadata, which does not change any more.
func (c *collector) describe(m *series.Metadata) {
	c.family = m
	c.decoder.batch.Metadata = append(c.decoder.batch.Metadata, *m)
}

// Commit implements storage.AppenderV2: the batch goes the way of all others.
func (c *collector) Commit() error { return nil }

// Rollback implements storage.AppenderV2. It comes after a metric that cannot be translated; the others
// are kept, as OTLP wants it.
func (c *collector) Rollback() error { return nil }

// Codes of gRPC, which OTLP's errors have over HTTP as well.
const (
	invalidArgument = 3
	unavailable     = 14
)

// answerOTLP answers as the OTLP specification has it, in the type of the request: what was set aside is
// a partial success, which is not sent again.
func (h *handler) answerOTLP(w http.ResponseWriter, r *http.Request, req *request, err error) int {
	written := req.written
	media, _ := otlpType(r) // Its error was that of the request.
	partial := err == nil && written.Partial()
	status, retryAfter := statusOf(err)
	if status >= 300 && !partial {
		h.log(r.Context(), status, err)
		if status == http.StatusInternalServerError { // Senders of OTLP would drop what they have sent.
			status = http.StatusServiceUnavailable
		}
		if retryAfter != "" {
			w.Header().Set("Retry-After", retryAfter)
		}
		code := int32(invalidArgument)
		if status >= 500 || status == http.StatusTooManyRequests {
			code = unavailable
		}
		h.sendOTLP(w, media, status, &spb.Status{Code: code, Message: err.Error()})
		return status
	}
	answer := pmetricotlp.NewExportResponse()
	if partial {
		left := 0
		for _, why := range written.Rejected {
			if !why.Reason.Tolerated() {
				left += why.Count
			}
		}
		answer.PartialSuccess().SetRejectedDataPoints(int64(left))
		answer.PartialSuccess().SetErrorMessage(rejectionList(written.Rejected))
	}
	text, encodeErr := answer.MarshalProto()
	if media == jsonType {
		text, encodeErr = answer.MarshalJSON()
	}
	send(w, media, http.StatusOK, text, encodeErr)
	return http.StatusOK
}

func (h *handler) sendOTLP(w http.ResponseWriter, media string, status int, m proto.Message) {
	text, err := proto.Marshal(m)
	if media == jsonType {
		text, err = protojson.Marshal(m)
	}
	send(w, media, status, text, err)
}

func send(w http.ResponseWriter, media string, status int, text []byte, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", media)
	w.WriteHeader(status)
	_, _ = w.Write(text) // The only possible error is that the client has disconnected.
}
