// Package engine evaluates PromQL in one of two ways, behind a gate that bounds how many
// queries run at once: by columns (package columnar), at a fraction of the cost, or by
// Prometheus' engine. The answers are the same.
//
// Life story of a query: New…Query parses it, narrows its joins (narrow.go) and prepares its explanation. Exec waits for a
// slot (gate.go), chooses aggregates (resolution.go) and evaluates (engine.go). Columns take
// the whole query or leave it whole; steps whose answers are kept are not evaluated again, if
// no step depends on the others (results.go, cacheable.go). Under the same condition, an expensive
// range is split across nodes (split.go, splitpart.go). What was done is answered by /api/v1/explain
// (explain.go). ../ENGINE.md has the full order, and what to check when Prometheus is upgraded.
package engine
