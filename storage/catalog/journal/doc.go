// Package journal runs the catalog's transactions, and makes their changes survive the loss of the database. It writes
// them to a log in the bucket, and brings a database that is empty, behind or copied back in step with that log. LOG.md
// specifies the protocol and why it is safe.
//
// An entry records rows, not operations. What the rows mean belongs to package catalog, which this package knows only as its Host.
//
//	Transactions   journal.go, and Read in log.go; history.go and position.go decide whether a state may be used
//	Committing     commit.go for changes that are logged first, marks.go for those that are logged afterwards
//	Reconciling    reconcile.go acts on facts.go and address.go, with replay.go, checkpoint.go and refusal.go
//	Running        run.go polls the log; provisional.go and outage.go cover outages of the bucket and of the database
//	Commands       move.go, import.go and dump.go
//
// Use Read and Write, unless one of these applies. Verified and VerifiedWrite also check the database against this node's history,
// which a snapshot and a commit need. WriteInOrder and WriteQueued are for rows that are not logged. ReadUnchecked and WriteUnchecked
// skip the log's protection, so each use needs a reason.
//
// Recovery reads the facts, decides in a pure function (package bucketlog), and then acts. Each row of the specification is one
// case and one test. Package db checks every statement against the durability that its transaction names, so no change can
// bypass the log.
//
// A Journal without Options.Log is valid. Commands use one to inspect a catalog, and to change one that has no log position.
//
// The tests are in package catalog, because they commit real edits.
package journal
