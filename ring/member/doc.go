// Package member is a node among those that share its catalog, whether or not they form a cluster. Members communicate only
// through leases in the catalog.
//
// Each member holds a lease on its name and attaches a description of itself. From these, the members divide the compaction
// work (names.go), agree on a format version (format.go) and share rate limits (traffic.go). Work that is done once for all
// of them has a lease of its own (duty.go). Members outside a cluster also report their unflushed samples, and request
// flushes from each other (neighbours.go).
package member
