package remote

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/golang/snappy"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"

	"herringbone/internal/human"
	"herringbone/storage/series"
)

const (
	// snappyStreamMagic starts the framed format. Older Collectors send it with the encoding name of the block format.
	snappyStreamMagic = "\xff\x06\x00\x00sNaPpY"

	// maxZstdWindow is the window of "zstd --long", and the largest that "zstd -d" accepts by default.
	maxZstdWindow = 128 << 20
	// usualZstdWindow is the largest window of the ordinary compression levels.
	usualZstdWindow = 8 << 20
	// streamWindowBytes is the memory for the windows of all streamed imports. It is separate from the bytes in flight,
	// so that a stalled upload cannot hold up other writes.
	streamWindowBytes = maxZstdWindow + 4*usualZstdWindow
)

// inflate takes a slot and decompresses req.body into req.decoded. It reserves memory as the output grows.
func (h *handler) inflate(ctx context.Context, coding string, req *request, l *lease) (err error) {
	coding, n := strings.ToLower(strings.TrimSpace(coding)), int64(len(req.body))
	if coding == snappyCoding && bytes.HasPrefix(req.body, []byte(snappyStreamMagic)) {
		coding = framedSnappy
	}
	if coding == snappyCoding { // A block declares its size.
		if n, err = decodedLen(req.body, h.opts.MaxDecodedBytes); err != nil {
			return err
		}
	}
	if err := l.enter(ctx); err != nil {
		return err
	}
	switch coding {
	case snappyCoding:
		if err = l.reserve(ctx, n); err == nil {
			req.decoded, err = decompress(req.body, req.decoded, n)
		}
		return err
	case "", "identity":
		if err = l.reserve(ctx, n); err == nil {
			req.decoded = append(req.decoded[:0], req.body...)
		}
	default:
		err = h.inflateStream(ctx, coding, req, l)
	}
	if limit := h.opts.MaxDecodedBytes; err == nil && int64(len(req.decoded)) > limit {
		return refuse(http.StatusRequestEntityTooLarge, "the decompressed body is larger than %s (remote_write.max_decoded_body)", human.Bytes(limit))
	}
	return err
}

func (h *handler) inflateStream(ctx context.Context, coding string, req *request, l *lease) error {
	window, err := zstdWindow(coding, req.body)
	if err != nil {
		return err
	}
	if err := l.reserve(ctx, window); err != nil {
		return err
	}
	plain, err := decompressor(coding, bytes.NewReader(req.body), window)
	if err != nil {
		return err
	}
	defer func() { _ = plain.Close() }() // It has only been read.
	limit := h.opts.MaxDecodedBytes + 1
	req.decoded, err = readBody(ctx, io.LimitReader(plain, limit), limit, req.decoded, l)
	return err
}

// decompressUpload decompresses a streamed body of any size. The caller must call done.
func (h *handler) decompressUpload(ctx context.Context, t series.Tenant, coding string, body *bufio.Reader) (plain io.Reader, done func(), err error) {
	header, _ := body.Peek(zstd.HeaderMaxSize) // The next read returns the error again.
	window, err := zstdWindow(coding, header)
	if err != nil {
		return nil, nil, err
	}
	var reserved int64
	if coding == zstdCoding {
		reserved = max(window, usualZstdWindow)
		if err := h.gate.acquire(ctx, h.windows, t, reserved); errors.Is(err, series.ErrOverload) {
			return nil, nil, series.Errorf(series.ErrOverload, "too many zstd-compressed imports are in progress; retry later")
		} else if err != nil {
			return nil, nil, err
		}
	}
	r, err := decompressor(coding, body, window)
	if err != nil {
		h.windows.Release(t, reserved)
		return nil, nil, err
	}
	return r, func() {
		_ = r.Close() // It has only been read.
		h.windows.Release(t, reserved)
	}, nil
}

// zstdWindow returns the memory that the first frame of a zstd body needs, and 0 for other encodings.
func zstdWindow(coding string, body []byte) (int64, error) {
	var header zstd.Header
	if coding != zstdCoding || header.Decode(body) != nil { // The decompressor reports a bad header.
		return 0, nil
	}
	window := header.WindowSize
	if header.SingleSegment {
		window = header.FrameContentSize
	}
	if window > maxZstdWindow {
		return 0, refuse(http.StatusRequestEntityTooLarge, "the zstd window is larger than %s; compress without --long or with --long=27", human.Bytes(maxZstdWindow))
	}
	return int64(window), nil
}

// decompressor returns a reader for a Content-Encoding. window is the result of zstdWindow.
func decompressor(coding string, body io.Reader, window int64) (io.ReadCloser, error) {
	var plain io.ReadCloser
	var err error
	switch coding {
	case "gzip", "x-gzip":
		plain, err = gzip.NewReader(body)
	case "deflate", "zlib":
		plain, err = zlib.NewReader(body)
	case framedSnappy:
		plain = io.NopCloser(snappy.NewReader(body))
	case zstdCoding:
		var z *zstd.Decoder
		if z, err = zstd.NewReader(body, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(uint64(max(window, usualZstdWindow)))); err == nil {
			plain = z.IOReadCloser()
		}
	default:
		return nil, refuse(http.StatusUnsupportedMediaType, "unsupported content encoding %.100q; use gzip, zstd, deflate, snappy or none", coding)
	}
	if err != nil {
		return nil, refuse(http.StatusBadRequest, "the body is not valid %s: %v", coding, err)
	}
	return plain, nil
}
