package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"mime"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/client_golang/prometheus"
	promconfig "github.com/prometheus/prometheus/config"

	"herringbone/storage/instrument"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
	"herringbone/storage/work"
)

// handler answers remote-write requests. It may be used from any goroutine.
type handler struct {
	opts       Options
	gate       *gate
	metrics    *metrics
	tracker    *haTracker
	translator *translator
	points     *knownPoints // As this handler's configuration makes them.
	pool       sync.Pool    // of *request

	// scrub is called on a request's buffers when they go back to the pool; tests
	// overwrite them there.
	scrub func(*request)
}

// request is the memory that one request is read and decoded in.
type request struct {
	body    []byte
	decoded []byte
	decoder decoder
}

// maxPooled bounds the buffers of one request that the pool may keep, in bytes.
const maxPooled = 16 << 20

func (r *request) size() int {
	d := &r.decoder
	return cap(r.body) + cap(r.decoded) + d.keys.Size() + cap(d.scratch) + cap(d.last.refs) +
		4*cap(d.refs) + 8*cap(d.symbols.spans) + 24*cap(d.batch.Samples) + 48*cap(d.batch.Entries) +
		64*(cap(d.batch.Histograms)+cap(d.batch.Exemplars)+cap(d.batch.Metadata))
}

// NewWriteHandler returns a handler for remote write 1.0 and 2.0 that writes to
// o.Sink. It answers POST whatever the path, but for Paths. Errors are those of o.Validate.
//
// Status: 202 dropped, because of several senders of the same another one is elected (see HATracker); 204
// all written, in 1.0 also series without samples; 400 malformed, or
// written in part; 401 tenant; 405 method; 413 body too large; 415 media type or
// coding; 429 a tenant's limit; 500 fault of the store; 503 with Retry-After:
// overload, not ready, given up.
func NewWriteHandler(o Options) (http.Handler, error) { return newHandler(o) }

// protocols are the paths of protocols other than remote-write. They have the same bounds and the same way.
var protocols = map[string]version{
	otlpPath: versionOTLP, "/v1/metrics": versionOTLP,
	"/api/v1/import": versionJSON, "/api/v1/import/prometheus": versionText, "/api/v1/import/csv": versionCSV,
	"/write": versionInflux, "/api/v2/write": versionInflux, "/api/v3/write_lp": versionInflux, // By the versions of InfluxDB.
}

// Paths are those on which the handler takes other protocols.
func Paths() []string { return slices.Sorted(maps.Keys(protocols)) }

