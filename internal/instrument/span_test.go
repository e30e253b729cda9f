package instrument

import (
	"context"
	"errors"
	"testing"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

// What is not traced pays nothing for being able to be.
func TestStepWithoutTrace(t *testing.T) {
	ctx := context.WithValue(t.Context(), struct{}{}, 1)
	allocs := testing.AllocsPerRun(1000, func() {
		below, span := Step(ctx, "append")
		span.Text("file", "x")
		span.Number("rows", 12345)
		span.End(nil)
		if below != ctx || span.On() {
			t.Error("a span began")
		}
	})
	if allocs > 0 {
		t.Errorf("%v allocations", allocs)
	}
}

func TestSpans(t *testing.T) {
	ended := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSpanProcessor(ended)))
	ctx, flush := Trace(t.Context(), "flush")
	_, write := Step(ctx, "write file")
	write.Number("rows", 3)
	write.End(errors.New("disk full"))
	_, gaveUp := Step(ctx, "gave up")
	gaveUp.End(context.Canceled)
	flush.End(nil)
	_, late := Step(ctx, "after its parent")
	late.End(nil)
	spans := ended.Ended()
	if len(spans) != 4 {
		t.Fatalf("%d spans", len(spans))
	}
	for i, want := range []codes.Code{codes.Error, codes.Unset, codes.Unset, codes.Unset} {
		if got := spans[i].Status().Code; got != want {
			t.Errorf("%s ended as %v, want %v", spans[i].Name(), got, want)
		}
		if spans[i].SpanContext().TraceID() != spans[2].SpanContext().TraceID() {
			t.Errorf("%s is in a trace of its own", spans[i].Name())
		}
	}
}
