// Package queryable presents a series.Source as the storage that Prometheus' engine
// and its remote-read handler read.
//
// Life story of a Select (queryable.go): a set asks the Source when it is first advanced
// (set.go), reads one series at a time into columns that are reused, and the engine walks
// them through an iterator (set.go; histograms: resets.go). How many samples one querier
// may hold is bounded. A Select with a substitution (substitutions.go) reads aggregates and samples as
// one series of points instead (buckets.go, downsampled.go), and range functions look at the aggregates
// themselves (rangecall.go, window.go). Samples that were dropped are an error, never a shorter answer
// (queryable.go). Remote-read takes the same series in chunks (chunks.go, xor.go).
//
// Prometheus' engine cannot be asked how much memory it uses, but all that it holds comes from
// series that it reads here. So this is where a query reserves memory (set.go).
//
// Prometheus passes only a context to its storage, so the tenants are those that the context was admitted for
// (queryable.go). The Source is called once for each of them (tenants.go).
package queryable
