package remote

import (
	"bytes"
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"strings"
	"time"

	promconfig "github.com/prometheus/prometheus/config"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"herringbone/storage/series"
)

// OTLPOptions control how OTLP metrics become series. They mean the same as in Prometheus.
type OTLPOptions struct {
	Config promconfig.OTLPConfig
	// ConvertDelta sums up deltas in memory (otlp-deltatocumulative). NativeDelta stores them as they are
	// (otlp-native-delta-ingestion). Without either, deltas are rejected.
	ConvertDelta, NativeDelta bool
	// MaxDeltaBytes limits the memory for ConvertDelta; 0 means 256 MiB.
	MaxDeltaBytes int64
	// LookbackDelta is the query lookback. target_info is written at half this interval.
	LookbackDelta time.Duration
}

const (
	otlpPath = "/api/v1/otlp/v1/metrics"
	jsonType = "application/json"

	// otlpExpansion limits the memory of an unmarshalled request, as a multiple of the limit on the body.
	otlpExpansion = 8

	defaultLookback = 5 * time.Minute
)

// otlpType returns the media type of a request, which is also the media type of its response.
func otlpType(r *http.Request) (string, error) {
	media, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || media != mediaType && media != jsonType {
		return mediaType, refuse(http.StatusUnsupportedMediaType, "unsupported content type %.100q; use %s or %s", r.Header.Get("Content-Type"), mediaType, jsonType)
	}
	return media, nil
}

// decodeOTLP turns an OTLP request into a batch. Bad data points are rejected one by one.
func (h *handler) decodeOTLP(r *http.Request, req *request, l *lease) error {
	ctx := r.Context()
	media, err := otlpType(r)
	if err != nil {
		return err
	}
	if err := h.inflate(ctx, r.Header.Get("Content-Encoding"), req, l); err != nil {
		return err
	}
	h.resetDecoder(ctx, req, l, h.expandedBounds())
	if media == jsonType {
		unsetNullFields(req.decoded)
	}
	memory, err := scanOTLP(req.decoded, media, h.opts.MaxDecodedBytes)
	if err != nil {
		return err
	}
	if err := l.reserve(ctx, memory); err != nil {
		return err
	}
	metrics, plain, err := unmarshalOTLP(req.decoded, media)
	if err != nil {
		return invalidOTLP(err)
	}
	c := h.newOTLPConversion(&req.decoder, l.tenant)
	defer h.translations.put(c.keys.translations)
	if req.filter.Restricts() || len(req.extra) > 0 {
		c.sender = series.FirstOf(fmt.Appendf(nil, "%q %q", req.filter, req.extra))
	}
	req.onReject, req.rejectConflicts = c.onReject, true
	req.onDone = func(_ series.Written, err error) {
		c.finishDeltas(err != nil)
		req.rejectedPoints = c.rejectedPoints()
	}
	return c.convert(ctx, metrics, plain)
}

// unmarshalOTLP decodes a scanned body, which it may modify. The data points of plain metrics are returned separately.
func unmarshalOTLP(body []byte, media string) (_ pmetric.Metrics, plain []plainQueue, err error) {
	export := pmetricotlp.NewExportRequest()
	if media == jsonType {
		err = export.UnmarshalJSON(body)
	} else {
		plain = takePlainMetrics(body)
		err = export.UnmarshalProto(body)
	}
	return export.Metrics(), plain, err
}

// unsetNullFields overwrites the name of each field whose value is null, so that it is skipped as unknown. In protobuf JSON,
// null means unset, but pdata rejects it. JavaScript writes NaN and Infinity as null.
func unsetNullFields(body []byte) {
	const space = " \t\r\n"
	null := []byte("null")
	if !bytes.Contains(body, null) {
		return
	}
	for i, start := 0, 0; i < len(body); i++ { // start is that of the current string's text, or 0 between strings.
		switch {
		case body[i] == '\\':
			i++
		case body[i] == '"' && start == 0:
			start = i + 1
		case body[i] == '"':
			value, isName := bytes.CutPrefix(bytes.TrimLeft(body[i+1:], space), []byte(":"))
			if isName && bytes.HasPrefix(bytes.TrimLeft(value, space), null) {
				for ; start < i; start++ {
					body[start] = '_'
				}
			}
			start = 0
		}
	}
}

