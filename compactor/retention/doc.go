// Package retention expires samples by age and by size, and keeps a mistaken setting from destroying data.
//
// A Manager does one run at a time. A run compares the configured settings with the accepted ones (review.go), and then
// commits tombstones and removes whole files (expire.go and sizelimit.go). It reads no object. New settings wait before they
// touch files, so that a mistake can be undone: change.go has the states, and sizelimit.go the thresholds of a size limit.
// A clock that has jumped ahead waits too: see clock.go.
//
// A waiting change is never stored as a tombstone, because jobs would then remove its rows. Writes follow the longer of the
// configured and the accepted period. A size limit becomes a cutoff time, and writes behind it are rejected, so the retained data
// is always one contiguous range. growth.go keeps jobs that add bytes from moving that cutoff. After a jump of the clock,
// clockguard.go also holds a run that would expire much of a tenant's data.
//
// Package compactor starts the runs, and reads Manager.Constraints before each plan. A run needs two things from compaction,
// Options.FreesSpace and Options.WakeCompaction, and neither calls the Manager.
//
// Admission and CheckChange need only the catalog, so they also work on nodes that do not compact.
//
// Times are milliseconds since the Unix epoch, and ranges include both ends. Sizes are bytes.
package retention
