// Package owner keeps a bucket for one catalog, and copies of the catalog in the bucket.
//
// What a catalog does not know is deleted from its bucket some days later. So a bucket must
// have one catalog alone. Its first node puts a mark with the catalog's random identity into
// the bucket, and every start compares the two: another catalog is refused.
//
// The rest applies only until the store has a catalog log (see storage/catalog/LOG.md).
//
// Two catalogs may have the same identity: one is a copy of the other, or was restored from a
// backup. To tell them apart, the node that deletes objects writes a copy of its catalog to
// the bucket every some minutes and before each deletion, under a new name that it has noted
// in the catalog before. Whoever finds a newer copy that its own catalog does not know is not
// the last one and deletes nothing. The one that is in use goes on writing, and so it is the
// other that gives way: nobody deletes anything before its copies have been the last ones for
// half an hour.
//
// The copies are also what a lost catalog is made of again. An object is deleted only when the
// newest copy says that its file was removed; so all files that a copy has are there, and what
// was flushed since is in files of level 0.
//
// Names of what is here begin with an underscore, which no tenant's does.
package owner