func newHandler(o Options) (*handler, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if o.Tenant == nil {
		o.Tenant = func(*http.Request) (series.Tenant, error) { return series.DefaultTenant, nil }
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	m := newMetrics(o.Registerer)
	return &handler{
		opts:       o,
		gate:       newGate(o, m),
		metrics:    m,
		tracker:    newHATracker(o.HATracker, o.Logger),
		translator: newTranslator(o),
		points:     &knownPoints{},
		pool:       sync.Pool{New: func() any { return new(request) }},
		scrub:      func(*request) {},
	}, nil
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == InfluxQueryPath {
		ServeInfluxQuery(w, r)
		return
	}
	began := time.Now()
	v, other := protocols[r.URL.Path]
	var err error
	switch {
	case !other && r.URL.RawQuery != "" && r.URL.Query().Get("get_vm_proto_version") != "": // What older agents of VictoriaMetrics ask before they use zstd.
		fmt.Fprint(w, "1")
		return
	case !other:
		v, err = negotiate(r)
	case r.Method != http.MethodPost:
		err = refuse(http.StatusMethodNotAllowed, "writes require POST, not %.20s", r.Method)
	}
	var written series.Written
	if err == nil {
		written, err = h.write(w, r, v)
	}
	status := h.answer(w, r, v, written, err)
	h.metrics.answered(v, status, time.Since(began))
}

// answer sends what became of the request and returns the status.
func (h *handler) answer(w http.ResponseWriter, r *http.Request, v version, written series.Written, err error) int {
	switch v {
	case versionOTLP:
		return h.answerOTLP(w, r, written, err)
	case versionInflux:
		return h.answerInflux(w, r, err)
	}
	if v == versionTwo || v.lines() {
		header := w.Header()
		header.Set("X-Prometheus-Remote-Write-Samples-Written", strconv.Itoa(written.Samples))
		header.Set("X-Prometheus-Remote-Write-Histograms-Written", strconv.Itoa(written.Histograms))
		header.Set("X-Prometheus-Remote-Write-Exemplars-Written", strconv.Itoa(written.Exemplars))
	}
	status, retryAfter := statusOf(err)
	switch {
	case err == nil:
		w.WriteHeader(status)
		return status
	case retryAfter != "":
		w.Header().Set("Retry-After", retryAfter)
	case status == http.StatusMethodNotAllowed:
		w.Header().Set("Allow", http.MethodPost)
	}
	http.Error(w, err.Error(), status)
	h.log(r.Context(), status, err)
	return status
}

// log logs faults of the store as errors. What the sender did wrong or can repeat is
// counted, and logged at debug level only.
func (h *handler) log(ctx context.Context, status int, err error) {
	level := slog.LevelDebug
	if status == http.StatusInternalServerError {
		level = slog.LevelError
	}
	h.opts.Logger.Log(ctx, level, "remote write refused", "status", status, "err", err)
}

// write takes one request from its body to the Sink. Written is what became
// durable, also where an error reports what did not.
func (h *handler) write(w http.ResponseWriter, r *http.Request, v version) (series.Written, error) {
	tenant, err := h.tenant(r)
	if err == nil && h.opts.MayWrite != nil {
		err = h.opts.MayWrite(tenant)
	}
	if err != nil {
		return series.Written{}, err
	}
	l := &lease{gate: h.gate, tenant: tenant}
	defer l.release()
	req := h.pool.Get().(*request)
	// After a panic the Sink may still hold the buffers: they are not put back.
	written, err := h.store(w, r, v, tenant, req, l)
	h.put(req)
	return written, err
}

func (h *handler) put(req *request) {
	req.decoder.batch.Reset() // Histograms, exemplars and metadata belong to the Sink now.
	h.scrub(req)
	if req.size() <= maxPooled {
		h.pool.Put(req)
	}
}

func (h *handler) tenant(r *http.Request) (series.Tenant, error) {
	t, err := h.opts.Tenant(r)
	if errors.Is(err, series.ErrInvalid) {
		return "", refuse(http.StatusUnauthorized, "tenant: %v", err)
	}
	return t, err
}

func (h *handler) store(w http.ResponseWriter, r *http.Request, v version, tenant series.Tenant, req *request, l *lease) (series.Written, error) {
	if v.lines() {
		return h.storeLines(w, r, v, tenant, req, l)
	}
	if err := h.receive(w, r, req, l); err != nil {
		return series.Written{}, err
	}
	var err error
	switch {
	case v == versionOTLP:
		err = h.decodeOTLP(r, tenant, req, l)
	case v == versionInflux:
		err = h.decodeInflux(r, req, l)
	default:
		err = h.decode(r, v, req, l)
	}
	if err != nil {
		return series.Written{}, err
	}
	written, err := h.admit(r.Context(), tenant, &req.decoder)
	if err != nil {
		return written, err
	}
	return written, rejectionError(written, v)
}

// admit stores what was decoded, unless it comes from a sender that is not elected.
func (h *handler) admit(ctx context.Context, tenant series.Tenant, d *decoder) (series.Written, error) {
	if admitted, err := h.tracker.admit(ctx, tenant, d); err != nil {
		return series.Written{}, err
	} else if !admitted {
		return h.drop(&d.batch)
	}
	var written series.Written
	if len(d.batch.Entries)+len(d.batch.Metadata) > 0 {
		var err error
		if written, err = h.opts.Sink.Append(ctx, tenant, &d.batch); err != nil {
			return series.Written{}, err
		}
	}
	for _, rej := range d.setAside.Rejected {
		written.Reject(rej.Reason, rej.Count, func() string { return rej.Example })
	}
	h.metrics.stored(written)
	return written, nil
}

// drop answers a request whose samples are there already, or soon will be, from another sender. To its own
// sender they count as written: a Prometheus takes others for lost, and says so in its log and metrics.
func (h *handler) drop(b *series.Batch) (series.Written, error) {
	h.metrics.deduplicated.Add(float64(len(b.Samples) + len(b.Histograms)))
	return series.Written{Samples: len(b.Samples), Histograms: len(b.Histograms), Exemplars: len(b.Exemplars)},
		refuse(http.StatusAccepted, "dropped: another replica of this cluster is elected")
}

// receive reads the body into req.
func (h *handler) receive(w http.ResponseWriter, r *http.Request, req *request, l *lease) error {
	limit := h.opts.MaxBodyBytes
	if r.ContentLength > limit {
		return refuse(http.StatusRequestEntityTooLarge, "body of %d bytes, at most %d are allowed", r.ContentLength, limit)
	}
	most := limit
	if r.ContentLength >= 0 {
		most = r.ContentLength
	}
	var err error
	req.body, err = readBody(r.Context(), http.MaxBytesReader(w, r.Body, limit), most, req.body, l)
	h.metrics.bodyBytes.Add(float64(len(req.body)))
	if err != nil {
		req.body = nil // In the pool, those of refused requests would add up: nothing reserves them there.
	}
	return err
}

// decode takes a slot and leaves the batch in req.decoder.
func (h *handler) decode(r *http.Request, v version, req *request, l *lease) error {
	coding := r.Header.Get("Content-Encoding")
	if coding == "" {
		coding = snappyCoding
	}
	if err := h.inflate(r.Context(), coding, req, l); err != nil {
		return err
	}
	h.resetDecoder(r.Context(), req, l)
	if v == versionTwo {
		return req.decoder.decodeTwo(req.decoded)
	}
	return req.decoder.decodeOne(req.decoded)
}

// resetDecoder prepares for what is in req.decoded.
func (h *handler) resetDecoder(ctx context.Context, req *request, l *lease) {
	h.metrics.decodedBytes.Add(float64(len(req.decoded)))
	req.decoder.typeAndUnit = h.opts.TypeAndUnitLabels
	req.decoder.reset(len(req.decoded), h.opts.Now().UnixMilli(), h.opts.FutureLimit, h.opts.MaxDecodedBytes, func(n int64) error { return l.reserve(ctx, n) })
}

// gate bounds the requests at work and the bytes they hold, of which tenants have
// fair parts. It may be used from any goroutine.
type gate struct {
	slots    *work.Fair
	memory   *work.Fair
	maxSlots int
	maxBytes int64
	wait     time.Duration
	full     func() bool // See queries.MemoryFull.
	metrics  *metrics
}

// largeRequest is what a request holds from which on it makes way while memory is short. Those of
// Prometheus have some hundred KiB.
const largeRequest = 4 << 20

func newGate(o Options, m *metrics) *gate {
	return &gate{
		slots:    work.NewFair(int64(o.MaxInFlightRequests), nil),
		memory:   work.NewFair(o.MaxInFlightBytes, nil),
		maxSlots: o.MaxInFlightRequests,
		maxBytes: o.MaxInFlightBytes,
		wait:     o.MaxWait,
		full:     queries.MemoryFull,
		metrics:  m,
	}
}

// lease is one request's share of the gate. It belongs to one goroutine, which
// must call release.
type lease struct {
	gate   *gate
	tenant series.Tenant
	slot   bool
	bytes  int64
}

// enter takes the slot. Errors wrap series.ErrOverload, or are ctx's.
func (l *lease) enter(ctx context.Context) error {
	if err := l.gate.acquire(ctx, l.gate.slots, l.tenant, 1); err != nil {
		return fmt.Errorf("%d remote-write requests are already being processed: %w", l.gate.maxSlots, err)
	}
	l.slot = true
	l.gate.metrics.inFlightRequests.Inc()
	return nil
}

// reserve takes n more bytes, at most what there is: a request that needs more has to be
// alone. Errors as for enter.
func (l *lease) reserve(ctx context.Context, n int64) error {
	if l.bytes+n > largeRequest && l.gate.full() {
		return series.Errorf(series.ErrOverload, "the node's memory (runtime.memory_limit) is nearly used up, so large requests are refused for now")
	}
	n = min(n, l.gate.maxBytes-l.bytes)
	if err := l.gate.acquire(ctx, l.gate.memory, l.tenant, n); err != nil {
		return fmt.Errorf("%d more bytes of remote-write requests would exceed %d in flight: %w", n, l.gate.maxBytes, err)
	}
	l.bytes += n
	l.gate.metrics.inFlightBytes.Add(float64(n))
	return nil
}

// release gives everything back.
func (l *lease) release() {
	if l.slot {
		l.gate.slots.Give(l.tenant, 1)
		l.gate.metrics.inFlightRequests.Dec()
	}
	l.gate.memory.Give(l.tenant, l.bytes)
	l.gate.metrics.inFlightBytes.Sub(float64(l.bytes))
	l.slot, l.bytes = false, 0
}

func (g *gate) acquire(ctx context.Context, f *work.Fair, t series.Tenant, n int64) error {
	if f.TryTake(t, n) {
		return nil
	}
	if g.wait == 0 {
		return series.ErrOverload
	}
	waiting, cancel := context.WithTimeout(ctx, g.wait)
	defer cancel()
	if err := f.Take(waiting, t, n); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return series.ErrOverload
	}
	return nil
}

