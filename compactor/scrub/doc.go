// Package scrub reads the live files again, compares them with their checksums, and quarantines those that are corrupt.
//
// scrub.go checks one file and maintains the quarantine. Compaction jobs report the corruption that they find to the same
// Scrubber. schedule.go decides when a pass is due, and records its progress in the catalog. The package starts no
// goroutines: package compactor calls Scrubber.RunIfDue in a loop.
package scrub
