// Package catalog says which files exist, and keeps that in SQLite or PostgreSQL. A
// Parquet object is nothing until the catalog names it, however complete its bytes are,
// and it is nothing again when the catalog has dropped it.
//
// Package manifest defines what it stores: files, tables and tombstones, the Edit that changes them, and the Snapshot that
// lists them.
//
// Two lists are not in the snapshot: live files that were found damaged
// (Quarantined), and objects that nothing names (OrphanCandidate), which no commit
// can add any more and which are removed when they have been candidates for long
// enough.
//
// The catalog reaches its database only through package journal, which first writes every commit to a log in the bucket.
// A database that is empty or behind catches up from that log. journal/LOG.md specifies the protocol, host.go is what the
// journal needs from this package, and log.go is what other packages need from the journal.
//
// Start with catalog.go, commit.go, refresh.go, what else is kept there (leases, metadata,
// orphans), and at the bottom rows.go. FORMAT.md describes the tables.
// Every row that decides what exists carries a checksum, and the state row the number and
// the sum of all live rows: a damaged or vanished row is an error that wraps
// series.ErrCorrupt, never a shorter answer.
//
// Units: times are milliseconds since the Unix epoch, UTC, and ranges include
// both ends; sizes are bytes.
package catalog