// firstStep is what a body reserves when its first byte has come; then it
// doubles. A sender holds memory only in proportion to what it has sent.
const firstStep = 64 << 10

// readBody reads all of r into buf, reserving memory from l as it goes. most is
// the Content-Length, or the limit if there is none.
func readBody(ctx context.Context, r io.Reader, most int64, buf []byte, l *lease) ([]byte, error) {
	buf = slices.Grow(buf[:0], 1)
	n, err := readSome(r, buf[:1]) // Nothing is reserved before the first byte.
	buf = buf[:n]
	space := n
	for err == nil {
		if len(buf) == space {
			step := nextStep(space, most)
			if err := l.reserve(ctx, int64(step)); err != nil {
				return buf, err
			}
			buf = slices.Grow(buf, step)
			space += step
		}
		n, err = readSome(r, buf[len(buf):space])
		buf = buf[:len(buf)+n]
	}
	if err == io.EOF {
		return buf, nil
	}
	return buf, readError(err)
}

// nextStep is how much more a buffer of space bytes may grow: as much again, but no
// more than what is missing and one byte to see the end.
func nextStep(space int, most int64) int {
	return min(max(firstStep, space), int(max(0, most-int64(space)))+1)
}

// readSome reads at least one byte or returns an error.
func readSome(r io.Reader, p []byte) (int, error) {
	for range 100 {
		if n, err := r.Read(p); n > 0 || err != nil {
			return n, err
		}
	}
	return 0, io.ErrNoProgress
}

