// Package ring is the other nodes: which there are, who keeps which series, and how several keep the same
// samples until these are in files.
//
// # Which nodes there are
//
// A Ring is the other nodes as one of them sees them (ring.go): Open before the node's store, Serve when that
// has replayed its log, Run until told to stop. A Node is what is known of one (node.go). Package member
// has what all nodes that share a catalog do: names, duties and reports. Nodes of a cluster have a place in a shard
// as well (places.go), which they take, leave and lose (join.go). Gossip says who answers (gossip.go, transport.go).
//
// # Nodes that keep the same samples
//
// Three nodes acknowledge a sample when two of them have it on disk, and go on when one is lost. The store
// hands each frame of its log to the Ring, which is its storage.Peers. A link sends the frames to each other
// node in their order (link.go), whose handler puts them into its own log and memory (server.go), and writes
// wait for a quorum (quorum.go).
//
// A read asks others how far their logs are, and waits until this node is as far (catchup.go): after that it
// has everything itself. Generations of memory end on all nodes alike, and one writes them to files for all
// (turn.go). Before that it asks the others to end the generation, and for what it lacks (catchup.go): what a
// quorum has, each other quorum has at least one copy of. A node that shuts down flushes what it holds (drain.go).
// A flush without a quorum is recorded as a loss (loss.go).
//
// Frames of the log are sent and not requests, so another node neither parses nor looks up
// labels, and all have the same memory: a read moves no samples, and files are written once, in
// the order of the catalog. The price is that each node of a shard keeps all of its series.
//
// What orders two writes to one series and time is in storage/head/merge.go. No clock
// takes part in it, unless a disk was reverted: see "Segment identity" in storage/wal/FORMAT.md.
//
// # Nodes with other series
//
// A router gives each series to its shard (router.go), by the layout in the catalog. The layout can change
// (shardmap.go), on request or when a new shard is stable (layout.go); layoutstatus.go reports on it. Who
// has not the series of a query asks one of the nodes that have them (shard.go, failover.go). Batches for another shard are
// fenced, so that a late copy cannot undo later writes (forward.go). A node that returns after the cluster has
// continued without it recovers the missing samples from its old WAL (oldwal.go).
//
// During a layout change, the moving tenants' writes pause, their shards flush, and the new layout takes effect. An idle node
// takes a free slot in vacancy.go. A delete also covers failed writes that only one replica has (unseen.go).
//
// wire.go has what nodes say to each other. Package peer has the connections, and gives up on a node that hangs.
package ring
