package member

import "slices"

// Outside a cluster, no node can read the memory of another. So only one may serve the store: accept writes, run queries or
// evaluate rules. It holds servingLease, which TakeNames acquires and HoldNames renews together with its name.
//
// A node that wants to serve is in one of these states:
//
//	waiting     Another node has the lease. If that expires, this node takes it. If it is renewed, this node is refused.
//	holding     It renews the lease at each heartbeat. If the database is down, it keeps accepting writes, and nobody can take
//	            the lease. Afterwards it renews the lease even if that has expired, unless another node was first.
//	displaced   A renewal has found that another node took the lease. It stops, flushes, and then clears Writable.
//	unverified  It has started without the database, and accepts writes. When the database returns, it continues as a waiting
//	            node. If it is refused, it stops like a displaced one.
//
// The holder is a data directory, so a restart after kill -9 takes the lease at once.
//
// Nodes of a cluster and of release 0.11.0 serve without the lease. A waiting node finds them by the roles in their
// descriptions, and treats their names like the lease (checkPeers). They may start beside a holder, because that is how a
// single node grows into a cluster.
//
// The lease prevents a mistaken topology, but no result depends on it: a holder that is cut off from the database cannot know
// that it has been displaced. Two other rules keep results right while nodes overlap:
//
//   - A node publishes Writable before its first write, and clears it after its last. Reads on all other nodes fail while
//     Writable or Unflushed is set (Member.Unflushed), so they cannot miss its samples.
//   - A delete waits for such a node. If it has been forgotten, it applies the delete itself (storage/misseddeletes.go).
//
// The first rule has two exceptions. An unverified node cannot publish Writable. And an administrator can declare a node
// lost, by forgetting it or by giving its name to another data directory. In both cases, its samples appear when it flushes.

// servingLease is the name of the lease.
const servingLease = dutyPrefix + "serve"

// oneServingNode is the remedy for a node that is refused.
const oneServingNode = "only one node can serve a store outside a cluster, so stop the other node first " +
	"(in a Kubernetes Deployment, use the Recreate strategy), start this one with --roles=compact, or set cluster.replicas above 1 on all nodes"

// serves reports whether a node accepts writes or runs queries. Rules need the ingest role.
func (a *About) serves() bool {
	return slices.Contains(a.Roles, "ingest") || slices.Contains(a.Roles, "query")
}

// servesAlone reports whether this node needs servingLease.
func (m *Member) servesAlone() bool { return !m.auxiliary && !m.inCluster && !m.isReplica }