// readError gives an error of reading a body its class. What is not known to be
// retryable is the sender's: its connection broke or its framing is wrong.
func readError(err error) error {
	if status, _ := statusOf(err); status != http.StatusInternalServerError {
		return fmt.Errorf("read body: %w", err)
	}
	return series.Errorf(series.ErrInvalid, "read body: %w", err)
}

// maxExpansion is more than any snappy block can grow: its best element is a
// copy of 64 bytes in 3.
const maxExpansion = 22

// decodedLen returns the length that body declares to have when decoded. It
// refuses a length that is over limit, or that the body cannot keep.
func decodedLen(body []byte, limit int64) (int64, error) {
	n, err := snappy.DecodedLen(body)
	if err != nil {
		return 0, refuse(http.StatusBadRequest, "body of %d bytes is not a snappy block: %v", len(body), err)
	}
	if int64(n) > limit {
		return 0, refuse(http.StatusBadRequest, "body decodes to %d bytes, at most %d are allowed", n, limit)
	}
	if n > maxExpansion*len(body) {
		return 0, refuse(http.StatusBadRequest, "body of %d bytes cannot decode to the %d bytes that it declares", len(body), n)
	}
	return int64(n), nil
}

// decompress decodes body, whose decodedLen is n, into buf if that is large
// enough.
func decompress(body, buf []byte, n int64) ([]byte, error) {
	if int64(cap(buf)) < n {
		buf = make([]byte, n, n+n/4) // Space for the next, slightly larger, body.
	}
	decoded, err := snappy.Decode(buf[:cap(buf)], body)
	if err != nil {
		return buf, refuse(http.StatusBadRequest, "body of %d bytes is not a snappy block: %v", len(body), err)
	}
	return decoded, nil
}

