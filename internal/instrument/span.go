package instrument

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
)

// Span is one piece of work in a trace. The zero Span records nothing, and its
// methods cost nothing. It may be used from one goroutine at a time.
//
// Spans go to OpenTelemetry's global provider, unlike metrics: Prometheus' engine
// sends its own there, and a trace is only whole with them.
type Span struct{ span trace.Span }

// Trace begins a span below that of ctx, or a new trace if ctx has none: it is for what
// nobody asked for, such as a flush. The caller ends it.
func Trace(ctx context.Context, name string) (context.Context, Span) {
	ctx, span := otel.Tracer("herringbone").Start(ctx, name)
	if !span.IsRecording() {
		return ctx, Span{}
	}
	return ctx, Span{span}
}

// Step begins a span below that of ctx. If that trace is not recorded, or there is none,
// it returns ctx as it is and the zero Span, and allocates nothing. The caller ends it.
func Step(ctx context.Context, name string) (context.Context, Span) {
	// Not IsRecording: the span of ctx may have ended, as that of a lazy Select has.
	if !trace.SpanContextFromContext(ctx).IsSampled() {
		return ctx, Span{}
	}
	return Trace(ctx, name)
}

// On reports whether anything is recorded.
func (s Span) On() bool { return s.span != nil }

// Text adds an attribute.
func (s Span) Text(key, value string) {
	if s.span != nil {
		s.span.SetAttributes(attribute.String(key, value))
	}
}

// Number adds an attribute.
func (s Span) Number(key string, value int64) {
	if s.span != nil {
		s.span.SetAttributes(attribute.Int64(key, value))
	}
}

// End ends the span now. err is how the work ended; that the caller gave up is no
// error.
func (s Span) End(err error) { s.EndAt(time.Time{}, err) }

// EndAt is End for work that ended at t; the zero time is now.
func (s Span) EndAt(t time.Time, err error) {
	if s.span == nil {
		return
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		s.span.SetStatus(codes.Error, err.Error())
	}
	if t.IsZero() {
		s.span.End()
		return
	}
	s.span.End(trace.WithTimestamp(t))
}
