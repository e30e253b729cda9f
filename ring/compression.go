package ring

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"sync"

	"github.com/klauspost/compress/s2"

	"herringbone/storage/series"
)

// A forwarded batch consists mostly of labels that repeat, so its body is compressed as an S2 stream.
//
// Release 0.11.0 ignores Content-Encoding. It reads the whole body, finds no valid checksum, and returns 400 before it claims or
// writes anything. Even a checksum that matched by chance would store nothing: a stream starts with the byte 0xff, which it would
// take for an epoch that no layout has. The sender then sends the plain message to the same replica, which is also what 0.11.0
// itself sends. It remembers nothing about the replica, so it needs neither the catalog nor a notice of an upgrade or a rollback.

const (
	batchEncoding = "s2"
	// compressedBlockBytes is the size of the blocks of a stream. A receiver rejects larger ones, so no release can raise it alone.
	compressedBlockBytes = 64 << 10
)

var (
	compressors = sync.Pool{New: func() any {
		return s2.NewWriter(nil, s2.WriterConcurrency(1), s2.WriterBlockSize(compressedBlockBytes))
	}}
	decompressors = sync.Pool{New: func() any { return s2.NewReader(nil, s2.ReaderMaxBlockSize(compressedBlockBytes)) }}
)

// compress appends a compressed message to a buffer.
func compress(to *bytes.Buffer, message []byte) error {
	w := compressors.Get().(*s2.Writer)
	defer compressors.Put(w)
	w.Reset(to)
	defer w.Reset(nil)
	return errors.Join(w.EncodeBuffer(message), w.Close())
}

// readMessage appends the message of a forward request to a buffer. The limit applies after decompression, which works on one
// block at a time. So a compressed body needs no more memory than a plain one, whatever lengths it declares.
func readMessage(to *bytes.Buffer, w http.ResponseWriter, req *http.Request, limit int64) error {
	body := req.Body
	switch encoding := req.Header.Get("Content-Encoding"); encoding {
	case "":
	case batchEncoding:
		r := decompressors.Get().(*s2.Reader)
		defer decompressors.Put(r)
		r.Reset(body)
		defer r.Reset(nil)
		body = io.NopCloser(r)
	default:
		return series.Errorf(series.ErrInvalid, "unsupported content encoding %.30q", encoding)
	}
	if _, err := to.ReadFrom(http.MaxBytesReader(w, body, limit)); err != nil {
		return series.Errorf(series.ErrInvalid, "read request body: %w", err)
	}
	return nil
}