// statusOf is the only map from errors to HTTP. The second result is the
// Retry-After header in seconds, "" for none.
//
// A request that timed out or was cancelled is answered like overload: its
// outcome is unknown, and a sender drops what is answered 4xx.
func statusOf(err error) (status int, retryAfter string) {
	var r *refusal
	var tooLarge *http.MaxBytesError
	var limit *limits.Error
	switch {
	case err == nil:
		return http.StatusNoContent, ""
	case errors.As(err, &r):
		return r.status, ""
	case errors.As(err, &tooLarge):
		return http.StatusRequestEntityTooLarge, ""
	case errors.Is(err, series.ErrOverload), gaveUp(err):
		return http.StatusServiceUnavailable, "1"
	case errors.Is(err, series.ErrNotReady):
		return http.StatusServiceUnavailable, "5"
	case errors.As(err, &limit):
		return http.StatusTooManyRequests, strconv.Itoa(int(math.Ceil(limit.After.Seconds())))
	case errors.Is(err, series.ErrLimit):
		return http.StatusTooManyRequests, ""
	case errors.Is(err, series.ErrInvalid):
		return http.StatusBadRequest, ""
	default:
		return http.StatusInternalServerError, ""
	}
}

func gaveUp(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}

// rejectionError makes the error of a write that was stored in part, nil if
// nothing was set aside that the version v of the protocol calls an error. It is
// ErrInvalid, also at a limit: the same request would be refused in part again,
// and a sender that repeats what is answered 429 would send nothing else any more.
//
// The text is one line, because senders log the first line of an answer.
func rejectionError(w series.Written, v version) error {
	if !slices.ContainsFunc(w.Rejected, func(r series.Rejection) bool { return !tolerated(r.Reason, v) }) {
		return nil
	}
	return series.Errorf(series.ErrInvalid, "partial write: %d samples, %d histograms and %d exemplars written; rejected: %s",
		w.Samples, w.Histograms, w.Exemplars, rejectionList(w.Rejected))
}

// tolerated reports whether what was set aside for reason r is counted but is no
// error. A series without samples loses nothing: Prometheus answers 204 to it in
// 1.0, while 2.0 forbids it.
func tolerated(r series.Reason, v version) bool {
	return r == series.ReasonExemplar || r == series.ReasonExemplarLimit || r == series.ReasonText || r == series.ReasonEmpty && v == versionOne
}

