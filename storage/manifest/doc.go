// Package manifest describes what a store consists of: its files, tables, tombstones and shard layout. It does no I/O.
// Package catalog stores these values.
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
// Units: times are milliseconds since the Unix epoch, UTC, and ranges include
// both ends; sizes are bytes.
package manifest
