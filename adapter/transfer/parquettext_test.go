package transfer

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/google/go-cmp/cmp"

	"herringbone/internal/seed"
)

// Batches span pages and row groups, in each encoding of strings.
func TestTextReaderReturnsWhatWasWritten(t *testing.T) {
	rng := seed.Rand(t)
	encodings := []parquet.Encoding{parquet.Encodings.Plain, parquet.Encodings.DeltaByteArray, parquet.Encodings.DeltaLengthByteArray}
	for i := range 24 {
		nullable, dictionary, version := i%2 == 0, i/2%2 == 0, parquet.DataPageVersion(i/4%2)
		b, want := array.NewStringBuilder(memory.DefaultAllocator), []string{}
		for len(want) < 600 {
			text := strings.Repeat(fmt.Sprint(rng.IntN(30)), rng.IntN(4))
			for range 1 + rng.IntN(1<<rng.IntN(6)) {
				if want = append(want, text); text == "" && nullable {
					b.AppendNull()
				} else {
					b.Append(text)
				}
			}
		}
		schema := arrow.NewSchema([]arrow.Field{{Name: "a", Type: b.Type(), Nullable: nullable}}, nil)
		properties := parquet.NewWriterProperties(parquet.WithDictionaryDefault(dictionary), parquet.WithEncoding(encodings[i/8]),
			parquet.WithDataPageVersion(version), parquet.WithBatchSize(16), parquet.WithDataPageSize(32), parquet.WithCompression(compress.Codecs.Snappy))
		var content bytes.Buffer
		if err := pqarrow.WriteTable(array.NewTableFromSlice(schema, [][]arrow.Array{{b.NewArray()}}), &content, 250, properties, pqarrow.DefaultWriterProps()); err != nil {
			t.Fatal(err)
		}
		f, err := file.NewParquetReader(bytes.NewReader(content.Bytes()))
		if err != nil {
			t.Fatal(err)
		}
		from, err := pqarrow.NewFileReader(f, pqarrow.ArrowReadProperties{}, memory.DefaultAllocator)
		if err != nil {
			t.Fatal(err)
		}
		r, got := newTextReader(from, 0, 70), []string{}
		for len(got) < len(want) {
			texts, err := r.next(int64(min(70, len(want)-len(got))))
			if err != nil {
				t.Fatalf("case %d: %v", i, err)
			}
			got = append(got, texts...)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("case %d: %s", i, diff)
		}
		if _, err := r.next(1); err == nil {
			t.Errorf("case %d: read a row after the last", i)
		}
	}
}
