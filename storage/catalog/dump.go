package catalog

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"slices"
	"strings"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file writes a whole catalog as text, and makes a database of that again.
//
// It is lines of JSON: a dumpHeader; for each table its name and columns, then an array a row;
// in the end the number of rows. FORMAT.md has it in full.

// dumpHeader is the first line.
type dumpHeader struct {
	Format  int   `json:"format"`
	Schema  int64 `json:"schema"`  // Version of the tables.
	Version int64 `json:"version"` // Of the last commit.
	At      int64 `json:"at"`      // Time in milliseconds.
	// Log is set in a checkpoint.
	Log LogPosition `json:"log,omitzero"`
}

// dumpFormat is the version of the export format.
const dumpFormat = 1

// dumpSection starts a table. The last section has no table, and holds the total number of rows.
type dumpSection struct {
	Table   string   `json:"table,omitempty"`
	Columns []string `json:"columns,omitempty"`
	Rows    int64    `json:"rows,omitempty"`
}

// dumpTables lists the tables that a catalog export contains. Of the leases, only replica slots are exported.
var dumpTables = []string{
	"catalog_state", "tables_state", "tombstones_state", "access_state", "bucket", "leases", "access",
	"files", "tables", "tombstones", "wal_positions", "commits", "suspects", "quarantine", "metadata", "usage",
	"rule_groups_state", "rule_groups", "rule_checkpoints", "label_fields_state", "label_fields",
}

var errTruncatedDump = errors.New("unexpected end of file")

// readDump creates a SQLite database at path, which must not exist, from the output of writeDump. Errors for
// corrupt input wrap series.ErrCorrupt.
func readDump(ctx context.Context, r io.Reader, path string) (h dumpHeader, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("read catalog dump: %w", err)
		}
	}()
	lines := json.NewDecoder(r)
	lines.UseNumber()
	if err := next(lines, &h); err != nil {
		return h, err
	}
	if h.Format != dumpFormat {
		return h, series.Errorf(series.ErrInvalid, "unsupported dump format %d: this binary supports format %d", h.Format, dumpFormat)
	}
	d, err := connectSQLite(path)
	if err != nil {
		return h, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := d.MigrateTo(ctx, h.Schema); err != nil { // Later migrations change what is in the tables.
		return h, err
	}
	err = d.Change(ctx, func(t *transaction) error {
		if err := readTables(ctx, t, lines); err != nil || h.Log.Seq == 0 {
			return err
		}
		if _, err := t.Exec(ctx, `DELETE FROM leases WHERE `+nodeLeases); err != nil {
			return err
		}
		return deleteProperties(ctx, t, logPrefix)
	})
	if err != nil {
		return h, err
	}
	return h, d.Migrate(ctx)
}

// next reads a value. Bytes that are none, or that end, are damage.
func next(lines *json.Decoder, to any) error {
	err := lines.Decode(to)
	if errors.Is(err, io.EOF) {
		err = errTruncatedDump
	}
	if syntax := (*json.SyntaxError)(nil); errors.As(err, &syntax) || errors.Is(err, errTruncatedDump) || errors.Is(err, io.ErrUnexpectedEOF) {
		return series.Errorf(series.ErrCorrupt, "dump is corrupt: %w", err)
	}
	return err
}

// readTables replaces the contents of the tables that a dump has. Leases other than replica slots are kept.
func readTables(ctx context.Context, t *transaction, lines *json.Decoder) error {
	var page tableChanges
	var total, size int64
	for {
		var line json.RawMessage
		if err := next(lines, &line); err != nil {
			return err
		}
		isRow := line[0] == '[' && page.Table != ""
		if len(page.Rows) > 0 && (!isRow || len(page.Rows) == pageRows || size > 4<<20) {
			if err := page.validate(); err != nil {
				return fmt.Errorf("dump is corrupt: %w", err)
			}
			if err := page.write(ctx, t); err != nil {
				return err
			}
			page.Rows, size = nil, 0
		}
		if isRow {
			row, err := values(line, len(page.Columns))
			if err != nil {
				return err
			}
			page.Rows, total, size = append(page.Rows, row), total+1, size+int64(len(line))
			continue
		}
		var s dumpSection
		if err := json.Unmarshal(line, &s); err != nil {
			return series.Errorf(series.ErrCorrupt, "dump is corrupt: %w", err)
		}
		if s.Table == "" {
			if s.Rows != total {
				return series.Errorf(series.ErrCorrupt, "dump is corrupt: row count is %d, expected %d", total, s.Rows)
			}
			return nil
		}
		if !slices.Contains(dumpTables, s.Table) {
			return series.Errorf(series.ErrCorrupt, "dump is corrupt: unknown table %.40q", s.Table)
		}
		statement := `DELETE FROM ` + s.Table
		if s.Table == "leases" {
			statement += ` WHERE ` + replicaLeases
		}
		if _, err := t.Exec(ctx, statement); err != nil {
			return err
		}
		page = tableChanges{Table: s.Table, Columns: s.Columns}
	}
}

