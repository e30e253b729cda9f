// Package sql runs SQL statements, for all protocols.
//
//	sql          one statement from text to rows
//	sql/httpapi  requests and responses of the HTTP API
//	sql/syntax   what may run; which tables, times and labels it asks for
//	sql/tables   which tables and columns there are; exemplars and the schema system
//	sql/plan     which sources are read, deduplicated, in which order; the views
//	sql/scan     how the rows of a table reach a worker, and when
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
//	take a child ── parse, validate ── bounds of time ── promql(), PromQL views (views.go) and generated tables
//	  ── the columns of its tables ── their rows in memory and their files (scan.Statement.Look)
//	  ── deliver the rows, make the views (scan.Table.Show) ── run ── stream
//	  ── give the child back
//
// A statement of the kind "the newest n rows" is shown rows and run several
// times, with ever more of them, until it has its answer: see progressive.go. The statement itself
// is run each time, over the rows from some time on: if it has n rows then, no older row can be
// among them, so a wrong guess costs time and never rows. The first rounds read short time
// windows by index (scan/probe.go), and later ones read files.
//
// promql() takes calendar steps from DuckDB (promqlsteps.go), and runs one range query for each run of equal periods. series()
// selects as /api/v1/series does. The node computes the key of each series, and a view joins it to the rows (plan/serieskey.go).
//
// Our dialect is DuckDB's with some settings (syntax.DialectSettings), macros (duck/mathmacros.go) and fixed names for generated
// columns (syntax/names.go). A differential test against PostgreSQL determines which functions run in its dialect without a
// notice. A paused result of the PostgreSQL protocol is spooled to disk to free its worker.
package sql
