package journal

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"slices"

	"herringbone/storage/catalog/db"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file writes a whole catalog as text, and makes a database of that again.
// The dump starts with a DumpHeader, and package db encodes its tables. FORMAT.md has it in full.

// DumpHeader is the first line.
type DumpHeader struct {
	Format  int   `json:"format"`
	Schema  int64 `json:"schema"`  // Version of the tables.
	Version int64 `json:"version"` // Of the last commit.
	At      int64 `json:"at"`      // Time in milliseconds.
	// Log is set in a checkpoint.
	Log LogPosition `json:"log,omitzero"`
}

// dumpFormat is the version of the export format.
const dumpFormat = 1

// Places in a cluster are leases that nodes have for good, also while they are stopped: they are
// copied. The others end with the nodes that have them.
const (
	ReplicaLeases = `name LIKE '` + SlotPrefix + `%'`
	NodeLeases    = `name NOT LIKE '` + SlotPrefix + `%'`
)

// AwaitedNodes is WALState.awaited in SQL. Every query evaluates it, so only descriptions that mention either field are parsed.
// Other rows need not be JSON.
const AwaitedNodes = `CASE WHEN name LIKE '` + NodeLeasePrefix + `%' AND (about LIKE '%unflushed%' OR about LIKE '%writable%')
	THEN 'true' IN (jsonb(about) -> 'unflushed', jsonb(about) -> 'writable') END`

// ReadDump creates a SQLite database at path, which must not exist, from the output of WriteDump. Errors for
// corrupt input wrap series.ErrCorrupt. extend, if not nil, can change the database while it still has the dump's schema and marks.
func ReadDump(ctx context.Context, r io.Reader, path string, extend func(*Database, DumpHeader) error) (h DumpHeader, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("read catalog dump: %w", err)
		}
	}()
	lines := json.NewDecoder(r)
	lines.UseNumber()
	if err := db.DecodeLine(lines, &h); err != nil {
		return h, err
	}
	if h.Format != dumpFormat {
		return h, series.Errorf(series.ErrInvalid, "unsupported dump format %d: this binary supports format %d", h.Format, dumpFormat)
	}
	opened, err := db.OpenSQLite(path) // It needs no RowDurability, because all writes are direct.
	if err != nil {
		return h, err
	}
	d := NewDatabase(opened)
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := d.MigrateTo(ctx, h.Schema); err != nil { // Later migrations change what is in the tables.
		return h, err
	}
	err = d.Write(ctx, db.Direct, func(t *Tx) error { return readTables(ctx, t, lines) })
	if err == nil && extend != nil {
		err = extend(d, h)
	}
	if err == nil && h.Log.Seq > 0 {
		err = d.Write(ctx, db.Direct, func(t *Tx) error { return forgetLogAndNodes(ctx, t) })
	}
	if err != nil {
		return h, err
	}
	return h, d.Migrate(ctx)
}

// forgetLogAndNodes removes the rows that a checkpoint has in addition to those of other dumps.
func forgetLogAndNodes(ctx context.Context, t *Tx) error {
	if _, err := t.Exec(ctx, `DELETE FROM leases WHERE `+NodeLeases); err != nil {
		return err
	}
	return DeleteProperties(ctx, t, LogPrefix)
}

// readTables replaces the contents of the tables that a dump has. Leases other than replica slots are kept.
func readTables(ctx context.Context, t *Tx, lines *json.Decoder) error {
	empty := func(table string) error {
		statement := `DELETE FROM ` + table
		if table == "leases" {
			statement += ` WHERE ` + ReplicaLeases
		}
		_, err := t.Exec(ctx, statement)
		return err
	}
	return db.ReadDump(lines, empty, func(page db.TableChanges) error { return WriteRows(ctx, t, page) })
}

// WriteRows writes rows from the log, a dump or another database.
func WriteRows(ctx context.Context, t *Tx, c db.TableChanges) error {
	if c.Table == "leases" { // A node may have renewed its name since.
		return t.Apply(ctx, c, `leases.`+ReplicaLeases+` OR leases.expires_at <= excluded.expires_at`)
	}
	return t.Apply(ctx, c, "")
}

