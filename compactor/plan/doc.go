// Package plan decides which work there is for a compactor. It is pure: a State goes
// in, jobs come out; no I/O, no clock, no order that the catalog does not promise.
//
// Life story: Make (plan.go) sorts the live files by partition and asks
// for one kind of work after the other: tiers (tiers.go) and windows of the open day, days up to
// centuries, rows that deletes hide (levels.go), aggregates of samples and of aggregates
// (downsample.go), and their replacement (replace.go). long.go splits files above a month.
// retention.go says what expires. The most urgent jobs come first.
//
// Job, Unit, Levels and Rule are the words that merge, retention and status share.
// Units: times are milliseconds since the Unix epoch, UTC; a day is series.Day.
package plan
