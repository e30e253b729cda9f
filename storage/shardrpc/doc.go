// Package shardrpc is the protocol with which a node reads the unflushed data of other shards, or asks them to flush.
// A Client sends a request to one replica of each shard, which calls Serve. Package ring carries the bytes.
// admission.go explains how reads reserve memory, and why nodes cannot deadlock over it.
//
// # Why a read misses nothing
//
// A query must see every write and delete that was acknowledged before it began. A delete is in the catalog by then. A sample
// is in the catalog, or in the memory of a quorum of its shard, from which a flush can move it to the catalog at any time.
//
//  1. The reader checks the catalog after the query has begun. This gives it the deletes, and the layout that names the tenant's
//     shards. A later layout is as good, because shards flush before a tenant leaves them.
//  2. On the query's first request, the replica catches up with a quorum and then checks the catalog. From then on, each sample
//     of its shard that the query must see is in its memory or in its catalog snapshot.
//  3. The response has a Stamp for that check. The reader keeps it in the query's series.ReadScope, so no other query can use it,
//     and returns it with later requests. A replica skips step 2 only if that is still its own stamp. Another replica, a
//     restarted process or one with a new layout checks again.
//  4. A replica stops serving samples from memory only when its snapshot has their files. It reads the snapshot's version after it
//     has taken its view of memory, and sends it with each response. If that version is newer than the reader's, the
//     reader refreshes before it chooses files. A sample that is flushed during the query is thus seen once or twice, but never missed.
//  5. Likewise, a request has the reader's version, and a replica that is behind refreshes first. Otherwise it could return flushed
//     samples, which would take precedence over the later files and deletes that the reader knows.
//
// No step depends on a clock, or on a check that began before the query.
//
// # Format
//
// A request is JSON (request.go), and a response is a sequence of parts. The response to a read starts with a header (header.go).
// Series follow as columns (seriesformat.go), exemplars as WAL records (records.go), and everything else as JSON. The response
// to a flush has no parts.
package shardrpc
