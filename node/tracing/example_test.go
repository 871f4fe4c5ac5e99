package tracing_test

import (
	"context"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"

	"github.com/starlingmesh/starling/rpc/client"
)

func callPrice(ctx context.Context, sidecar *client.Client) (*client.Results, error) {
	span := propagation.MapCarrier{}
	otel.GetTextMapPropagator().Inject(ctx, span)
	return sidecar.Multicall(ctx, "shop.price", client.Text("sku-7"), client.Metadata("traceparent", span["traceparent"]))
}

func handlePrice(ctx context.Context, r *client.Request) (client.Payload, error) {
	ctx = otel.GetTextMapPropagator().Extract(ctx, propagation.MapCarrier(r.Metadata))
	ctx, span := otel.Tracer("shop").Start(ctx, "price")
	defer span.End()
	return price(ctx, r.Payload)
}

func price(context.Context, client.Payload) (client.Payload, error) { return client.Text("12.50"), nil }

// docs/operations.md shows these functions.
var (
	_ = callPrice
	_ = handlePrice
)
