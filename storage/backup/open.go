package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"herringbone/internal/fsys"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/series"
)

// Location opens a backup location. It is not safe for concurrent use.
type Location struct {
	To string // A directory, or a URL if OpenURL is set.
	// OpenURL opens a URL with the location's credentials, and buffers uploads in a new directory under scratch.
	OpenURL func(url, scratch string) (b bucket.Bucket, closeBucket func() error, err error)
	// Scratch is a directory that Create empties and that is removed when the location is closed. If it is
	// "", the system's temporary directory is used.
	Scratch string
	// Memo is a file in which Create remembers a backup directory across restarts. It may be "".
	Memo string

	opened bool
}

func closeNothing() error { return nil }

// Read opens the location for reading.
func (l *Location) Read() (b bucket.Bucket, closeBucket func() error, err error) {
	if l.OpenURL != nil {
		b, closeBucket, err = l.OpenURL(l.To, "")
	} else if _, err = os.Stat(l.To); err == nil {
		b, closeBucket = bucket.ReadDir(fsys.OS, l.To), closeNothing
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open the backup location %s: %w", l.To, err)
	}
	return b, closeBucket, nil
}

// Create opens the location for writing.
func (l *Location) Create(ctx context.Context) (b bucket.Bucket, closeBucket func() error, err error) {
	if l.OpenURL != nil {
		b, closeBucket, err = l.createRemote(ctx)
	} else {
		b, err = l.createDirectory()
		closeBucket = closeNothing
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open the backup location %s: %w", l.To, err)
	}
	l.opened = true
	return b, closeBucket, nil
}

// createDirectory creates the directory only the first time. One that disappears later is probably on an
// unmounted disk, and a new backup below the mount point would hide that.
func (l *Location) createDirectory() (bucket.Bucket, error) {
	known := readMemo(l.Memo, l.To)
	if _, err := os.Stat(l.To); err != nil && (l.opened || known.Path != "") {
		return nil, fmt.Errorf("the backup directory is no longer available: %w. Mount its disk again, or create the directory to start a new backup", err)
	}
	if _, err := os.Stat(filepath.Join(l.To, markName)); err != nil && known.MountPoint && !isMountPoint(l.To) {
		return nil, fmt.Errorf("the backup disk is no longer mounted. Mount it again, or remove %s to start a new backup in that directory", l.Memo)
	}
	err := os.MkdirAll(l.To, 0o700)
	if errors.Is(err, unix.EROFS) || errors.Is(unix.Access(l.To, unix.W_OK), unix.EROFS) {
		return nil, fmt.Errorf("%w (under systemd, use /var/backups/herringbone or add the directory to ReadWritePaths=)", unix.EROFS)
	}
	if err != nil {
		return nil, err
	}
	if err := known.update(l.Memo, l.To); err != nil && !series.DiskFull(err) { // A full data disk must not stop the backup.
		return nil, err
	}
	return bucket.SharedDir(fsys.OS, l.To)
}

func (l *Location) createRemote(ctx context.Context) (bucket.Bucket, func() error, error) {
	clean := func() error { return os.RemoveAll(l.Scratch) } // It does nothing if Scratch is "".
	if l.Scratch != "" {
		if err := errors.Join(clean(), os.Mkdir(l.Scratch, 0o700)); err != nil { // A crash leaves files there.
			return nil, nil, err
		}
	}
	if err := l.checkOutsideBuckets(ctx); err != nil {
		return nil, nil, errors.Join(err, clean())
	}
	b, closeBucket, err := l.OpenURL(l.To, l.Scratch)
	if err != nil {
		return nil, nil, errors.Join(err, clean())
	}
	return b, func() error { return errors.Join(closeBucket(), clean()) }, nil
}

// checkOutsideBuckets returns an error if the location is below the bucket URL of a store. It skips
// parents to which access is denied, because credentials may be limited to the location.
func (l *Location) checkOutsideBuckets(ctx context.Context) error {
	for parent := strings.TrimRight(l.To, "/"); strings.Count(parent, "/") > 2; {
		parent = parent[:strings.LastIndex(parent, "/")]
		b, closeBucket, err := l.OpenURL(parent, l.Scratch)
		if err != nil {
			return err
		}
		live, err := first(ctx, b, owner.Directory, anyName)
		if errors.Is(err, objectstore.ErrDenied) {
			err = nil
		}
		if err := errors.Join(err, closeBucket()); err != nil {
			return fmt.Errorf("check whether %s is the bucket of a store: %w", parent, err)
		}
		if live != "" {
			return series.Errorf(ErrForeign, "it is inside %s, which is the bucket of a store: use a separate bucket or prefix", parent)
		}
	}
	return nil
}
