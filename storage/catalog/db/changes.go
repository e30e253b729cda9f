package db

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"herringbone/storage/series"
)

// This file records the rows that a transaction changes, and writes them to a database.

// Row holds strings and integers.
type Row []any

// rawString is the JSON form of a string that is not valid UTF-8, which SQLite can store.
type rawString struct {
	Bytes []byte `json:"bytes"`
}

func (r Row) MarshalJSON() ([]byte, error) {
	list := slices.Clone([]any(r))
	for i, v := range list {
		if s, ok := v.(string); ok && !utf8.ValidString(s) {
			list[i] = rawString{[]byte(s)}
		}
	}
	return json.Marshal(list)
}

func (r *Row) UnmarshalJSON(text []byte) error {
	var list []json.RawMessage
	err := json.Unmarshal(text, &list)
	*r = make(Row, len(list))
	for i := 0; i < len(list) && err == nil; i++ {
		switch list[i][0] {
		case '"':
			(*r)[i], err = decodeJSON[string](list[i])
		case '{':
			var raw rawString
			raw, err = decodeJSON[rawString](list[i])
			(*r)[i] = string(raw.Bytes)
		default:
			(*r)[i], err = decodeJSON[int64](list[i])
		}
	}
	return err
}

func decodeJSON[T any](text []byte) (v T, err error) {
	err = json.Unmarshal(text, &v)
	return v, err
}

// RowChange is the new state of one row.
type RowChange struct {
	Table   string `json:"table"`
	Key     Row    `json:"key"`
	columns []string
	row     Row // nil if the row was deleted.
}

// Row returns the values of the row, or nil if it was deleted.
func (c RowChange) Row() Row { return c.row }

// ID identifies the row among those of all tables.
func (c RowChange) ID() string { return fmt.Sprintf("%s %#v", c.Table, c.Key) }

// TableChanges are the changes to one table. Each key occurs once.
type TableChanges struct {
	Table   string   `json:"table"`
	Columns []string `json:"columns,omitempty"`
	Rows    []Row    `json:"rows,omitempty"`
	Deleted []Row    `json:"deleted,omitempty"` // Primary keys.
}

// RowsOf returns the changes that write rows.
func RowsOf(table string, columns []string, rows [][]any) TableChanges {
	c := TableChanges{Table: table, Columns: columns}
	for _, row := range rows {
		c.Rows = append(c.Rows, row)
	}
	return c
}

// ByTable groups changes, and keeps the last one of each row.
func ByTable(changes []RowChange) (list []TableChanges) {
	last := map[string]RowChange{}
	for _, c := range changes {
		last[c.ID()] = c
	}
	for _, id := range slices.Sorted(maps.Keys(last)) {
		c := last[id]
		if len(list) == 0 || list[len(list)-1].Table != c.Table {
			list = append(list, TableChanges{Table: c.Table})
		}
		if to := &list[len(list)-1]; c.row == nil {
			to.Deleted = append(to.Deleted, c.Key)
		} else {
			to.Columns, to.Rows = c.columns, append(to.Rows, c.row)
		}
	}
	return list
}

// Record runs fn and returns the rows that it changed. fn must not update a primary key.
func (t *Tx) Record(fn func() error) (changes []RowChange, err error) {
	t.changes = &changes
	err = fn()
	t.changes = nil
	return changes, err
}

var identifier = regexp.MustCompile(`^[a-z][a-z0-9_]*$`)

// Validate checks changes that were read from the bucket. Their names become part of statements.
func (c TableChanges) Validate() error {
	key := TableNamed(c.Table).Key
	if key == nil || slices.ContainsFunc(c.Columns, func(name string) bool { return !identifier.MatchString(name) }) ||
		slices.ContainsFunc(c.Rows, func(r Row) bool { return len(r) != len(c.Columns) }) ||
		slices.ContainsFunc(c.Deleted, func(r Row) bool { return len(r) != len(key) }) ||
		len(c.Rows) > 0 && slices.ContainsFunc(key, func(name string) bool { return !slices.Contains(c.Columns, name) }) {
		return series.Errorf(series.ErrCorrupt, "invalid rows for table %.40q", c.Table)
	}
	return nil
}

func keyCondition(table string) string {
	return "(" + strings.Join(TableNamed(table).Key, " = ? AND ") + " = ?)"
}

// Apply writes changes. An existing row is replaced only if it meets the SQL condition replaceIf, unless that is "".
func (t *Tx) Apply(ctx context.Context, c TableChanges, replaceIf string) error {
	for page := range slices.Chunk(c.Deleted, RowsAtOnce) {
		where := strings.Join(slices.Repeat([]string{keyCondition(c.Table)}, len(page)), " OR ")
		if _, err := t.repeat(len(page) == RowsAtOnce, `DELETE FROM `+c.Table+` WHERE `+where, slices.Concat(page...)...); err != nil {
			return fmt.Errorf("delete from table %s: %w", c.Table, err)
		}
	}
	var set []string
	for _, column := range c.Columns {
		set = append(set, column+" = excluded."+column)
	}
	then := `ON CONFLICT (` + strings.Join(TableNamed(c.Table).Key, ", ") + `) DO UPDATE SET ` + strings.Join(set, ", ")
	if replaceIf != "" {
		then += ` WHERE ` + replaceIf
	}
	err := t.Insert(ctx, Insertion{
		Into: c.Table + ` (` + strings.Join(c.Columns, ", ") + `)`, Then: then, Rows: len(c.Rows), Row: func(i int) []any { return slices.Clip(c.Rows[i]) },
	})
	if err != nil {
		return fmt.Errorf("write table %s: %w", c.Table, err)
	}
	return nil
}

// ReadRow returns the current state of a row.
func (t *Tx) ReadRow(ctx context.Context, table string, key Row) (RowChange, error) {
	c := RowChange{Table: table, Key: key}
	columns, rows, err := t.QueryAll(ctx, `SELECT * FROM `+table+` WHERE `+keyCondition(table), key...)
	if len(rows) > 0 {
		c.columns, c.row = columns, rows[0]
	}
	return c, err
}
