// Package catalog says which files exist, and keeps that in SQLite or PostgreSQL. A
// Parquet object is nothing until the catalog names it, however complete its bytes are,
// and it is nothing again when the catalog has dropped it.
//
// Flush, compaction and retention put what they change into an Edit: files in,
// files out and how far the write-ahead log is held. A Catalog commits it
// in one transaction and then has a new Snapshot, which shares almost all of its
// memory with the one before (Change). Queries take the current Snapshot without a
// lock and without I/O, and ask it for the files that may hold an answer.
//
// For SQL, the catalog also knows what tables a tenant has: a Table is a metric and
// the labels that its series ever had.
//
// Deletes and retention hide rows before compaction takes them out: a Tombstone
// says which, a Snapshot has the live ones, and its Mask says which of them may
// hide rows of a file. Edits add them, tell what compaction has purged, and lift
// those with nothing left to hide; then they stay for a while as receipts.
//
// Two lists are not in the snapshot: live files that were found damaged
// (Quarantined), and objects that nothing names (OrphanCandidate), which no commit
// can add any more and which are removed when they have been candidates for long
// enough.
//
// From format version 2, every commit is first written to a log in the bucket, from which a database that is empty or
// behind catches up. LOG.md specifies that protocol.
//
// Rules without I/O come first: file.go, tombstone.go, edit.go, snapshot.go. Then the
// database: catalog.go, commit.go, refresh.go, what else is kept there (leases, metadata,
// orphans), and at the bottom rows.go and database.go. FORMAT.md describes the tables.
// Every row that decides what exists carries a checksum, and the state row the number and
// the sum of all live rows: a damaged or vanished row is an error that wraps
// series.ErrCorrupt, never a shorter answer.
//
// Units: times are milliseconds since the Unix epoch, UTC, and ranges include
// both ends; sizes are bytes.
package catalog
