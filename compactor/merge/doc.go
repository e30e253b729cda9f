// Package merge runs one job: it reads the inputs, writes the outputs, reads those
// again and compares, and exchanges both in one commit of the catalog.
//
// Life story: an Executor waits for the memory that a job will take (executor.go)
// and runs it (merge.go). The job opens its inputs, merges them series by series in a stream
// (stream.go), drops duplicates and hidden rows and counts them, makes aggregates on the way (downsample.go), cuts
// outputs by window and size (outputs.go), verifies them (verify.go) and commits. While
// others wait for a core it makes way (package work).
//
// A job cuts its output into a run of files with consecutive ranges of series. It holds one index block of one file per run, so
// its memory does not depend on the number of series.
//
// If a rule drops raw samples, the job that writes their aggregates removes them in the same commit. It runs again when a period
// gets more samples, and also replaces finer aggregates with coarser ones (replace.go). Nothing else drops raw samples. Series
// that aggregates cannot represent stay raw: native histograms and, with their feature flags, deltas. Where samples were dropped,
// coarsen.go keeps the other aggregates up to date.
//
// A crash at any point leaves objects that no commit names, or inputs that stay.
package merge
