package runner

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	promrules "github.com/prometheus/prometheus/rules"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/rules/senders"
	"herringbone/rules/spec"
	"herringbone/storage/aggregate"
	"herringbone/storage/limits"
	"herringbone/storage/reason"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// QueryFunc evaluates PromQL for one tenant, as an instant query if step is 0. The result is complete, and is only valid
// until use returns.
type QueryFunc func(ctx context.Context, t series.Tenant, expr string, start, end time.Time, step time.Duration, use func(parser.Value, annotations.Annotations) error) error

// Env is what all runners of a node share. It does not change once it is in use.
type Env struct {
	Engine func() QueryFunc // Returns the current query engine.
	// RestrictedEngine is like Engine, for a caller who may read only some series.
	RestrictedEngine func(restrict.Filter) QueryFunc
	Explain          func() reason.Func // If it is nil, rules are not checked, and cannot be replayed.
	Sink             series.Sink
	RepairSink       series.Sink // For results that replace earlier ones.
	// Retained returns the age up to which all samples of a tenant are certain to remain as raw samples, or 0 for any age.
	Retained    func(series.Tenant) time.Duration
	Limits      func(series.Tenant) *limits.Limits
	MultiTenant func() bool      // Notifications need a label that identifies the tenant.
	Aggregates  aggregate.Source // It may be nil.
	Logger      *slog.Logger

	LiveCapacity, BackgroundCapacity Capacity

	Recorder  *Recorder
	Memory    *StateMemory
	Senders   *senders.Tracker
	SenderFor func(name string) promrules.Sender // Returns nil if the named set has no Alertmanager.
	Metrics   *Metrics
}

// Host is the node on which a runner evaluates its group. The methods without a context can be called with Runner.state
// held, so they must neither block nor call a runner. The others are never called with it.
type Host interface {
	Settings() *spec.Settings
	// Graph can return another value at each call, so a function takes it only once.
	Graph() *Graph
	// ProgressOf returns the progress of a rule on any node. A rule that has never been started has none.
	ProgressOf(ctx context.Context, g *spec.Group, key string) (p RuleProgress, exists bool)
	// CheckTenant returns an error if the tenant of a group has been deleted. The error is temporary if that is unknown.
	CheckTenant(context.Context, *spec.Group) error
	// Deleted reports whether the node knows that the tenant of a group has been deleted.
	Deleted(*spec.Group) bool
	// DeletedBy returns a time by which all of a tenant's delete requests had taken effect, or zero if it has none.
	DeletedBy(context.Context, series.Tenant) (time.Time, error)
	// Publish replaces the checkpoint that will be saved for a group. nil deletes it.
	Publish(*spec.Group, *Checkpoint)
	// Save tries to save the published checkpoints now. It gives up within seconds.
	Save(context.Context)
	// Evaluating reports whether the node can query and write.
	Evaluating() bool
	// Offline reports whether the node is evaluating without the catalog database.
	Offline() bool
}

func instantQuery(engine QueryFunc, host Host, g *spec.Group, r *rule) promrules.QueryFunc {
	return func(ctx context.Context, expr string, at time.Time) (result promql.Vector, err error) {
		err = engine(ctx, g.Tenant, expr, at, at, 0, func(v parser.Value, warnings annotations.Annotations) error {
			switch v := v.(type) {
			case promql.Vector:
				result = slices.Clone(v)
				for i := range result {
					if h := result[i].H; h != nil {
						result[i].H = h.Copy()
					}
				}
			case promql.Scalar:
				result = promql.Vector{{T: v.T, F: v.V}}
			default:
				return series.Errorf(series.ErrInvalid, "rule result is not a vector or scalar")
			}
			r.noteWarnings(warnings)
			return nil
		})
		if err == nil {
			err = host.CheckTenant(ctx, g)
		}
		return result, err
	}
}

// store writes the results of a group.
func store(ctx context.Context, host Host, sink series.Sink, g *spec.Group, b *series.Batch) (series.Written, error) {
	if err := host.CheckTenant(ctx, g); err != nil {
		return series.Written{}, err
	}
	return sink.Append(ctx, g.Tenant, b)
}
