package iceberg

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"math"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/google/uuid"

	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

const (
	// formatVersion is the version of FORMAT.md. Raising it publishes all tables from scratch.
	formatVersion = 1
	// tableVersion is the version of the Iceberg specification.
	tableVersion = 2

	nameID = 1
	timeID = 5

	// backdating is subtracted from a snapshot's timestamp. DuckDB rejects a table whose only snapshot is newer than its
	// transaction, and a snapshot that is built on request always is.
	backdating = 5 * time.Minute
)

// columnNames maps fixed columns to their names in SQL. Columns that map to "" are left out: no visible row is a marker.
var columnNames = map[string]string{
	"__hist_count__": "count", "__hist_sum__": "sum", "__start_time__": "start_time", "__stale__": "", "__stale_time__": "",
}

var columnTypes = map[string]iceberg.Type{
	"string": iceberg.PrimitiveTypes.String, "timestamptz": iceberg.PrimitiveTypes.TimestampTz, "long": iceberg.PrimitiveTypes.Int64,
	"double": iceberg.PrimitiveTypes.Float64, "binary": iceberg.PrimitiveTypes.Binary,
	"map": &iceberg.MapType{
		KeyID: block.LabelsKeyID, KeyType: iceberg.PrimitiveTypes.String,
		ValueID: block.LabelsValueID, ValueType: iceberg.PrimitiveTypes.String, ValueRequired: true,
	},
}

// schema returns the table's schema and its highest field ID.
func (c *contents) schema() (_ *iceberg.Schema, lastID int) {
	fixed := block.SampleColumns()
	if c.kind != manifest.Samples {
		fixed = block.AggregateColumns()
	}
	var fields []iceberg.NestedField
	for _, column := range fixed {
		lastID = max(lastID, int(column.ID))
		if name, renamed := columnNames[column.Name]; !renamed || name != "" {
			fields = append(fields, iceberg.NestedField{ID: int(column.ID), Name: cmp.Or(name, column.Name), Type: columnTypes[column.Type], Required: column.Required})
		}
	}
	labels := c.catalog.Fields(c.Tenant).List()
	for _, l := range labels {
		field := iceberg.NestedField{ID: int(l.ID), Name: l.Column, Type: iceberg.PrimitiveTypes.String}
		if l.Column != l.Label {
			field.Doc = "Label " + l.Label
		}
		fields, lastID = append(fields, field), max(lastID, field.ID)
	}
	return iceberg.NewSchema(len(labels), fields...), lastID // Labels are only added, so their number identifies the schema.
}

// entry is a file in a manifest. The columns that have bounds have no nulls.
type entry struct {
	object
	lower, upper map[int][]byte
}

// dataEntry describes f, or an object with rows of f. Engines answer min and max from the time bounds, so they must be exact.
func dataEntry(f *manifest.File, o object, minT, maxT int64) entry {
	bound := func(t int64) []byte {
		if r := f.Kind.Resolution(); r > 0 {
			t += (r - t%r) % r // The end of its interval.
		}
		return binary.LittleEndian.AppendUint64(nil, uint64(t*1000))
	}
	e := entry{o, map[int][]byte{timeID: bound(minT)}, map[int][]byte{timeID: bound(maxT)}}
	if f.MaxName != "" {
		e.lower[nameID], e.upper[nameID] = []byte(f.MinName), []byte(f.MaxName)
	}
	return e
}

// deleteEntry describes a delete file. Equal bounds tell engines that it applies to only one data file.
func deleteEntry(o object, dataFile string) entry {
	bounds := map[int][]byte{block.DeletePathID: []byte(dataFile)}
	return entry{o, bounds, bounds}
}

type jsonObject = map[string]any

