// Package sql runs SQL statements, for all protocols.
//
//	sql          one statement from text to rows
//	sql/httpapi  requests and responses of the HTTP API
//	sql/syntax   what may run; which tables, times and labels it asks for
//	sql/plan     which sources are read, deduplicated, in which order; the views
//	sql/worker   child processes in which DuckDB runs, caged; their pool
//	sql/duck     DuckDB, and the child that runs it
//	sql/format   answers as JSON, CSV, Arrow, Parquet, text
//
// # Tables
//
// Every metric is a table of its name: time, value, one column a label (NULL where
// a series has no such label), and, where the metric has them, count and sum of
// native histograms and start_time. A label named like one of these, or like
// another label but for letter case, is the column label_<name>, unless a label
// has exactly that name, in which case the prefix is repeated. samples holds all
// metrics with __name__; exemplars the exemplars. The schema metric holds every
// metric's table again, for metrics that are called samples or exemplars. The
// schema system describes the store: metrics, labels, files, partitions, queries.
// Staleness markers are hidden. Times are TIMESTAMPTZ, in UTC.
//
// "metric@5m" holds the metric's aggregates of 5 minutes, where there are files of
// such: a row a bucket, time is its end, the other columns are count, min, max, sum,
// first, last, first_time, last_time, increase and the labels. Samples that came after
// they were made are not in them. A metric of that very name is shown instead.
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
