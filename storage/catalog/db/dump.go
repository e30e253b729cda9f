package db

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"herringbone/storage/series"
)

// This file writes and reads the tables of a dump, which follow the caller's header. It is lines of JSON: the name and columns
// of each table, then an array for each row, and finally the number of rows. See ../FORMAT.md.

// dumpPageRows is how many rows of a dump are loaded at a time.
const dumpPageRows = 500

// dumpSection starts a table. The last section has no table, and holds the total number of rows.
type dumpSection struct {
	Table   string   `json:"table,omitempty"`
	Columns []string `json:"columns,omitempty"`
	Rows    int64    `json:"rows,omitempty"`
}

// dumpOrder has every table with a key, in the order of the dump format.
var dumpOrder = []string{
	"catalog_state", "tables_state", "tombstones_state", "access_state", "bucket", "leases", "access",
	"files", "tables", "tombstones", "wal_positions", "commits", "suspects", "quarantine", "metadata", "usage",
	"rule_groups_state", "rule_groups", "rule_checkpoints", "label_fields_state", "label_fields",
}

var errTruncatedDump = errors.New("unexpected end of file")

// DecodeLine reads the next line of a dump. The error wraps series.ErrCorrupt if it is not JSON or is truncated.
func DecodeLine(lines *json.Decoder, to any) error {
	err := lines.Decode(to)
	if errors.Is(err, io.EOF) {
		err = errTruncatedDump
	}
	if _, ok := errors.AsType[*json.SyntaxError](err); ok || errors.Is(err, errTruncatedDump) || errors.Is(err, io.ErrUnexpectedEOF) {
		return series.Errorf(series.ErrCorrupt, "dump is corrupt: %w", err)
	}
	return err
}

// ReadDump reads what WriteDump wrote. It calls begin for each table, and then write for each page of that table's rows.
func ReadDump(lines *json.Decoder, begin func(table string) error, write func(TableChanges) error) error {
	var page TableChanges
	var total, size int64
	for {
		var line json.RawMessage
		if err := DecodeLine(lines, &line); err != nil {
			return err
		}
		isRow := line[0] == '[' && page.Table != ""
		if len(page.Rows) > 0 && (!isRow || len(page.Rows) == dumpPageRows || size > 4<<20) {
			if err := page.Validate(); err != nil {
				return fmt.Errorf("dump is corrupt: %w", err)
			}
			if err := write(page); err != nil {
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
		if !slices.Contains(dumpOrder, s.Table) {
			return series.Errorf(series.ErrCorrupt, "dump is corrupt: unknown table %.40q", s.Table)
		}
		if err := begin(s.Table); err != nil {
			return err
		}
		page = TableChanges{Table: s.Table, Columns: s.Columns}
	}
}

// ScanDump visits the rows of some tables. Unlike ReadDump, it does not decode the others, which may be unknown.
func ScanDump(lines *json.Decoder, tables []string, visit func(table string, columns []string, row []any) error) error {
	var s dumpSection
	for {
		var line json.RawMessage
		if err := DecodeLine(lines, &line); err != nil {
			return err
		}
		if line[0] != '[' {
			s = dumpSection{}
			if err := json.Unmarshal(line, &s); err != nil || s.Table == "" {
				return err
			}
			continue
		}
		if !slices.Contains(tables, s.Table) {
			continue
		}
		row, err := values(line, len(s.Columns))
		if err == nil {
			err = visit(s.Table, s.Columns, row)
		}
		if err != nil {
			return fmt.Errorf("table %s: %w", s.Table, err)
		}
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

// WriteDump writes all tables. filter returns the WHERE clause that selects the rows of a table, or "".
func (t *Tx) WriteDump(ctx context.Context, lines *json.Encoder, filter func(table string) string) error {
	total := int64(0)
	for _, table := range dumpOrder {
		n, err := writeTable(ctx, t, table, filter(table), lines)
		if err != nil {
			return fmt.Errorf("table %s: %w", table, err)
		}
		total += n
	}
	return lines.Encode(dumpSection{Rows: total})
}

func writeTable(ctx context.Context, t *Tx, table, filter string, lines *json.Encoder) (n int64, err error) {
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
