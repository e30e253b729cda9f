// Package plan decides which work there is for a compactor. It is pure: a State goes
// in, jobs come out; no I/O, no clock, no order that the catalog does not promise.
//
// Life story: Make (plan.go) sorts the live files by partition and asks
// for one kind of work after the other: tiers (tiers.go) and windows of the open day, days up to
// centuries, rows that deletes hide (levels.go), aggregates of samples and of aggregates
// (downsample.go), and their replacement (replace.go). long.go splits files above a month.
// retention.go says what expires. The most urgent jobs come first.
//
// Files are merged into ever longer units of time, up to a month unless they are sparse. In a large partition, flushes are
// first merged with each other into tiers, and the tiers of a window are merged once, when it has closed. A sample is therefore
// written only a few times, however large the partition is. Exemplars are merged into files of a fixed size, which are not merged
// again (exemplars.go).
//
// No job moves data to another partition or day, so any other copy of a missing file's data is there too. Garbage collection
// keeps those files, and salvage chooses among them.
//
// Job, Unit, Levels and Rule are the words that merge, retention and status share.
// Units: times are milliseconds since the Unix epoch, UTC; a day is series.Day.
package plan