// WriteDump writes the state that a transaction sees to the writer that begin returns. It returns the version.
func WriteDump(ctx context.Context, t *Tx, h DumpHeader, begin func() (io.Writer, error)) (int64, error) {
	w, err := begin()
	if err != nil {
		return 0, err
	}
	state, err := ReadState(ctx, t)
	if err != nil {
		return 0, err
	}
	h.Format, h.Version = dumpFormat, state.Version
	if err := t.QueryRow(ctx, `SELECT max(version_id) FROM goose_db_version`).Scan(&h.Schema); err != nil {
		return 0, fmt.Errorf("read schema version: %w", err)
	}
	lines := json.NewEncoder(w)
	lines.SetEscapeHTML(false)
	if err := lines.Encode(h); err != nil {
		return 0, err
	}
	return h.Version, t.WriteDump(ctx, lines, h.filter)
}

// filter selects the rows of a table that a dump has. A checkpoint also has the marks, and the nodes that a delete must wait for.
func (h DumpHeader) filter(table string) string {
	switch checkpoint := h.Log.Seq > 0; {
	case table == "leases" && checkpoint:
		return ` WHERE ` + ReplicaLeases + ` OR ` + AwaitedNodes
	case table == "leases":
		return ` WHERE ` + ReplicaLeases
	case table == "bucket" && checkpoint:
		return ` WHERE name NOT LIKE '` + LogPrefix + `%' OR ` + isMark
	case table == "bucket":
		return ` WHERE name NOT LIKE '` + LogPrefix + `%'`
	}
	return ""
}

// Exported is what Export wrote of files and logs, without a database of it.
type Exported struct {
	Version int64 // Of the last commit.
	Files   []ExportedFile
	Logs    map[string]uint64 // The last segment that is in files, by the name of the log.
	Notes   map[string]string // See Catalog.BucketProperty.
	// AdminState is a checksum of the deletes, tenants, tokens and rule groups. Flushes and compaction do not change it.
	AdminState uint64
}

// ExportedFile is a live file.
type ExportedFile struct {
	Name   string // Of its object.
	Size   int64  // Bytes.
	SHA256 [32]byte
	Day    int64 // The first one of the file's, as series.Day has it.
	Rows   int64
}

// ReadExported reads what Export wrote. Damage wraps series.ErrCorrupt.
func ReadExported(r io.Reader) (e Exported, err error) {
	lines := json.NewDecoder(r)
	var h DumpHeader
	if err := db.DecodeLine(lines, &h); err != nil {
		return e, fmt.Errorf("read catalog dump: %w", err)
	}
	e.Version, e.Logs, e.Notes = h.Version, map[string]uint64{}, map[string]string{}
	tables := []string{"files", "wal_positions", "bucket", "access", "rule_groups", "tombstones"}
	if err := db.ScanDump(lines, tables, e.add); err != nil {
		return e, fmt.Errorf("read catalog dump: %w", err)
	}
	return e, nil
}

func (e *Exported) add(table string, columns []string, row []any) error {
	text := func(column string) (v string) { v, _ = row[slices.Index(columns, column)].(string); return v }
	number := func(column string) (n int64) { n, _ = row[slices.Index(columns, column)].(int64); return n }
	if table == "tombstones" {
		if text("cause") != string(manifest.Expired) {
			e.addAdminState(text("id"))
		}
		return nil
	}
	if table == "access" || table == "rule_groups" {
		e.addAdminState(row...)
		return nil
	}
	if table == "bucket" {
		e.Notes[text("name")] = text("value")
		return nil
	}
	if table == "wal_positions" {
		e.Logs[text("node")] = uint64(number("segment"))
		return nil
	}
	if number("deleted_at") != 0 {
		return nil
	}
	f := ExportedFile{Name: text("name"), Size: number("size"), Day: number("day"), Rows: number("row_count")}
	sum, err := hex.DecodeString(text("sha256"))
	if err != nil || len(sum) != len(f.SHA256) || f.Name == "" {
		return series.Errorf(series.ErrCorrupt, "file %.100q has no checksum", f.Name)
	}
	f.SHA256 = [32]byte(sum)
	e.Files = append(e.Files, f)
	return nil
}

func (e *Exported) addAdminState(values ...any) {
	h := fnv.New64a()
	_, _ = fmt.Fprintln(h, values...) // A hash cannot fail.
	e.AdminState += h.Sum64()
}
