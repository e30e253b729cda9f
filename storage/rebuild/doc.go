// Package rebuild salvages the catalog of a bucket whose catalog log is lost, corrupt or does not match its files. It infers
// the order of commits, which the log records (see storage/catalog/journal/LOG.md), so it should not be extended.
//
// The bucket has a copy of the catalog that is some minutes old (see package owner). Any log entries that continue the copy
// are applied to it first, so only what follows them is inferred. No object
// was deleted since of a file that the copy lists. So all files of the copy are there, and what
// was written since is in flushed files, of level 0, which are added. What was merged since is
// left out: compaction does it again.
//
// Without a copy, as in buckets of versions that made none, a catalog is made of the files
// alone. Then it is not known what was deleted and is still in files, and files that compaction
// had just replaced may be there beside their replacement.
//
// A bucket that was restored from a mirror can lack files of the copy, and later flushes. See Options.AllowMissing.
package rebuild
