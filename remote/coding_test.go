package remote

import (
	"bufio"
	"bytes"
	"compress/zlib"
	"errors"
	"slices"
	"testing"

	"github.com/golang/snappy"

	"herringbone/storage/series"
)

// zstdFrame returns a frame with one uncompressed block and a window of 2^windowLog bytes, as "zstd --long" writes to a pipe.
func zstdFrame(windowLog byte, text string) []byte {
	return slices.Concat([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, (windowLog - 10) << 3, byte(len(text))<<3 | 1, 0, 0}, []byte(text))
}

func TestContentEncodings(t *testing.T) {
	const line = "m v=1\n"
	var framed, deflated bytes.Buffer
	writeAll(t, snappy.NewBufferedWriter(&framed), []byte(line))
	writeAll(t, zlib.NewWriter(&deflated), []byte(line))
	for _, c := range []struct {
		path, coding string
		body         []byte
		status       int
	}{
		{"/write", "snappy", snappy.Encode(nil, []byte(line)), 204},
		{"/write", "snappy", framed.Bytes(), 204},
		{"/write", "zlib", deflated.Bytes(), 204},
		{"/write", "zstd", zstdFrame(27, line), 204},
		{"/write", "zstd", zstdFrame(28, line), 413},
		{"/api/v1/import/prometheus", "", zstdFrame(27, "m 1\n"), 204},
		{"/api/v1/import/prometheus", "", zstdFrame(28, "m 1\n"), 413},
	} {
		store := &sampleLog{}
		w := sendTo(testHandler(t, testOptions(store)), c.path, "", c.coding, c.body)
		if w.Code != c.status || (len(store.lines) == 1) != (c.status == 204) {
			t.Errorf("%s %s %x: status %d, stored %v: %s", c.path, c.coding, c.body, w.Code, store.lines, w.Body)
		}
	}
}

// TestStalledUploads checks that the windows of imports are limited, and that other writes do not wait for them.
func TestStalledUploads(t *testing.T) {
	o := testOptions(&sampleLog{})
	o.MaxWait = 0
	h := testHandler(t, o)
	open := func() (func(), error) {
		_, done, err := h.decompressUpload(t.Context(), series.DefaultTenant, zstdCoding, bufio.NewReader(bytes.NewReader(zstdFrame(27, "x"))))
		return done, err
	}
	for range 2 {
		done, err := open()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := open(); !errors.Is(err, series.ErrOverload) {
			t.Errorf("second upload: %v", err)
		}
		if w := sendTo(h, "/write", "", zstdCoding, zstdFrame(23, "m v=1")); w.Code != 204 {
			t.Errorf("status %d: %s", w.Code, w.Body)
		}
		done()
	}
}
