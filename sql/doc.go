// Package sql runs SQL statements, for all protocols.
//
//	sql          one statement from text to rows
//	sql/httpapi  requests and responses of the HTTP API
//	sql/syntax   what may run; which tables, times and labels it asks for
//	sql/tables   which tables and columns there are; exemplars and the schema system
//	sql/plan     which sources are read, deduplicated, in which order; the views
//	sql/disk     the local disk space that statements hold
//	sql/worker   child processes in which DuckDB runs, caged; their pool
//	sql/duck     DuckDB, and the child that runs it
//	sql/format   answers as JSON, CSV, Arrow, Parquet, text
//
// # DELETE
//
// DELETE FROM metric WHERE … (and FROM samples) hides rows from every later query, in
// any language, and answers with the delete's id, the rows it hid and its state. Its
// conditions are those that say which labels and which range of time: see
// syntax.ParseDelete. It needs a POST and the admin API.
//
// # The life of a query
//
//	take a child ── parse, validate ── bounds of time
//	  ── rows in memory: few are handed over, many are in files that statements
//	     share, see unflushed.go (before the catalog: what is flushed meanwhile is
//	     then seen twice, and deduplicated, but never missed)
//	  ── catalog snapshot ── prune by time, tags, names ── prune by series index
//	  ── into the child's directory: extracts of the selected rows, or hard links to
//	     whole files with verified checksums (see provide.go, and isolate.go for
//	     statements that are restricted by label)
//	  ── views ── run ── stream ── remove the links ── give the child back
//
// A statement of the kind "the newest n rows" takes the last four steps several
// times, with ever more files, until it has its answer: see progressive.go. The statement itself
// is run each time, over the rows from some time on: if it has n rows then, no older row can be
// among them, so a wrong guess costs time and never rows.
//
// The links keep a file's bytes while a query reads them, whatever becomes of the
// object.
package sql