func rejectionList(rejected []series.Rejection) string {
	parts := make([]string, len(rejected))
	for i, r := range rejected {
		parts[i] = fmt.Sprintf("%d %s (for example %s)", r.Count, r.Reason, oneLine(r.Example))
	}
	return strings.Join(parts, ", ")
}

// maxExample bounds one example in an answer, in bytes: a Prometheus sender
// reads 1 KiB of an answer.
const maxExample = 400

func oneLine(s string) string {
	s = strings.NewReplacer("\n", " ", "\r", " ").Replace(s)
	if len(s) > maxExample {
		s = strings.ToValidUTF8(s[:maxExample], "") + "…"
	}
	return s
}

// version is a version of the remote-write protocol.
type version uint8

const (
	versionUnknown version = iota
	versionOne
	versionTwo
	versionOTLP
	versionInflux
	versionJSON // Lines of VictoriaMetrics.
	versionText // Of exporters.
	versionCSV
)

// lines reports whether bodies are texts of any size: see storeLines.
func (v version) lines() bool { return v >= versionJSON }

// String is also the value of the metrics' version label.
func (v version) String() string {
	switch v {
	case versionOne:
		return "1.0"
	case versionTwo:
		return "2.0"
	case versionOTLP:
		return "otlp"
	case versionInflux:
		return "influx"
	case versionJSON:
		return "json"
	case versionText:
		return "text"
	case versionCSV:
		return "csv"
	default:
		return "unknown"
	}
}

const (
	mediaType    = "application/x-protobuf"
	protoOne     = "prometheus.WriteRequest"
	protoTwo     = "io.prometheus.write.v2.Request"
	snappyCoding = "snappy"
	zstdCoding   = "zstd" // Of VictoriaMetrics' agent.
	framedSnappy = "x-snappy-framed"
)

// negotiate judges method and headers. The version is known even where the
// request is refused for something else, because every 2.0 answer has headers
// of its own.
func negotiate(r *http.Request) (version, error) {
	v, err := messageVersion(r.Header.Values("Content-Type"))
	if r.Method != http.MethodPost {
		return v, refuse(http.StatusMethodNotAllowed, "remote write requires POST, not %.20s", r.Method)
	}
	if err != nil {
		return v, err
	}
	return v, checkCoding(r.Header.Values("Content-Encoding"))
}

// messageVersion reads the Content-Type. None at all, and the media type without
// a proto parameter, mean 1.0.
func messageVersion(values []string) (version, error) {
	if len(values) == 0 || values[0] == "" || values[0] == mediaType {
		return versionOne, nil
	}
	media, params, err := mime.ParseMediaType(values[0])
	if err != nil || media != mediaType {
		return versionUnknown, refuse(http.StatusUnsupportedMediaType, "unsupported content type %.100q, use %s", values[0], mediaType)
	}
	switch proto, ok := params["proto"]; {
	case !ok || proto == protoOne:
		return versionOne, nil
	case proto == protoTwo:
		return versionTwo, nil
	default:
		return versionUnknown, refuse(http.StatusUnsupportedMediaType, "unsupported message %.100q, use %s or %s", proto, protoOne, protoTwo)
	}
}

// checkCoding accepts the block format of snappy, named or not. A list of codings
// is refused: nothing may hide a second compression.
func checkCoding(values []string) error {
	if len(values) == 0 {
		return nil
	}
	if len(values) > 1 || values[0] != "" && !strings.EqualFold(values[0], snappyCoding) && values[0] != zstdCoding {
		return refuse(http.StatusUnsupportedMediaType, "unsupported content encoding %.100q, use %s or %s", strings.Join(values, ", "), snappyCoding, zstdCoding)
	}
	return nil
}

// refusal is an answer that the protocol prescribes and no class of error
// stands for. It wraps series.ErrInvalid: the request is at fault.
type refusal struct {
	status int
	text   string
}

func (r *refusal) Error() string { return r.text }

