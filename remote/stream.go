package remote

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"herringbone/remote/pipeline"
	"herringbone/storage/series"
)

// This file reads the bodies of the import endpoints, which can be of any size. They are split into pieces of whole lines,
// and each piece is stored before the next is read.

// pieceBytes is the size of a piece, unless a line is longer.
const pieceBytes = 4 << 20

// lineFormat is a format of texts.
type lineFormat interface {
	// cut returns how much of a piece can be decoded without what follows it; 0 if nothing.
	cut(piece []byte) int
	// longLines reports whether a line may be longer than pieceBytes, up to Options.MaxDecodedBytes.
	longLines() bool
	// decode adds a piece to the decoder's batch, and sets aside what it cannot read. first is the number of its first
	// line, last whether it ends the text. It may change the piece.
	decode(d *decoder, piece []byte, first int, last bool) error
}

// importParams are what all import formats get from the request.
type importParams struct {
	query       url.Values
	contentType string
	extra       extraLabels
	now         int64 // The timestamp of samples that have none.
	influx      InfluxOptions
	ctx         context.Context // Ends when the client disconnects.
}

// importProtocol returns the protocol for a line format.
func importProtocol(name, path string, overlap pipeline.Overlap, newFormat func(importParams) (lineFormat, error)) *protocol {
	decode := func(h *handler, r *http.Request, req *request, l *lease) error {
		params, err := h.importParams(r)
		if err != nil {
			return err
		}
		format, err := newFormat(params)
		if err != nil {
			return err
		}
		plain, done, err := h.plainText(r, req, l)
		if err != nil {
			return err
		}
		defer done()
		s := &stream{h: h, req: req, lease: l, format: format, line: 1, bodyBytes: l.bytes}
		if err = s.read(r.Context(), plain); err != nil && s.line > 1 {
			err = fmt.Errorf("lines 1 to %d were processed: %w", s.line-1, err)
		}
		if csv, ok := format.(*csvLines); ok {
			req.response.Header()[WarningHeader] = csv.Warnings()
		}
		if err == nil && s.hasText {
			err = checkStored(&req.written)
		}
		if report := s.replaced.Report(); err == nil && report != "" {
			if len(req.written.Rejected) > 0 {
				return fmt.Errorf("%w; also, %s", partialWrite(req.written), report)
			}
			return series.Errorf(series.ErrInvalid, "%s", report)
		}
		return err
	}
	return &protocol{name: name, paths: []string{path}, origin: series.OriginImport, overlap: overlap, streamed: true, decode: decode, respond: (*handler).respondWithCounts}
}

// checkStored returns an error for an import in which no sample was found.
func checkStored(w *series.Written) error {
	switch {
	case w.StoredAny() || w.Partial():
		return nil
	case len(w.Rejected) > 0:
		return partialWrite(*w)
	case w.Dropped != series.Counts{}: // On purpose, and the response reports it.
		return nil
	}
	return series.Errorf(series.ErrInvalid, "nothing was stored, because the input has no samples; check its format and line endings")
}

// hasText reports whether a line is neither blank nor a comment. It accepts any mix of line endings, unlike the decoders.
func hasText(piece []byte) bool {
	for line := range bytes.FieldsFuncSeq(piece, func(r rune) bool { return r == '\r' || r == '\n' }) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' {
			return true
		}
	}
	return false
}

// stream is one import in progress.
type stream struct {
	h       *handler
	req     *request
	lease   *lease
	format  lineFormat
	line    int  // The first line that is not stored yet.
	onlyCR  bool // See endsLinesWithCR.
	hasText bool // The input has more than whitespace and comments.

	bodyBytes int64 // Reserved for the whole request: a snappy body is decompressed at once.
	replaced  pipeline.Replacements
}

func (s *stream) read(ctx context.Context, plain *bufio.Reader) error {
	rest, size, limit := []byte(nil), int64(pieceBytes), s.h.opts.MaxDecodedBytes
	if !s.format.longLines() {
		limit = pieceBytes
	}
	for last := false; !last; {
		if _, err := plain.Peek(1); err != nil && !errors.Is(err, io.EOF) { // A stalled client holds no piece.
			return readError(err)
		}
		piece, err := readBody(ctx, io.LimitReader(io.MultiReader(bytes.NewReader(rest), plain), size), size, s.req.decoded, s.lease)
		if err != nil {
			return err
		}
		if s.onlyCR = s.onlyCR || s.line == 1 && endsLinesWithCR(piece); s.onlyCR {
			replaceCR(piece)
		}
		s.hasText = s.hasText || hasText(piece)
		n := len(piece)
		if last = int64(n) < size; !last { // A full piece can be the last one too.
			_, err := plain.Peek(1)
			if last = errors.Is(err, io.EOF); err != nil && !last {
				return readError(err)
			}
		}
		if !last {
			if n = s.format.cut(piece); n == 0 {
				if size >= limit {
					return s.lineTooLong(max(limit, size))
				}
				size = min(2*size, limit)
			}
			rest = bytes.Clone(piece[n:])
		}
		if s.req.decoded = piece[:n]; n == 0 {
			s.releasePiece()
			continue
		}
		if err := s.process(ctx, last); err != nil {
			return err
		}
		size = max(pieceBytes, min(2*int64(len(rest)), limit)) // The next piece must hold all of rest.
	}
	return nil
}

