// Package storage is one node's store: it makes writes durable, keeps them in memory until they are
// Parquet, and answers reads from memory and files together. Store (store.go) is its one main type.
//
// # Writes
//
// Append (append.go) finds the series of a batch in the active generation, logs the batch as one
// record of that generation's segment, waits for the sync that it shares with all other writers,
// merges the samples into memory, and returns when most of the nodes that keep the same have it as
// well.
//
// A generation is memory and its segment (generation.go): when it is large or old enough it is frozen
// and a new one begins. A flush (flush.go) writes a frozen generation as Parquet files, one per
// partition (partition.go, flushfiles.go), commits them and the log's position to the catalog in one
// transaction, and only then forgets the memory and removes the segment. What does not fit into memory
// at a start, or during an outage of the catalog or the bucket, is only in the log (unload.go) until its flush reads it back
// (replay.go).
//
// The size of a generation grows with the number of series, because each flush writes all their labels again (flushsize.go).
// Flushes and compactions start garbage collections early, so that their garbage does not determine the peak memory (package work).
//
// # Reads
//
// A query checks once that the node is current (current.go).
// Each read then takes memory first and the catalog's snapshot second (view.go), so that a sample in motion
// between them is seen once or twice, never zero times. Package read does the rest. SQL reads files by itself:
// Tables (tables.go), Unflushed (unflushed.go) and, after that, Snapshot tell it what there is.
//
// A whole tenant's cardinality is the sum of the lengths of each shard's postings (cardinality.go), unless an index could lack
// series or show deleted ones (indexgaps.go).
//
// # Deletes
//
// What is to be hidden is flushed, because a tombstone reaches files only; the rows that it hides are
// counted, by indexes where whole series lie inside its range; then the tombstone is committed while
// no flush can begin, and it is the receipt (delete.go). Queries leave out the rows from then on;
// compaction takes them out of the files later.
//
// A node that was away may have missed deletes. It reads the later requests from the catalog, and applies them to its WAL. If
// that list is incomplete, it withholds the samples until an administrator restores or removes them (misseddeletes.go).
//
// # Other nodes
//
// A Store reaches other nodes through three interfaces, which package ring implements. A standalone
// node needs none of them.
//
//   - Peers (peers.go) are the other replicas of this node's shard. They hold the same WAL records and
//     call the methods in replica.go.
//   - A shardrpc.Shard is the nodes of another shard. They are queried for unflushed samples, and
//     serve them through shardserver.go.
//   - Neighbours (neighbours.go) share only the catalog and the bucket, such as a node that this one has
//     replaced. They can be asked to flush, but cannot be queried.
package storage
