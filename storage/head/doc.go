// Package head has the series that are known, and their samples that are in no file yet.
//
// Series are known once (registry.go), whatever generations hold samples of them. The first write of a
// key makes its series: the key's labels are parsed and checked, and it gets an ID that no other
// series of the tenant ever had. From then on a key is found by its hash of 128 bits, without being
// compared or parsed. A series that no generation has held for some time leaves. Queries find series
// by the label index (postings.go). Writes do not maintain it one by one: new series wait in a list and
// are indexed some thousands at a time, or by the next query. Label lookups (labels.go) intersect its lists.
//
// A Generation (generation.go) has a Tenant for each that writes, with columns for each series from
// when it is defined. Samples lie in compressed chunks (samples.go, chunk.go, arena.go), in the order of arrival.
// search.go finds a sample by its timestamp, and merge.go decides which of two samples wins.
// Readers (read.go) open a View of the generations and read beside the writers.
// A generation that is flushed gives back its memory as one.
//
// records.go is what stands in the frames of the log, apply.go puts it into a generation.
//
// Series with only old, imported samples are history, which uses spare memory and leaves at the next flush (imported.go).
// A limit per team is one more count beside a tenant's active series (teamcounts.go). writers.go rejects the cumulative samples
// of a process if a younger one writes the series. replay.go divides a WAL segment between cores by series, which keeps the
// order of each series' writes.
//
// Nothing here does I/O. All methods may be called from any goroutine.
package head