// writeSnapshot writes the manifests, the manifest list and the table metadata, and returns the name of the metadata.
func (b *builder) writeSnapshot(ctx context.Context, data, deletes []entry) (string, error) {
	schema, lastID := b.schema()
	id, sequence, now := 1+rand.Int64N(math.MaxInt64), b.catalog.Version(), time.Now()
	timestamp := now.Add(-backdating).UnixMilli()
	metadata := jsonObject{
		"format-version": tableVersion, "table-uuid": uuid.NewSHA1(uuid.NameSpaceURL, []byte(b.url(b.id()))), "location": b.url(series.Folder(b.Tenant)),
		"last-sequence-number": sequence, "last-updated-ms": timestamp, "last-column-id": lastID,
		"schemas": []any{schema}, "current-schema-id": schema.ID,
		"partition-specs": []any{jsonObject{"spec-id": 0, "fields": []any{}}}, "default-spec-id": 0, "last-partition-id": 999,
		"sort-orders": []any{jsonObject{"order-id": 0, "fields": []any{}}}, "default-sort-order-id": 0,
		"current-snapshot-id": -1, "snapshots": []any{},
		"properties": map[string]string{
			"read.parquet.vectorization.enabled": "false",    // Before Iceberg 1.11, the vectorized reader rejects our encodings.
			"read.split.target-size":             "16777216", // A row takes about one byte.
			"gc.enabled":                         "false",    // Spark's maintenance procedures would delete the store's files.
			"herringbone.published-at":           now.UTC().Format(time.RFC3339),
		},
	}
	if len(data) > 0 {
		list, err := b.writeManifests(ctx, schema, id, sequence, data, deletes)
		if err != nil {
			return "", err
		}
		metadata["current-snapshot-id"] = id
		metadata["refs"] = jsonObject{"main": jsonObject{"snapshot-id": id, "type": "branch"}}
		metadata["snapshot-log"] = []any{jsonObject{"snapshot-id": id, "timestamp-ms": timestamp}}
		metadata["snapshots"] = []any{jsonObject{
			"snapshot-id": id, "sequence-number": sequence, "timestamp-ms": timestamp, "schema-id": schema.ID,
			"manifest-list": b.url(list.Name), "summary": summary(data, deletes),
		}}
	}
	o, err := b.create(ctx, "metadata.json", func(w io.Writer) (int64, error) { return 0, json.NewEncoder(w).Encode(metadata) })
	if err != nil {
		return "", err
	}
	b.names = append(b.names, o.Name)
	return o.Name, nil
}

func summary(data, deletes []entry) map[string]string {
	var rows, deleted, bytes int64
	for _, e := range data {
		rows, bytes = rows+e.Rows, bytes+e.Size
	}
	for _, e := range deletes {
		deleted, bytes = deleted+e.Rows, bytes+e.Size
	}
	return map[string]string{
		"operation": "overwrite", "total-files-size": strconv.FormatInt(bytes, 10),
		"total-data-files": strconv.Itoa(len(data)), "total-records": strconv.FormatInt(rows, 10),
		"total-delete-files": strconv.Itoa(len(deletes)), "total-position-deletes": strconv.FormatInt(deleted, 10), "total-equality-deletes": "0",
	}
}

// writeManifests returns the manifest list. All entries inherit the snapshot's sequence number.
func (b *builder) writeManifests(ctx context.Context, schema *iceberg.Schema, id, sequence int64, data, deletes []entry) (*object, error) {
	var manifests []iceberg.ManifestFile
	for _, m := range []struct {
		entries  []entry
		manifest iceberg.ManifestContent
		file     iceberg.ManifestEntryContent
	}{{data, iceberg.ManifestContentData, iceberg.EntryContentData}, {deletes, iceberg.ManifestContentDeletes, iceberg.EntryContentPosDeletes}} {
		if len(m.entries) == 0 {
			continue
		}
		var out *iceberg.ManifestWriter
		o, err := b.create(ctx, "manifest.avro", func(w io.Writer) (_ int64, err error) {
			if out, err = iceberg.NewManifestWriter(tableVersion, w, *iceberg.UnpartitionedSpec, schema, id, iceberg.WithManifestWriterContent(m.manifest)); err != nil {
				return 0, err
			}
			for _, e := range m.entries {
				if err := b.addEntry(out, m.file, e); err != nil {
					return 0, err
				}
			}
			return 0, out.Close()
		})
		if err != nil {
			return nil, err
		}
		manifest, err := out.ToManifestFile(b.url(o.Name), o.Size, iceberg.WithManifestFileContent(m.manifest))
		if err != nil {
			return nil, err
		}
		manifests, b.names = append(manifests, manifest), append(b.names, o.Name)
	}
	list, err := b.create(ctx, "list.avro", func(w io.Writer) (int64, error) {
		return 0, iceberg.WriteManifestList(tableVersion, w, id, nil, &sequence, 0, manifests)
	})
	if err != nil {
		return nil, err
	}
	b.names = append(b.names, list.Name)
	return list, nil
}

func (b *builder) addEntry(w *iceberg.ManifestWriter, content iceberg.ManifestEntryContent, e entry) error {
	file, err := iceberg.NewDataFileBuilder(*iceberg.UnpartitionedSpec, content, b.url(e.Name), iceberg.ParquetFile, nil, nil, nil, e.Rows, e.Size)
	if err != nil {
		return err
	}
	values, nulls := map[int]int64{}, map[int]int64{}
	for id := range e.lower {
		values[id], nulls[id] = e.Rows, 0
	}
	file.LowerBoundValues(e.lower).UpperBoundValues(e.upper).ValueCounts(values).NullValueCounts(nulls)
	b.names = append(b.names, e.Name)
	return w.Add(iceberg.NewManifestEntry(iceberg.EntryStatusADDED, nil, nil, nil, file.Build()))
}