// respondOTLP responds as the OTLP specification requires. Rejected data points make a partial success, which clients
// do not retry.
func (h *handler) respondOTLP(w http.ResponseWriter, r *http.Request, req *request, err error) int {
	media, _ := otlpType(r) // If the type is unsupported, err says so.
	if err != nil {
		status, retryAfter := statusOf(err)
		h.log(r.Context(), status, err)
		if status == http.StatusInternalServerError { // OTLP clients would drop the request instead of retrying it.
			status = http.StatusServiceUnavailable
		}
		if retryAfter != "" {
			w.Header().Set("Retry-After", retryAfter)
		}
		sendOTLPStatus(w, media, status, err.Error())
		return status
	}
	var body []byte // On full success, partial_success must be unset, which pdata cannot express.
	if media == jsonType {
		body = []byte("{}")
	}
	if req.written.Partial() {
		response := pmetricotlp.NewExportResponse()
		response.PartialSuccess().SetRejectedDataPoints(int64(req.rejectedPoints))
		response.PartialSuccess().SetErrorMessage(strings.ToValidUTF8(rejectionList(req.written.Rejected), "\uFFFD"))
		if media == jsonType {
			body, err = response.MarshalJSON()
		} else {
			body, err = response.MarshalProto()
		}
	}
	send(w, media, http.StatusOK, body, err)
	return http.StatusOK
}

// grpcCode is the gRPC code for an HTTP status. Clients retry Unavailable, and ResourceExhausted if it has a delay.
func grpcCode(status int) int32 {
	code := codes.Unavailable
	switch status {
	case http.StatusBadRequest:
		code = codes.InvalidArgument
	case http.StatusUnauthorized:
		code = codes.Unauthenticated
	case http.StatusForbidden:
		code = codes.PermissionDenied
	case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusUnsupportedMediaType:
		code = codes.Unimplemented
	case http.StatusRequestEntityTooLarge, http.StatusTooManyRequests:
		code = codes.ResourceExhausted
	}
	return int32(code)
}

// sendOTLPStatus sends an error as a google.rpc.Status message.
func sendOTLPStatus(w http.ResponseWriter, media string, status int, message string) {
	marshal := proto.Marshal
	if media == jsonType {
		marshal = protojson.Marshal
	}
	body, err := marshal(&spb.Status{Code: grpcCode(status), Message: strings.ToValidUTF8(message, "\uFFFD")})
	send(w, media, status, body, err)
}

// errorMessage extracts the message from an error response: a Status, a Prometheus API error or plain text.
func errorMessage(header http.Header, body []byte) string {
	var status spb.Status
	var envelope struct{ Error, Message string }
	switch media := header.Get("Content-Type"); {
	case media == mediaType && proto.Unmarshal(body, &status) == nil:
		return status.Message
	case strings.HasPrefix(media, jsonType) && json.Unmarshal(body, &envelope) == nil:
		return envelope.Error + envelope.Message
	}
	return strings.TrimSpace(string(body))
}

// WithOTLPErrors gives the errors of middleware, such as access control, the format that OTLP clients parse. It affects
// only the OTLP paths.
func WithOTLPErrors(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != otlpPath && r.URL.Path != "/v1/metrics" {
			next.ServeHTTP(w, r)
			return
		}
		e := &errorCapture{ResponseWriter: w}
		if next.ServeHTTP(e, r); e.status != 0 {
			media, _ := otlpType(r)
			sendOTLPStatus(w, media, e.status, errorMessage(w.Header(), e.body))
		}
	})
}

// errorCapture holds back an error response and lets any other through.
type errorCapture struct {
	http.ResponseWriter
	status int
	body   []byte
}

func (e *errorCapture) Unwrap() http.ResponseWriter { return e.ResponseWriter }

func (e *errorCapture) WriteHeader(status int) {
	if status >= http.StatusBadRequest {
		e.status = status
	} else {
		e.ResponseWriter.WriteHeader(status)
	}
}

func (e *errorCapture) Write(p []byte) (int, error) {
	if e.status == 0 {
		return e.ResponseWriter.Write(p)
	}
	e.body = append(e.body, p...)
	return len(p), nil
}

func send(w http.ResponseWriter, media string, status int, body []byte, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", media)
	w.WriteHeader(status)
	_, _ = w.Write(body) // The only possible error is that the client has disconnected.
}
