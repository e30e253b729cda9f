package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetricgrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetrichttp"
	"go.opentelemetry.io/otel/metric"
	sdk "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/resource"
)

func countersOverHTTP(ctx context.Context, n node) error {
	e, err := otlpmetrichttp.New(ctx, otlpmetrichttp.WithEndpointURL(n.url+"/v1/metrics"))
	if err != nil {
		return err
	}
	return countInput(ctx, e)
}

func countersOverGRPC(ctx context.Context, n node) error {
	e, err := otlpmetricgrpc.New(ctx, otlpmetricgrpc.WithEndpoint(n.grpc), otlpmetricgrpc.WithInsecure())
	if err != nil {
		return err
	}
	return countInput(ctx, e)
}

// countInput is a service without an ID that increases counters as standard input says. See testdata/senders/README.md.
func countInput(ctx context.Context, e sdk.Exporter) error {
	ctx = context.WithoutCancel(ctx) // It runs until the input ends.
	p := sdk.NewMeterProvider(sdk.WithReader(sdk.NewPeriodicReader(e, sdk.WithInterval(500*time.Millisecond))),
		sdk.WithResource(resource.NewSchemaless(attribute.String("service.name", "shop"))))
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		for increase := range strings.SplitSeq(input.Text(), ";") {
			var scope, name, label string
			var amount int64
			if _, err := fmt.Sscan(increase, &scope, &name, &label, &amount); err != nil {
				return err
			}
			counter, err := p.Meter(scope).Int64Counter(name)
			if err != nil {
				return err
			}
			counter.Add(ctx, amount, metric.WithAttributes(attribute.String("n", label)))
		}
	}
	return p.Shutdown(ctx)
}