// values reads a row: texts and whole numbers.
func values(line json.RawMessage, n int) ([]any, error) {
	var row []any
	decoder := json.NewDecoder(strings.NewReader(string(line)))
	decoder.UseNumber()
	if err := decoder.Decode(&row); err != nil {
		return nil, series.Errorf(series.ErrCorrupt, "dump is corrupt: %w", err)
	}
	if len(row) != n {
		return nil, series.Errorf(series.ErrCorrupt, "dump is corrupt: row has %d values, expected %d", len(row), n)
	}
	for i, v := range row {
		number, ok := v.(json.Number)
		if !ok {
			continue
		}
		whole, err := number.Int64()
		if err != nil {
			return nil, series.Errorf(series.ErrCorrupt, "dump is corrupt: %w", err)
		}
		row[i] = whole
	}
	return row, nil
}

// writeDump writes the state that a transaction sees to the writer that begin returns. It returns the version.
func writeDump(ctx context.Context, t *transaction, h dumpHeader, begin func() (io.Writer, error)) (int64, error) {
	w, err := begin()
	if err != nil {
		return 0, err
	}
	state, err := readState(ctx, t)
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
	total := int64(0)
	for _, table := range dumpTables {
		n, err := writeTable(ctx, t, table, h.filter(table), lines)
		if err != nil {
			return 0, fmt.Errorf("table %s: %w", table, err)
		}
		total += n
	}
	return h.Version, lines.Encode(dumpSection{Rows: total})
}

// filter selects the rows of a table that a dump has. A checkpoint also has the marks, and the nodes that a delete must wait for.
func (h dumpHeader) filter(table string) string {
	switch checkpoint := h.Log.Seq > 0; {
	case table == "leases" && checkpoint:
		return ` WHERE ` + replicaLeases + ` OR ` + awaitedNodes
	case table == "leases":
		return ` WHERE ` + replicaLeases
	case table == "bucket" && checkpoint:
		return ` WHERE name NOT LIKE '` + logPrefix + `%' OR ` + isMark
	case table == "bucket":
		return ` WHERE name NOT LIKE '` + logPrefix + `%'`
	}
	return ""
}

func writeTable(ctx context.Context, t *transaction, table, filter string, lines *json.Encoder) (n int64, err error) {
	found, err := t.Query(ctx, `SELECT * FROM `+table+filter)
	if err != nil {
		return 0, err
	}
	defer found.Close()
	columns, err := found.Columns()
	if err != nil {
		return 0, err
	}
	if err := lines.Encode(dumpSection{Table: table, Columns: columns}); err != nil {
		return 0, err
	}
	row, to := make([]any, len(columns)), make([]any, len(columns))
	for i := range row {
		to[i] = &row[i]
	}
	for ; found.Next(); n++ {
		if err := found.Scan(to...); err != nil {
			return n, err
		}
		if err := lines.Encode(row); err != nil {
			return n, err
		}
	}
	return n, found.Err()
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
	var h dumpHeader
	if err := next(lines, &h); err != nil {
		return e, fmt.Errorf("read catalog dump: %w", err)
	}
	e.Version, e.Logs, e.Notes = h.Version, map[string]uint64{}, map[string]string{}
	var s dumpSection
	for {
		var line json.RawMessage
		if err := next(lines, &line); err != nil {
			return e, fmt.Errorf("read catalog dump: %w", err)
		}
		if line[0] != '[' {
			s = dumpSection{}
			if err := json.Unmarshal(line, &s); err != nil || s.Table == "" {
				return e, err
			}
			continue
		}
		if !slices.Contains([]string{"files", "wal_positions", "bucket", "access", "rule_groups", "tombstones"}, s.Table) {
			continue
		}
		row, err := values(line, len(s.Columns))
		if err == nil {
			err = e.add(s, row)
		}
		if err != nil {
			return e, fmt.Errorf("read catalog dump: table %s: %w", s.Table, err)
		}
	}
}

func (e *Exported) add(s dumpSection, row []any) error {
	text := func(column string) (v string) { v, _ = row[slices.Index(s.Columns, column)].(string); return v }
	number := func(column string) (n int64) { n, _ = row[slices.Index(s.Columns, column)].(int64); return n }
	if s.Table == "tombstones" {
		if text("cause") != string(manifest.Expired) {
			e.addAdminState(text("id"))
		}
		return nil
	}
	if s.Table == "access" || s.Table == "rule_groups" {
		e.addAdminState(row...)
		return nil
	}
	if s.Table == "bucket" {
		e.Notes[text("name")] = text("value")
		return nil
	}
	if s.Table == "wal_positions" {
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
