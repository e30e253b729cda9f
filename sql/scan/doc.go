// Package scan delivers the stored samples that an SQL statement needs to its worker.
//
// A worker is a sandboxed process that runs DuckDB. It cannot reach the store. It reads only tables that are loaded into it, and
// Parquet files that are linked into its directory. This package decides which rows it gets and in which form, and defines a view
// over them for each table. Package plan writes the SQL of that view, which removes overwritten and deleted rows.
//
// # When rows are delivered
//
//	st := node.Begin(ctx, env)
//	tables, err := st.Look(refs, needs) // The rows in memory, then the files of one snapshot.
//	err = tables[0].Show(Step{})        // Opens indexes, delivers rows, and defines the view.
//	// The caller runs the statement.
//	report := st.Close()
//
// Unflushed rows are copied in Look, because a flush may remove them from memory. Many go to files, which the worker gets at once.
// Few stay in the node until a view scans them. Of the data files, Look only lists those that the catalog cannot rule out. Their
// indexes are opened when a step needs them, and their rows are delivered by Show.
//
// The zero Step is the whole table. A statement that may stop early gets ever larger steps from Table.Steps, and is run after each.
// Steps end between files, except for up to two probes: short time windows that are read by index (probe.go). A sorted result gets
// consecutive time ranges from Table.Windows. A file that one step has delivered serves the later ones, so an extract covers the
// statement's whole time range.
//
// Before a table is shown, Table.Narrow can replace it with a part of itself, after Table.Scout has given a first look at the same
// rows (narrow.go).
//
// # How rows are delivered
//
//	Rows                           Delivery                                        File
//	unflushed, few                 an Arrow table                                  few.go
//	unflushed, many                files that statements share, or a private one   unflushed.go
//	a step with few rows in all    read by series index, as an Arrow table         indexed.go
//	only their distinct labels     a row for each combination, as an Arrow table   distinct.go
//	a small part of a data file    an extract: a new file with only these rows     extract.go, extractcache.go
//	a file with a hidden series    extracts, always                                isolate.go
//	intervals that no file has     a private file, computed by the node            intervals.go
//	any other data file            whole, after its checksum is verified           provide.go, verify.go
//
// If the statement uses __series__, a view over files also gets a table with the labels and key of each series (serieskey.go).
//
// Views and Arrow tables have only the labels that the statement refers to, unless deduplication or __series__ needs the others.
//
// choose.go makes these choices, and has all of their thresholds. A choice affects the cost of a statement, the order of unsorted
// rows and the rounding of sums, but not its result otherwise.
//
// A step fails if it would lack samples that downsampling has dropped (dropped.go).
//
// # Label restrictions
//
// A worker must never get a series that the caller may not read, because no view can keep it out of an error message. Every
// delivery selects only permitted series. All of them then pass gate.deliver, which checks that independently, and fails the
// statement otherwise. Only gate.go has access to the worker.
//
// promql() and the generated tables do not come through this package. Their rows need not have the labels of a stored series, so
// restrict.Source guards them where they are read.
package scan
