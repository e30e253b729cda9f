// Package worker runs SQL in child processes that can do nothing but that: read
// the files of one query, compute, spill into their own directory, and answer.
//
// # Life story
//
// A child is this same binary, started again under the name herringbone-sql
// (IsChild, Main) without the node's environment, with one socket and its own directory. It
// builds its cage, opens DuckDB (package duck), says that it is ready and then
// serves one query after the other, each in a cleared or fresh DuckDB instance.
//
// The Pool keeps children ready (Run), so that a query pays neither for starting
// nor for locking down. Take binds a child to a tenant for its whole life and
// hands it out as a Session; Close gives it back. A child is replaced when the
// tenant changes, after enough uses, and after anything that was not simply a
// wrong statement: it is cheaper to start one than to wonder what is left in it.
//
// Files reach a child as hard links in its directory. What Landlock allows can only shrink, so a
// child that serves several queries cannot be given the files of each by rules.
//
// Package child says what a child may do, package wire what both say to each other,
// package untrusted how the answers of a child are checked.
//
// Nobody buffers more than a message: a reader that stops reading stops the
// child. The parent trusts nothing that a child sends: lengths are bounded and
// memory grows with what has arrived, never with what was announced.
package worker