func (s *stream) lineTooLong(limit int64) error {
	var remedy string
	if _, isJSON := s.format.(*jsonLines); isJSON {
		remedy = "; split long series over several lines, for example by exporting from VictoriaMetrics with max_rows_per_line=100000"
	}
	return refuse(http.StatusRequestEntityTooLarge, "line %d is longer than the limit of %d bytes%s", s.line, limit, remedy)
}

// endsLinesWithCR reports whether a file ends its lines with a carriage return alone, as Excel for Mac can.
func endsLinesWithCR(start []byte) bool {
	return bytes.IndexByte(start, '\n') < 0 && bytes.IndexByte(start[:max(0, len(start)-1)], '\r') >= 0
}

func replaceCR(text []byte) {
	for i, b := range text {
		if b == '\r' {
			text[i] = '\n'
		}
	}
}

// FirstPiece returns the start of a file as an import endpoint decodes it, and whether that is the whole file.
func FirstPiece(file io.Reader) (text []byte, whole bool, err error) {
	packed := bufio.NewReader(file)
	file = packed
	switch begin, _ := packed.Peek(4); { // An error comes again.
	case bytes.HasPrefix(begin, gzipMagic):
		if file, err = gzip.NewReader(packed); err != nil {
			return nil, false, err
		}
	case bytes.HasPrefix(begin, zstdMagic):
		r, err := zstd.NewReader(packed)
		if err != nil {
			return nil, false, err
		}
		defer r.Close()
		file = r
	}
	if text, err = io.ReadAll(io.LimitReader(plainReader(file), pieceBytes)); endsLinesWithCR(text) {
		replaceCR(text)
	}
	return text, len(text) < pieceBytes, err
}

var gzipMagic, zstdMagic = []byte{0x1f, 0x8b}, []byte{0x28, 0xb5, 0x2f, 0xfd}

// resumeTimeout is the read deadline after a piece has been stored. The server extends it as the body arrives.
const resumeTimeout = time.Minute

// process stores a piece and waits until the tenant may write the next. That time is not the client's, so the server's read
// deadline is suspended. Response writers that have no deadlines return an error, which is ignored.
func (s *stream) process(ctx context.Context, last bool) error {
	connection := http.NewResponseController(s.req.response)
	_ = connection.SetReadDeadline(time.Time{})
	defer func() { _ = connection.SetReadDeadline(time.Now().Add(resumeTimeout)) }()
	err := s.storePiece(ctx, last)
	s.releasePiece()
	if err != nil || last {
		return err
	}
	return retryOnOverload(ctx, true, func() error { return cmp.Or(s.mayWrite(), s.h.opts.Pipeline.MayImport(ctx, s.lease.tenant)) })
}

func (s *stream) releasePiece() {
	s.lease.leave()
	s.lease.shrink(s.bodyBytes)
}

func (s *stream) mayWrite() error { return s.h.opts.Pipeline.MayWrite(s.lease.tenant, s.req.origin) }

// maxPieceExpansion is how many times its size a piece may decode to. A piece is stored in batches of spillBytes, so this
// bounds CPU time rather than memory: every value in a CSV row repeats all the labels of that row.
const maxPieceExpansion = 512

// storePiece decodes and stores the lines in req.decoded.
func (s *stream) storePiece(ctx context.Context, last bool) error {
	piece, d := slices.Clip(s.req.decoded), &s.req.decoder
	if err := s.lease.enter(ctx); err != nil {
		return err
	}
	if err := s.lease.reserve(ctx, 2*int64(len(piece))); err != nil { // The format's working memory.
		return err
	}
	b := s.h.expandedBounds()
	b.bytes = max(b.bytes, maxPieceExpansion*int64(len(piece)))
	s.h.resetDecoder(ctx, s.req, s.lease, b)
	withoutBatch, lines := s.lease.bytes, bytes.Count(piece, []byte("\n"))
	d.spill = func() error {
		if err := pipeline.RejectConflicts(&d.batch, nil, &d.setAside, d.reserve); err != nil {
			return err
		}
		s.replaced.Observe(&d.batch)
		withBatch := s.lease.bytes
		err := retryOnOverload(ctx, s.lease.retry, func() error {
			s.lease.shrink(withBatch) // What the previous attempt reserved.
			if err := s.mayWrite(); err != nil {
				return err
			}
			return s.h.submit(ctx, s.req, s.lease)
		})
		s.lease.shrink(withoutBatch)
		s.lease.retry = true
		return err
	}
	if err := s.format.decode(d, piece, s.line, last); err != nil {
		return err
	}
	if err := d.spill(); err != nil {
		return err
	}
	s.line += lines
	return nil
}

