// Package promql answers PromQL and the Prometheus HTTP API from a
// series.Source.
//
// Life story of a query: the handler puts the tenant into the request's context
// and hands the request to Prometheus' own web/api/v1. That asks our engine for
// a query. The engine waits for a free slot. Package columnar then evaluates the
// query if it can, over whole columns of samples; otherwise Prometheus' engine does.
// For that engine, a Queryable selects series from the
// Source and reads one after the other into columns, which the engine walks through
// an iterator and which the next series reuses. The API writes the result as JSON.
//
// Where there are aggregates, a query first chooses for each of its selectors
// the coarsest resolution that answers exactly. Evaluation times, offsets and
// ranges must be its multiples (engine/resolution.go), and aggregates must hold what the function
// needs. The selector gets a substitution, and then reads aggregates and raw samples together. Both
// engines compute range functions from them with the same code (queryable/window.go).
//
// The request parameter max_source_resolution allows coarser aggregates, or none (engine.Limit). Where those
// do not fit the windows, or are all that is kept, the result is approximate and has a warning.
// Remote read, federation and requests for series and labels never use aggregates.
//
// A request to explain runs such a query. Its Selects record in a series.Trace
// for each selector what they found and read, and the answer is this plan
// instead of the result. An empty result is explained by other queries, which probe each part (reasons.go).
//
// What web/api/v1 takes from a scraping server and we have elsewhere (metric
// metadata, cardinality, configuration text, federation) has a handler of its
// own with the same JSON.
//
// The packages: this one is the HTTP API (routes.go has its routes, upstream.go what
// web/api/v1 gets from us); engine decides how a query is evaluated, keeps answers, and
// chooses what a selector is answered from; columnar evaluates by columns; queryable
// presents a Source as the storage that Prometheus' engine reads.
//
// Units: times are milliseconds since the Unix epoch, UTC; ranges include both
// ends. No goroutine outlives the call that started it.
package promql