func (r *refusal) Unwrap() error { return series.ErrInvalid }

func refuse(status int, format string, args ...any) error {
	return &refusal{status: status, text: fmt.Sprintf(format, args...)}
}

// Options are for NewWriteHandler. Start from DefaultOptions and set Sink.
type Options struct {
	// Sink takes the decoded batches. Required.
	Sink series.Sink
	// Tenant names the tenant of a request; nil: always the default tenant. An
	// error wrapping series.ErrInvalid is answered 401, others by their class.
	Tenant func(*http.Request) (series.Tenant, error)
	// MayWrite returns an error if all that a tenant sends now would be refused: then
	// it is not even read. nil: it may.
	MayWrite func(series.Tenant) error
	// Registerer takes the handler's metrics; nil: they are not registered.
	Registerer prometheus.Registerer
	// Logger gets faults of the store, and refusals at debug level; nil: nothing
	// is logged.
	Logger *slog.Logger

	// MaxBodyBytes bounds one body as it is sent.
	MaxBodyBytes int64
	// MaxDecodedBytes bounds one body after decompression, and also what the
	// symbol references of a 2.0 request amount to when written out.
	MaxDecodedBytes int64
	// MaxInFlightRequests bounds the requests being decoded and stored.
	MaxInFlightRequests int
	// MaxInFlightBytes bounds the bytes of all bodies, as sent and decoded, that
	// are in memory. A largest allowed request must fit.
	MaxInFlightBytes int64
	// MaxWait is how long a request waits for its share of the two bounds above
	// before it is answered 503; 0: not at all.
	MaxWait time.Duration
	// FutureLimit is how far a sample's time may be ahead of Now.
	FutureLimit time.Duration
	// TypeAndUnitLabels adds the labels __type__ and __unit__ to series of 2.0 requests,
	// from their metadata: Prometheus' feature type-and-unit-labels.
	TypeAndUnitLabels bool
	// OTLP and Influx say how what is not Prometheus' own becomes series.
	OTLP   OTLPOptions
	Influx InfluxOptions
	// Previous is the handler that this one replaces: sums of OTLP's deltas go on. nil: there is none.
	Previous http.Handler
	// HATracker is for several Prometheus servers that scrape the same.
	HATracker HATracker
	// Now is the clock that FutureLimit is measured from; nil: time.Now.
	Now func() time.Time
}

// DefaultOptions are the limits that Prometheus has, and in-flight bounds for a
// node with a few hundred megabytes of memory. Sink is not set.
func DefaultOptions() Options {
	return Options{
		MaxBodyBytes:        32 << 20,
		MaxDecodedBytes:     32 << 20,
		MaxInFlightRequests: 128,
		MaxInFlightBytes:    192 << 20,
		MaxWait:             time.Second,
		FutureLimit:         10 * time.Minute,
		OTLP:                OTLPOptions{Config: promconfig.DefaultOTLPConfig, LookbackDelta: 5 * time.Minute},
		Influx:              InfluxOptions{Separator: "_", DatabaseLabel: "db"},
		HATracker:           HATracker{ClusterLabel: "cluster", ReplicaLabel: "__replica__", FailoverTimeout: 30 * time.Second},
	}
}

// maxAddressable is the largest body whose offsets fit the decoder's 32 bits.
const maxAddressable = 1 << 31

