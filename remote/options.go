package remote

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	promconfig "github.com/prometheus/prometheus/config"

	"herringbone/remote/pipeline"
	"herringbone/remote/rejected"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// Options are for NewWriteHandler. Start from DefaultOptions and set Pipeline.
type Options struct {
	// Pipeline receives the decoded batches. Required.
	Pipeline *pipeline.Pipeline
	// Tenant names the tenant of a request; nil: always the default tenant. An
	// error wrapping series.ErrInvalid is answered 401, others by their class.
	Tenant func(*http.Request) (series.Tenant, error)
	// Filter returns the series that the request may write. If it is nil, all are allowed.
	Filter func(context.Context) (restrict.Filter, error)
	// Unconfirmed, if not nil, reports whether the cached state of a request's tenant may belong to a deleted tenant.
	Unconfirmed func(context.Context) bool
	// MaySkipRelabel returns an error unless a request may use RelabelHeader. If it is nil, no request may.
	MaySkipRelabel func(*http.Request) error
	// Rejected, if not nil, receives an example of everything that is rejected.
	Rejected *rejected.List
	// Caller, if not nil, returns the name of a request's token or user, for those examples.
	Caller func(*http.Request) string
	// Registerer takes the handler's metrics; nil: they are not registered.
	Registerer prometheus.Registerer
	// Logger gets faults of the store, and refusals at debug level; nil: nothing
	// is logged.
	Logger *slog.Logger
	// Now is the clock that FutureLimit is measured from; nil: time.Now.
	Now func() time.Time
	// RecordedTime, if not nil, returns the last time that the store has recorded. It shows that Now has been set back.
	RecordedTime func() time.Time

	Settings
}

// Settings are the options that a reload can change.
type Settings struct {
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
}

// DefaultOptions are the limits that Prometheus has, and in-flight bounds for a
// node with a few hundred megabytes of memory. Pipeline is not set.
func DefaultOptions() Options {
	return Options{Settings: Settings{
		MaxBodyBytes:        32 << 20,
		MaxDecodedBytes:     32 << 20,
		MaxInFlightRequests: 128,
		MaxInFlightBytes:    192 << 20,
		MaxWait:             time.Second,
		FutureLimit:         10 * time.Minute,
		OTLP:                OTLPOptions{Config: promconfig.DefaultOTLPConfig, LookbackDelta: 5 * time.Minute},
		Influx:              InfluxOptions{Separator: "_", DatabaseLabel: "db"},
	}}
}

// maxAddressable is the largest body whose offsets fit the decoder's 32 bits.
const maxAddressable = 1 << 31

// Validate reports the first wrong option; the error wraps series.ErrInvalid.
func (o Options) Validate() error {
	switch {
	case o.Pipeline == nil:
		return series.Errorf(series.ErrInvalid, "remote write: a pipeline is required")
	case o.MaxBodyBytes <= 0 || o.MaxBodyBytes > maxAddressable:
		return series.Errorf(series.ErrInvalid, "remote write: the body limit is %d bytes, but must be between 1 and %d", o.MaxBodyBytes, maxAddressable)
	case o.MaxDecodedBytes <= 0 || o.MaxDecodedBytes > maxAddressable:
		return series.Errorf(series.ErrInvalid, "remote write: the decoded body limit is %d bytes, but must be between 1 and %d", o.MaxDecodedBytes, maxAddressable)
	case o.MaxInFlightRequests <= 0:
		return series.Errorf(series.ErrInvalid, "remote write: the limit on requests in flight is %d, but must be at least 1", o.MaxInFlightRequests)
	case o.MaxInFlightBytes < o.LargestRequest():
		return series.Errorf(series.ErrInvalid, "remote write: the limit on bytes in flight is %d, but a single request can need %d", o.MaxInFlightBytes, o.LargestRequest())
	case o.MaxWait < 0:
		return series.Errorf(series.ErrInvalid, "remote write: the maximum wait is %v, but must not be negative", o.MaxWait)
	case o.FutureLimit < 0:
		return series.Errorf(series.ErrInvalid, "remote write: the future limit is %v, but must not be negative", o.FutureLimit)
	}
	return nil
}

// LargestRequest is the least MaxInFlightBytes: what a request of the largest size takes as it
// is sent, decoded, and with its labels written out. One that needs more, for the buckets of
// its histograms or what is left over of the last block of labels, is decoded alone.
func (o Options) LargestRequest() int64 { return o.MaxBodyBytes + 2*o.MaxDecodedBytes }
