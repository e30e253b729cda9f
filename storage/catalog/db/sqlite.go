package db

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"syscall"

	"github.com/pressly/goose/v3"
	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"herringbone/storage/series"
)

// OpenSQLite opens the database in one file, making it if there is none.
func OpenSQLite(path string) (*DB, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("find %s: %w", path, err)
	}
	if err := makeFile(path); err != nil {
		return nil, err
	}
	// One connection writes: SQLite has one writer anyway, and waiting in a queue
	// of Go is fair where waiting for its lock is not.
	write, err := openPool(path, 1, "_txlock=immediate")
	if err != nil {
		return nil, err
	}
	read, err := openPool(path, 2, "_pragma=query_only(1)")
	if err != nil {
		return nil, errors.Join(err, write.Close())
	}
	d := &DB{Place: path, now: `CAST(unixepoch('subsec') * 1000 AS INTEGER)`, write: write, read: read, migrator: goose.DialectSQLite3}
	d.placeholders = func(statement string) string { return statement }
	d.Fingerprint = "'" + fileFingerprint(path) + "'"
	d.classify = classifySQLite
	d.Damage = d.sqliteDamage
	return d, nil
}

// fileFingerprint differs for a copy of a file, also on a cloned machine. What it cannot read only makes it less distinctive.
func fileFingerprint(path string) string {
	var file syscall.Stat_t
	_ = syscall.Stat(path, &file)
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(boot, file.Dev, file.Ino)))
}

// makeFile makes the file readable for its owner only, which SQLite would not
// do, and its name durable, which SQLite leaves to the first transaction.
func makeFile(path string) (err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("create database file: %w", err)
	}
	if err := f.Close(); err != nil {
		return fmt.Errorf("create database file: %w", err)
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return fmt.Errorf("sync database directory: %w", err)
	}
	if err := errors.Join(dir.Sync(), dir.Close()); err != nil {
		return fmt.Errorf("sync database directory: %w", err)
	}
	return nil
}

// sqlitePragmas: FULL syncs the write-ahead log at every commit; without it a
// power loss takes back commits that were acknowledged.
const sqlitePragmas = "_pragma=busy_timeout(10000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)" +
	"&_pragma=foreign_keys(1)&_pragma=cell_size_check(1)&_pragma=journal_size_limit(16777216)&" + noTemporaryFiles

// noTemporaryFiles keeps the journals of savepoints and large sorts in memory. SQLite would write them to a directory such as
// /var/tmp, which may be full or read-only while the data directory is not.
const noTemporaryFiles = "_pragma=temp_store(MEMORY)"

func openPool(path string, connections int, parameter string) (*sql.DB, error) {
	name := url.URL{Scheme: "file", Path: path, RawQuery: sqlitePragmas + "&" + parameter}
	db, err := sql.Open("sqlite", name.String())
	if err != nil {
		return nil, fmt.Errorf("open database %s: %w", path, err)
	}
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	return db, nil
}

// sqliteDamage runs SQLite's own check. Damage so bad that the check itself
// cannot run is a finding too.
func (d *DB) sqliteDamage(ctx context.Context, thorough bool) (found []string, err error) {
	statement := `PRAGMA quick_check(100)`
	if thorough {
		statement = `PRAGMA integrity_check(100)`
	}
	defer func() {
		if err = classifySQLite(err); errors.Is(err, series.ErrCorrupt) {
			found, err = append(found, err.Error()), nil
		}
	}()
	rows, err := d.read.QueryContext(ctx, statement)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var line string
		if err := rows.Scan(&line); err != nil {
			return found, err
		}
		if line != "ok" {
			found = append(found, line)
		}
	}
	return found, rows.Err()
}

// classifySQLite adds the class to an error of SQLite: damage, or too busy, or no
// space, memory or descriptor for now.
func classifySQLite(err error) error {
	var failure *sqlite.Error
	if !errors.As(err, &failure) || errors.Is(err, series.ErrCorrupt) || errors.Is(err, series.ErrOverload) {
		return err
	}
	switch failure.Code() & 0xff { // The rest of the code is detail.
	// SQLITE_ERROR is SQL that makes no sense. Our statements are fixed, so it is
	// the tables that are not ours any more.
	case sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR:
		return series.Errorf(series.ErrCorrupt, "catalog is corrupt: %w", err)
	case sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED:
		return series.Errorf(series.ErrOverload, "%w", err)
	case sqlite3.SQLITE_CONSTRAINT, sqlite3.SQLITE_TOOBIG, sqlite3.SQLITE_MISMATCH:
		return fmt.Errorf("%w: %w", errRefused, err)
	case sqlite3.SQLITE_FULL:
		return series.Errorf(series.ErrOverload, "%w: %w", err, syscall.ENOSPC)
	case sqlite3.SQLITE_NOMEM:
		return series.Errorf(series.ErrOverload, "%w: %w", err, syscall.ENOMEM)
	case sqlite3.SQLITE_CANTOPEN: // The file is there: OpenSQLite has made it.
		return series.Errorf(series.ErrOverload, "%w (too many open files, or permission denied)", err)
	}
	if failure.Code() == sqlite3.SQLITE_IOERR_SHMSIZE {
		return fmt.Errorf("%w (the disk is probably full)", err)
	}
	return err
}

// MoveSQLite gives the file of a SQLite database, if there is one, another name, with those
// that SQLite has beside it; or removes it if to is "".
func MoveSQLite(from, to string) error {
	for _, end := range []string{"-wal", "-shm", ""} {
		var err error
		if to == "" {
			err = os.Remove(from + end)
		} else {
			err = os.Rename(from+end, to+end)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
