package config

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

func (b BackupConfig) checks() []check {
	return []check{
		{b.Every >= Duration(time.Second), "backup.every", "at least 1s", b.Every},
		{b.Keep >= Duration(time.Hour), "backup.keep", "at least 1h", b.Keep},
	}
}

// Directory reports whether the backup is in a directory, and not in an object store.
func (b BackupConfig) Directory() bool { return !strings.Contains(b.To, "://") }

// BackupBucket is how the object store of the backup is reached.
func (c Config) BackupBucket() BucketConfig {
	if c.Backup.Bucket != nil {
		return c.Backup.Bucket.at(c.Backup.To)
	}
	return c.BucketAt(c.Backup.To)
}

// BucketAt is how another object store is reached: as that of the section bucket, if it is of the same kind, or
// with the credentials of the environment.
func (c Config) BucketAt(url string) BucketConfig {
	if scheme, _, _ := strings.Cut(url, "://"); !strings.HasPrefix(c.Bucket.URL, scheme+"://") {
		return BucketConfig{}.at(url)
	}
	return c.Bucket.at(url)
}

func (b BucketConfig) at(url string) BucketConfig {
	b.URL = url
	if b.Timeout == 0 {
		b.Timeout = defaultBucketConfig().Timeout
	}
	if b.MaxConcurrency == 0 {
		b.MaxConcurrency = defaultBucketConfig().MaxConcurrency
	}
	return b
}

// mistypedURL matches a scheme with the wrong punctuation after it.
var mistypedURL = regexp.MustCompile(`(?i)^\s*([a-z][a-z0-9]*[:;]+[/\\]|(s3|gs|gcs|azure|https?)(:|//))`)

func (c Config) validateBackup() error {
	// The defaults do not count, because "herringbone config" prints them.
	if b, defaults := c.Backup, Default().Backup; b.To == "" && (b.Every != defaults.Every || b.Keep != defaults.Keep) {
		return errors.New("backup.every or backup.keep is set, but nothing would be backed up: set backup.to, or remove the backup block")
	}
	if err := c.ValidateBackupLocation(); err != nil || c.Backup.To == "" {
		return err
	}
	if c.Backup.Directory() && c.Cluster.Replicas > 1 {
		return errors.New("backup.to is a directory, but a cluster needs a destination that all nodes share: use an object storage URL")
	}
	return nil
}

// ValidateBackupLocation checks the location for a command, which unlike continuous backup can use a directory for a cluster.
func (c Config) ValidateBackupLocation() error {
	b := c.Backup
	switch {
	case b.To == "":
		return nil
	case b.Directory() && mistypedURL.MatchString(b.To):
		return fmt.Errorf("backup.to: %q is not a valid URL: use s3://bucket/prefix, gs://bucket/prefix or azure://container/prefix, or put ./ before the name of a directory", b.To)
	case strings.HasPrefix(b.To, "~"):
		return fmt.Errorf("backup.to: ~ is not expanded in %q: use an absolute path. Earlier backups to that location are in ./%s", b.To, b.To)
	case b.Directory():
		return nil
	}
	store := c.BackupBucket()
	if err := store.validate(); err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	if nested(store.URL, c.Bucket.URL) && strings.EqualFold(strings.TrimRight(store.Endpoint, "/"), strings.TrimRight(c.Bucket.Endpoint, "/")) {
		return fmt.Errorf("backup.to (%s) overlaps bucket.url (%s), so each would delete the other's objects: use a separate bucket or prefix for the backup", store.URL, c.Bucket.URL)
	}
	return nil
}

// nested reports whether one of two places is in the other, or the same.
func nested(a, b string) bool {
	if a == "" || b == "" {
		return false
	}
	a, b = strings.TrimSuffix(a, "/")+"/", strings.TrimSuffix(b, "/")+"/"
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}

// CheckBackupDirectory is an error if a directory for the backup is in the data directory, or holds it.
func CheckBackupDirectory(to, data string) error {
	a, errA := filepath.Abs(to)
	b, errB := filepath.Abs(data)
	if err := errors.Join(errA, errB); err != nil {
		return err
	}
	if nested(a, b) {
		return fmt.Errorf("the backup directory %s overlaps the data directory %s: choose a separate directory, preferably on another disk", to, data)
	}
	return nil
}
