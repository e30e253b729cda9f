// Package gc deletes the objects in the bucket that nothing needs any more.
//
// collect.go deletes the objects of removed files after a grace period, and orphans, which the catalog never listed.
// collecticeberg.go deletes replaced Iceberg metadata. lastcopy.go protects objects that may hold the only copy of a
// missing file's data. The package starts no loops: package compactor calls a Collector at intervals.
package gc
