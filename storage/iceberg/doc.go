// Package iceberg publishes a tenant's files as Apache Iceberg tables. FORMAT.md describes what it writes.
//
// A snapshot consists of the live files of one catalog version, and of position deletes for the rows that SQL hides.
// One node publishes snapshots, and any node loads them. A load returns only a snapshot that was current during the
// call. Its data files were therefore live at that time, and garbage collection can protect them by removal time alone.
//
//	tables.go     which tables exist, and the fingerprint of their contents
//	load.go       waiting for a current snapshot
//	publish.go    the publisher's loop
//	build.go      building one snapshot, and reusing earlier work
//	hidden.go     the hidden rows of a sample file
//	intervals.go  the hidden rows of a downsampled file, and intervals that span two files
//	rowset.go     a set of row positions
//	metadata.go   schemas, manifests and table metadata
//	metrics.go    snapshot age
package iceberg
