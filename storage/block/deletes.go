package block

import (
	"fmt"
	"io"
	"iter"

	"github.com/parquet-go/parquet-go"
)

// DeletePathID is the field ID of file_path in an Iceberg position delete file.
const DeletePathID = 2147483546

type positionDelete struct {
	Path     string `parquet:"file_path,dict,zstd,id(2147483546)"`
	Position int64  `parquet:"pos,delta,zstd,id(2147483545)"`
}

// WritePositionDeletes writes an Iceberg position delete file for the data file at path. The row positions must ascend.
func WritePositionDeletes(w io.Writer, path string, positions iter.Seq[int64]) error {
	out := parquet.NewGenericWriter[positionDelete](w, parquet.DataPageVersion(1), parquet.CreatedBy("herringbone", "1.0.0", "1"))
	batch := make([]positionDelete, 0, 4096)
	for p := range positions {
		if len(batch) == cap(batch) {
			if _, err := out.Write(batch); err != nil {
				return fmt.Errorf("write position deletes: %w", err)
			}
			batch = batch[:0]
		}
		batch = append(batch, positionDelete{path, p})
	}
	if _, err := out.Write(batch); err != nil {
		return fmt.Errorf("write position deletes: %w", err)
	}
	return out.Close()
}
