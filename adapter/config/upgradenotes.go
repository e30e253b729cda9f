package config

import (
	"slices"

	"herringbone/storage/bucket/objectstore"
)

// This file tells check-config which settings mean something else than in the previous release. Its notes are not logged at
// startup, because a configuration that gets them can be right. Replace them in each release.

// UpgradeNotes describes how c behaves differently than in the previous release.
func (c Config) UpgradeNotes() (notes []string) {
	note := func(key string, b BucketConfig) {
		o, _ := b.store() // It is nil for a directory.
		if s3, ok := o.(objectstore.S3Options); ok && s3.ForcesVirtualHost() {
			notes = append(notes, "since 0.12.0, "+key+": false puts the bucket in the host name for "+b.URL+": remove the setting unless the store requires that")
		}
	}
	note("bucket.path_style", c.Bucket)
	if c.Backup.Bucket != nil {
		note("backup.bucket.path_style", c.BackupBucket())
	}
	if slices.Contains(c.Query.Features, "type-and-unit-labels") {
		notes = append(notes, "since 0.12.0, alerts and recorded series have no __type__ and __unit__ labels, unless a recording rule sets them in its metadata block")
	}
	return notes
}
