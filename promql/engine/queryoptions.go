package engine

import "context"

// QueryOptions are the choices of one request. The zero value has the defaults.
type QueryOptions struct {
	// Resolution limits the use of downsampled data.
	Resolution Limit
	// NoCache bypasses the results cache.
	NoCache bool
	// NoSplit evaluates the query on this node only.
	NoSplit bool
	// Statistics selects the Prometheus engine, which counts what the stats parameter reports.
	Statistics bool
	// Explanation, if not nil, records how the query is evaluated.
	Explanation *Explanation
}

type optionsKey struct{}

// WithOptions returns a context whose queries use o. The context is the only argument that the handlers of Prometheus
// pass through to the engine.
func WithOptions(ctx context.Context, o QueryOptions) context.Context {
	return context.WithValue(ctx, optionsKey{}, o)
}

// OptionsOf returns the options of a context.
func OptionsOf(ctx context.Context) QueryOptions {
	o, _ := ctx.Value(optionsKey{}).(QueryOptions)
	return o
}
