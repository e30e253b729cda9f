package worker

import (
	"bytes"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

func uploadMetadata(t testing.TB, options ...ipc.Option) []byte {
	schema := arrow.NewSchema([]arrow.Field{{Name: "a", Type: arrow.PrimitiveTypes.Int64}}, nil)
	b, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(`[{"a":1}]`))
	if err != nil {
		t.Fatal(err)
	}
	p, err := ipc.GetRecordBatchPayload(b, options...)
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Clone(p.Meta().Bytes())
}

func TestCheckUpload(t *testing.T) {
	if err := CheckUpload(uploadMetadata(t), 8); err != nil {
		t.Error(err)
	}
	if CheckUpload(uploadMetadata(t), 7) == nil {
		t.Error("a buffer beyond the body was accepted")
	}
	if CheckUpload(uploadMetadata(t, ipc.WithZstd()), 1000) == nil {
		t.Error("a compressed batch was accepted")
	}
}

func FuzzCheckUpload(f *testing.F) {
	f.Add(uploadMetadata(f), uint16(8))
	f.Fuzz(func(t *testing.T, meta []byte, body uint16) {
		if CheckUpload(meta, int(body)) == nil && checkMetadata(meta) != nil {
			t.Error("invalid metadata was accepted")
		}
	})
}
