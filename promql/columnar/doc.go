// Package columnar evaluates PromQL over whole columns of samples, with the answers
// of Prometheus' engine. Only long, overlapping windows are rounded differently (overlap.go).
//
// Life story of a query: Check (check.go) says whether every node of an expression can
// be evaluated here. Run (run.go) walks the tree. Each node hands rows, which are one
// series' values at the steps that it spans (span.go), to the sink of the node above it. At the bottom a selector
// reads one series after the other, on several cores (selector.go), and computes its row in
// one pass (window.go). An aggregation adds a row to its group while it is in the processor's
// cache (aggregate.go); what needs both sides of an operator collects the rows of one
// (binary.go). columns.go does the arithmetic of rows.
//
// What makes answers equal: the same numbers are added in the same order, series come
// in the order in which the engine would get them, and where an answer would be an error
// or uses native histograms in an unusual way (native.go), Run returns a FallbackError, and Prometheus' engine
// evaluates the query instead. So no text of an error has to be copied.
//
// It is all or nothing: a query that Check refuses or that turns out to need the engine is
// evaluated there whole. The limit of samples bounds what is held, which is less here than there.
package columnar
