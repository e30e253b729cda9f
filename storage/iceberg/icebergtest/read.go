// Package icebergtest reads Iceberg tables for tests, without any of the store's own readers.
package icebergtest

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
)

// Row maps the table's column names to a string, int64 or float64. Timestamps are in milliseconds. Nulls and the
// __labels__ map are left out.
type Row map[string]any

// Table is the content of a snapshot.
type Table struct {
	UUID                   string
	Rows                   []Row
	DataFiles, DeleteFiles []string // Paths.
}

const (
	timeID       = 5
	deletePathID = 2147483546
	deletePosID  = 2147483545
)

var columnName = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

// Read returns the visible rows of a table. It fails the test if the files or manifests lack a property that some engine
// relies on. get returns the object at a path.
func Read(t testing.TB, metadata []byte, get func(path string) []byte) Table {
	t.Helper()
	var m struct {
		UUID      string `json:"table-uuid"`
		Location  string
		LastID    int `json:"last-column-id"`
		Schemas   []*iceberg.Schema
		Snapshots []struct {
			List string `json:"manifest-list"`
		}
	}
	must(t, json.Unmarshal(metadata, &m))
	table, schema, names := Table{UUID: m.UUID}, m.Schemas[0], map[string]bool{}
	for _, f := range schema.Fields() {
		if !columnName.MatchString(f.Name) || names[f.Name] || f.ID > m.LastID {
			t.Errorf("column %q with ID %d is unsafe, repeated or beyond last-column-id", f.Name, f.ID)
		}
		names[f.Name] = true
	}
	if len(m.Snapshots) == 0 {
		return table
	}
	open := func(path string, size int64) []byte {
		content := get(path)
		if !strings.HasPrefix(path, m.Location+"/") || size >= 0 && int64(len(content)) != size {
			t.Fatalf("%s has %d bytes, want %d below %s", path, len(content), size, m.Location)
		}
		return content
	}
	manifests, err := iceberg.ReadManifestList(bytes.NewReader(open(m.Snapshots[0].List, -1)))
	must(t, err)
	var data []iceberg.ManifestEntry
	deletes := map[string]iceberg.ManifestEntry{} // By data file.
	for _, manifest := range manifests {
		entries, err := iceberg.ReadManifest(manifest, bytes.NewReader(open(manifest.FilePath(), manifest.Length())), true)
		must(t, err)
		for _, e := range entries {
			if manifest.ManifestContent() == iceberg.ManifestContentData {
				data = append(data, e)
				continue
			}
			f := e.DataFile()
			target := string(f.LowerBoundValues()[deletePathID])
			if f.ContentType() != iceberg.EntryContentPosDeletes || target != string(f.UpperBoundValues()[deletePathID]) || deletes[target] != nil {
				t.Fatalf("%s is not the only position delete file of one data file", f.FilePath())
			}
			deletes[target], table.DeleteFiles = e, append(table.DeleteFiles, f.FilePath())
		}
	}
	for _, e := range data {
		f, deleted := e.DataFile(), map[int64]bool{}
		if d := deletes[f.FilePath()]; d != nil && d.DataSequenceNumber() >= e.DataSequenceNumber() {
			deleted = readDeletes(t, d.DataFile(), f, open(d.DataFile().FilePath(), d.DataFile().FileSizeBytes()))
		}
		table.DataFiles = append(table.DataFiles, f.FilePath())
		table.Rows = append(table.Rows, readData(t, f, open(f.FilePath(), f.FileSizeBytes()), schema, deleted)...)
	}
	return table
}

func readDeletes(t testing.TB, f, data iceberg.DataFile, content []byte) map[int64]bool {
	t.Helper()
	deleted, last := map[int64]bool{}, int64(-1)
	scan(t, f, content, func(values map[int]parquet.Value) {
		position := values[deletePosID].Int64()
		if values[deletePathID].String() != data.FilePath() || position <= last || position >= data.Count() {
			t.Fatalf("%s has the row %v after position %d", f.FilePath(), values, last)
		}
		deleted[position], last = true, position
	})
	return deleted
}

