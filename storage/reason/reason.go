// Package reason describes why a PromQL expression returns no series. Package promql finds the reasons, and package rules
// reports them.
package reason

import (
	"context"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// Func returns the reasons why expr returns no series at any step, or none if it returns some. A step of 0 means an instant
// query at start. It reads only the series that filter allows. It fails if expr is invalid or is not admitted. Any later
// failure is a reason of the kind Undetermined. senderLabels are the labels for Reason.UnknownValues.
type Func func(ctx context.Context, t series.Tenant, filter restrict.Filter, expr string, start, end time.Time, step time.Duration, senderLabels []string) ([]Reason, error)

// Kind is the type of a Reason.
type Kind string

// The kinds that say that a selector has no data.
const (
	UnknownMetric Kind = "unknown_metric" // The metric has no samples in the range that is read, or in the week before it.
	Matcher       Kind = "matcher"        // In that time, one matcher excludes all series of the metric.
	NoSeries      Kind = "no_series"      // In that time, no series satisfies all matchers together.
	Ended         Kind = "ended"          // The selector's samples end before the range, or with a staleness marker.
	Unseen        Kind = "unseen"         // It has samples in the range, but no step sees one.
)

// The other kinds.
const (
	OneSample    Kind = "one_sample"   // The function needs two samples, and no window has them.
	NoSteps      Kind = "no_steps"     // No step of the subquery falls into its range.
	Comparison   Kind = "comparison"   // It has input, and is never true.
	Apart        Kind = "apart"        // The sides of a join, or their matching series, never exist at the same step.
	Labels       Kind = "labels"       // Both sides of a join have series at the same step, and their labels differ.
	Excluded     Kind = "excluded"     // The right of unless removes every series.
	Present      Kind = "present"      // The argument of absent() or absent_over_time() exists.
	Other        Kind = "other"        // It has input, but returns nothing.
	Undetermined Kind = "undetermined" // A probe failed.
)

// NoData reports whether the kind says that a selector has no data.
func (k Kind) NoData() bool {
	return k == UnknownMetric || k == Matcher || k == NoSeries || k == Ended || k == Unseen
}

// UndeterminedText is the text of a reason of the kind Undetermined.
func UndeterminedText(expr, failure string) string {
	return "Could not determine whether or why " + expr + " is empty: " + failure
}

// Reason is a fact about one part of an expression.
type Reason struct {
	Kind Kind   `json:"kind"`
	Expr string `json:"expr"` // The part.
	Text string `json:"text"` // Complete sentences, which name the part and include the fields below.
	// Start and End are the times of the samples that were searched if Kind.NoData, and otherwise those of the query.
	Start model.Time `json:"start"`
	End   model.Time `json:"end"`

	Similar string     `json:"similar,omitempty"` // A metric, label or value that may have been meant.
	Latest  model.Time `json:"latest,omitempty"`  // Ended and Unseen: the time of the last sample or staleness marker, if known.
	Closest string     `json:"closest,omitempty"` // Comparison: the highest or lowest value, or the smallest difference.

	// Matchers belong to the selector, if Kind.NoData.
	Matchers []*labels.Matcher `json:"-"`
	// UnknownValues are the values of sender labels that the selector requires, and that no series has had since four weeks before Start.
	// Only UnknownMetric and Matcher have any.
	UnknownValues map[string]string `json:"-"`
}
