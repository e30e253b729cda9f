// Package member is a node among those that share its catalog, whether or not they form a cluster. Members communicate only
// through leases in the catalog.
//
// Each member holds a lease on its name and attaches a description of itself. From these, the members divide the compaction
// work (names.go), agree on a format version (format.go) and share rate limits (traffic.go). Work that is done once for all
// of them has a lease of its own (duty.go). Outside a cluster, one member serves the store (serving.go). It reports
// its unflushed samples (neighbours.go), and flushes them for a separate compactor (flushrequests.go).
package member