func readData(t testing.TB, f iceberg.DataFile, content []byte, schema *iceberg.Schema, deleted map[int64]bool) (rows []Row) {
	t.Helper()
	fields := map[int]iceberg.NestedField{}
	for _, field := range schema.Fields() {
		fields[field.ID] = field
	}
	position, minT, maxT := int64(0), int64(math.MaxInt64), int64(math.MinInt64)
	file := scan(t, f, content, func(values map[int]parquet.Value) {
		row := Row{}
		for id, v := range values {
			switch field, ok := fields[id]; {
			case !ok:
			case field.Type.Equals(iceberg.PrimitiveTypes.TimestampTz):
				row[field.Name] = v.Int64() / 1000
			case v.Kind() == parquet.Int64:
				row[field.Name] = v.Int64()
			case v.Kind() == parquet.Double:
				row[field.Name] = v.Double()
			default:
				row[field.Name] = string(v.ByteArray())
			}
		}
		minT, maxT = min(minT, values[timeID].Int64()), max(maxT, values[timeID].Int64())
		if name := values[1].String(); name < string(f.LowerBoundValues()[1]) || name > string(f.UpperBoundValues()[1]) {
			t.Fatalf("%s: the metric %s is outside the manifest's bounds", f.FilePath(), name)
		}
		if !deleted[position] {
			rows = append(rows, row)
		}
		position++
	})
	bound := func(b []byte) int64 { return int64(binary.LittleEndian.Uint64(b)) }
	if lower, upper := bound(f.LowerBoundValues()[timeID]), bound(f.UpperBoundValues()[timeID]); lower != minT || upper != maxT {
		t.Errorf("%s has times from %d to %d, but its manifest says %d to %d", f.FilePath(), minT, maxT, lower, upper)
	}
	for _, column := range file.Root().Columns() {
		name, kind := column.Name(), column.Type().String()
		if field, ok := fields[column.ID()]; !strings.HasPrefix(name, "__") && (!ok || field.Name != name) {
			t.Errorf("%s: column %s with ID %d is not in the schema", f.FilePath(), name, column.ID())
		}
		if strings.HasPrefix(kind, "TIMESTAMP") && kind != parquet.Timestamp(parquet.Microsecond).Type().String() {
			t.Errorf("%s: column %s is not in microseconds and UTC", f.FilePath(), name)
		}
	}
	lowest, highest := int64(math.MaxInt64), int64(math.MinInt64)
	for _, group := range file.Metadata().RowGroups {
		for _, chunk := range group.Columns {
			c := &chunk.MetaData
			if slices.Contains(c.Encoding, format.RLEDictionary) && len(c.EncodingStats) == 0 {
				t.Errorf("%s: column %v has a dictionary but no encoding statistics", f.FilePath(), c.PathInSchema)
			}
			if c.PathInSchema[0] == "time" {
				lowest, highest = min(lowest, bound(c.Statistics.MinValue)), max(highest, bound(c.Statistics.MaxValue))
			}
		}
	}
	if lowest != minT || highest != maxT {
		t.Errorf("%s has times from %d to %d, but its row groups say %d to %d", f.FilePath(), minT, maxT, lowest, highest)
	}
	return rows
}

// scan calls visit for each row of a Parquet file, with its non-null values by field ID.
func scan(t testing.TB, f iceberg.DataFile, content []byte, visit func(map[int]parquet.Value)) *parquet.File {
	t.Helper()
	file, err := parquet.OpenFile(bytes.NewReader(content), int64(len(content)))
	must(t, err)
	if file.NumRows() != f.Count() {
		t.Fatalf("%s has %d rows, but its manifest says %d", f.FilePath(), file.NumRows(), f.Count())
	}
	var ids []int // By leaf column.
	for _, e := range file.Metadata().Schema[1:] {
		if e.FieldID == 0 && e.Name != "key_value" {
			t.Fatalf("%s: column %s has no field ID", f.FilePath(), e.Name)
		}
		if e.Name != "key_value" && e.Name != "__labels__" {
			ids = append(ids, int(e.FieldID))
		}
	}
	for _, group := range file.RowGroups() {
		rows, batch := group.Rows(), make([]parquet.Row, 64)
		for err := error(nil); !errors.Is(err, io.EOF); {
			var n int
			if n, err = rows.ReadRows(batch); !errors.Is(err, io.EOF) {
				must(t, err)
			}
			for _, row := range batch[:n] {
				values := map[int]parquet.Value{}
				for _, v := range row {
					if !v.IsNull() {
						values[ids[v.Column()]] = v
					}
				}
				visit(values)
			}
		}
		must(t, rows.Close())
	}
	return file
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