// plainText returns the body as UTF-8, without compression or byte order mark. Files have both without saying so.
func (h *handler) plainText(r *http.Request, req *request, l *lease) (*bufio.Reader, func(), error) {
	coding := strings.ToLower(strings.TrimSpace(r.Header.Get("Content-Encoding")))
	body := bufio.NewReaderSize(&counted{r.Body, h.metrics.bodyBytes}, 64<<10)
	if coding == snappyCoding { // Its blocks are not streams.
		if err := h.receive(req.response, r, req, l); err != nil {
			return nil, nil, err
		}
		if err := h.inflate(r.Context(), coding, req, l); err != nil {
			return nil, nil, err
		}
		text := req.decoded
		req.body, req.decoded = nil, nil
		l.shrink(min(l.bytes, int64(len(text))))
		l.leave()
		return plainReader(bytes.NewReader(text)), func() {}, nil
	}
	begin, err := body.Peek(4)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, nil, readError(err)
	}
	if coding == "" || coding == "identity" {
		switch {
		case bytes.HasPrefix(begin, gzipMagic):
			coding = "gzip"
		case bytes.HasPrefix(begin, zstdMagic):
			coding = zstdCoding
		default:
			return plainReader(body), func() {}, nil
		}
	}
	plain, done, err := h.decompressUpload(r.Context(), l.tenant, coding, body)
	if err != nil {
		return nil, nil, err
	}
	return plainReader(plain), done, nil
}

// plainReader leaves a byte order mark out, and makes UTF-8 of UTF-16, in which Excel writes "Unicode text".
func plainReader(r io.Reader) *bufio.Reader {
	return bufio.NewReaderSize(transform.NewReader(r, unicode.BOMOverride(transform.Nop)), 64<<10)
}

// counted adds what is read to a counter.
type counted struct {
	io.Reader
	bytes prometheus.Counter
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.bytes.Add(float64(n))
	return n, err
}

func (h *handler) importParams(r *http.Request) (p importParams, err error) {
	p = importParams{query: r.URL.Query(), contentType: r.Header.Get("Content-Type"), now: h.opts.Now().UnixMilli(), influx: h.opts.Influx, ctx: r.Context()}
	if text := p.query.Get("timestamp"); text != "" {
		if p.now, err = strconv.ParseInt(text, 10, 64); err != nil || looksLikeSeconds(p.now) {
			return p, refuse(http.StatusBadRequest, "timestamp %.40q must be an integer number of milliseconds", text)
		}
	}
	p.extra, err = parseExtraLabels(p.query["extra_label"])
	return p, err
}

// looksLikeSeconds reports whether a timestamp in milliseconds is a date in early 1970 that is a recent one in seconds.
func looksLikeSeconds(ms int64) bool { return ms >= 1e9 && ms < wrongUnitBefore }

// extraLabels are added to every series, and replace its own.
type extraLabels []labels.Label

// maxExtraLabels bounds the extra_label parameters, which are compared with every label of every series.
const maxExtraLabels = 256

func parseExtraLabels(texts []string) (all extraLabels, err error) {
	if len(texts) > maxExtraLabels {
		return nil, refuse(http.StatusBadRequest, "the request has %d extra_label parameters, the limit is %d", len(texts), maxExtraLabels)
	}
	for _, text := range texts {
		name, value, found := strings.Cut(text, "=")
		if !found || name == "" {
			return nil, refuse(http.StatusBadRequest, "extra_label %.100q must have the form name=value", text)
		}
		all = append(all, labels.Label{Name: name, Value: value})
	}
	return all, nil
}

func (e extraLabels) has(name string) bool {
	return slices.ContainsFunc(e, func(l labels.Label) bool { return l.Name == name })
}

func (e extraLabels) appendTo(key []byte) []byte {
	for _, l := range e {
		if l.Value != "" {
			key = series.AppendKeyLabel(key, l.Name, l.Value)
		}
	}
	return key
}

// afterLastLine is how much of a piece is whole lines.
func afterLastLine(piece []byte) int { return bytes.LastIndexByte(piece, '\n') + 1 }

// blankOut overwrites rejected lines with a whitespace byte, so that a parser skips them and later lines keep their numbers.
func blankOut(lines []byte, blank byte) {
	for i, b := range lines {
		if b != '\n' {
			lines[i] = blank
		}
	}
}

// lineEnd returns the offset of the first newline at or after from, or the length of text.
func lineEnd(text []byte, from int) int {
	if n := bytes.IndexByte(text[from:], '\n'); n >= 0 {
		return from + n
	}
	return len(text)
}

// rejectLine rejects a line that cannot be parsed.
func (d *decoder) rejectLine(line int, err error) {
	d.setAside.Reject(series.ReasonUntranslated, 1, func() string { return fmt.Sprintf("line %d: %v", line, err) })
}