// Validate reports the first wrong option; the error wraps series.ErrInvalid.
func (o Options) Validate() error {
	switch {
	case o.Sink == nil:
		return series.Errorf(series.ErrInvalid, "remote write: no sink")
	case o.MaxBodyBytes <= 0 || o.MaxBodyBytes > maxAddressable:
		return series.Errorf(series.ErrInvalid, "remote write: body limit of %d bytes, want 1 … %d", o.MaxBodyBytes, maxAddressable)
	case o.MaxDecodedBytes <= 0 || o.MaxDecodedBytes > maxAddressable:
		return series.Errorf(series.ErrInvalid, "remote write: decoded body limit of %d bytes, want 1 … %d", o.MaxDecodedBytes, maxAddressable)
	case o.MaxInFlightRequests <= 0:
		return series.Errorf(series.ErrInvalid, "remote write: %d requests in flight, want at least 1", o.MaxInFlightRequests)
	case o.MaxInFlightBytes < o.LargestRequest():
		return series.Errorf(series.ErrInvalid, "remote write: %d bytes in flight, but one request may need %d", o.MaxInFlightBytes, o.LargestRequest())
	case o.MaxWait < 0:
		return series.Errorf(series.ErrInvalid, "remote write: negative wait %v", o.MaxWait)
	case o.FutureLimit < 0:
		return series.Errorf(series.ErrInvalid, "remote write: negative future limit %v", o.FutureLimit)
	}
	return o.HATracker.Validate()
}

// LargestRequest is the least MaxInFlightBytes: what a request of the largest size takes as it
// is sent, decoded, and with its labels written out. One that needs more, for the buckets of
// its histograms or what is left over of the last block of labels, is decoded alone.
func (o Options) LargestRequest() int64 { return o.MaxBodyBytes + 2*o.MaxDecodedBytes }

type metrics struct {
	requests         *prometheus.CounterVec // version, code
	duration         *prometheus.HistogramVec
	written          *prometheus.CounterVec // type
	rejected         *prometheus.CounterVec // reason
	deduplicated     prometheus.Counter
	bodyBytes        prometheus.Counter
	decodedBytes     prometheus.Counter
	inFlightRequests prometheus.Gauge
	inFlightBytes    prometheus.Gauge

	writtenSamples, writtenHistograms, writtenExemplars prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) *metrics {
	f := instrument.New(reg, "herringbone_remote_write_")
	m := &metrics{
		requests:         f.CounterVec("requests_total", "Remote-write requests answered, by protocol version and HTTP status.", "version", "code"),
		duration:         f.HistogramVec("request_duration_seconds", "Time from the request's headers to its answer.", prometheus.ExponentialBuckets(0.0005, 2, 16), "version"),
		written:          f.CounterVec("written_samples_total", "Samples acknowledged, by type.", "type"),
		rejected:         f.CounterVec("rejected_samples_total", "Samples, histograms and exemplars set aside, by reason.", "reason"),
		deduplicated:     f.Counter("deduplicated_samples_total", "Samples dropped because another Prometheus server of the same cluster is elected."),
		bodyBytes:        f.Counter("body_bytes_total", "Bytes of request bodies as sent."),
		decodedBytes:     f.Counter("decoded_bytes_total", "Bytes of request bodies after decompression."),
		inFlightRequests: f.Gauge("in_flight_requests", "Requests being decoded and stored."),
		inFlightBytes:    f.Gauge("in_flight_bytes", "Bytes reserved for request bodies in memory."),
	}
	for _, r := range series.Reasons {
		m.rejected.WithLabelValues(string(r)) // From 0 on, so that the first ones show as growth.
	}
	m.writtenSamples = m.written.WithLabelValues("float")
	m.writtenHistograms = m.written.WithLabelValues("histogram")
	m.writtenExemplars = m.written.WithLabelValues("exemplar")
	return m
}

func (m *metrics) answered(v version, status int, took time.Duration) {
	m.requests.WithLabelValues(v.String(), strconv.Itoa(status)).Inc()
	m.duration.WithLabelValues(v.String()).Observe(took.Seconds())
}

func (m *metrics) stored(w series.Written) {
	m.writtenSamples.Add(float64(w.Samples))
	m.writtenHistograms.Add(float64(w.Histograms))
	m.writtenExemplars.Add(float64(w.Exemplars))
	for _, r := range w.Rejected {
		m.rejected.WithLabelValues(string(r.Reason)).Add(float64(r.Count))
	}
}
