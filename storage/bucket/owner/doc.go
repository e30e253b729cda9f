// Package owner keeps a bucket for one catalog.
//
// What a catalog does not know is deleted from its bucket some days later. So a bucket must
// have one catalog alone. Its first node puts a mark with the catalog's random identity into
// the bucket, and every start compares the two: another catalog is refused.
//
// Two catalogs may have the same identity: one is a copy of the other, or was restored from a
// backup. The catalog log tells them apart (see storage/catalog/journal/LOG.md). A store at format
// version 1 has no log yet. The release that wrote it put copies of the catalog into the bucket,
// and recorded their names in the catalog. A catalog that does not know the newest copy is
// stale, and must not start the log.
//
// Those copies, and the checkpoints of the log, are also what a lost catalog is salvaged from.
//
// Names of what is here begin with an underscore, which no tenant's does.
package owner
