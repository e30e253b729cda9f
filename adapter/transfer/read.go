package transfer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/storage/remote"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/promql/queryable"
)

// maxFrame is more than a frame of an answer has, in bytes: a node cuts them at about 1 MiB.
const maxFrame = 256 << 20

// readResponse is a streamed remote-read response. It yields each series once, sorted by labels.
type readResponse struct {
	body    io.ReadCloser
	frames  *remote.ChunkedReader
	next    *prompb.ChunkedSeries // Of the frame that was read ahead.
	current *storage.ChunkSeriesEntry
	labels  labels.ScratchBuilder
	err     error
}

// Read asks for the samples in minT … maxT, in milliseconds, as chunks: floats, histograms and start times
// come as they are stored. The set must be closed.
func (n *Node) Read(ctx context.Context, minT, maxT int64, matchers []*labels.Matcher) (*readResponse, error) {
	body, err := n.requestChunks(ctx, minT, maxT, matchers)
	if err != nil {
		return nil, err
	}
	return newReadResponse(body), nil
}

// download is Read for a caller that will pause. The node would not wait for it, so the response is first saved to a temporary file.
func (n *Node) download(ctx context.Context, minT, maxT int64, matchers []*labels.Matcher) (*readResponse, error) {
	body, err := n.requestChunks(ctx, minT, maxT, matchers)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	f, err := os.CreateTemp("", "herringbone-export")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	size, err := io.Copy(f, body)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("download the series of one selector: %w", err), f.Close())
	}
	return newReadResponse(struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(f, 0, size), f}), nil
}

func (n *Node) requestChunks(ctx context.Context, minT, maxT int64, matchers []*labels.Matcher) (io.ReadCloser, error) {
	query, err := remote.ToQuery(minT, maxT, matchers, &storage.SelectHints{Start: minT, End: maxT, Func: queryable.StartTimes})
	if err != nil {
		return nil, err
	}
	body, err := proto.Marshal(&prompb.ReadRequest{Queries: []*prompb.Query{query}, AcceptedResponseTypes: []prompb.ReadRequest_ResponseType{prompb.ReadRequest_STREAMED_XOR_CHUNKS}})
	if err != nil {
		return nil, err
	}
	got, err := n.send(ctx, request{method: http.MethodPost, path: "api/v1/read", body: snappy.Encode(nil, body), quoted: len(selector(matchers)), header: map[string]string{
		"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy", "X-Prometheus-Remote-Read-Version": "0.1.0",
	}})
	if err != nil {
		return nil, err
	}
	if kind := got.Header.Get("Content-Type"); !strings.HasPrefix(kind, "application/x-streamed-protobuf") {
		return nil, errors.Join(fmt.Errorf("%v returned content type %.100q for a remote-read request, expected streamed chunks", n, kind), got.Body.Close())
	}
	return got.Body, nil
}

func newReadResponse(body io.ReadCloser) *readResponse {
	a := &readResponse{body: body, frames: remote.NewChunkedReader(body, maxFrame, nil)}
	a.readFrame()
	return a
}

// readFrame reads the next frame of the response.
func (a *readResponse) readFrame() {
	a.next = nil
	var frame prompb.ChunkedReadResponse
	switch err := a.frames.NextProto(&frame); {
	case errors.Is(err, io.EOF):
	case err != nil:
		a.err = fmt.Errorf("the response was cut off: %w", err)
	case len(frame.ChunkedSeries) != 1:
		a.err = fmt.Errorf("a response frame contains %d series, expected 1", len(frame.ChunkedSeries))
	default:
		a.next = frame.ChunkedSeries[0]
	}
}

// Next implements storage.ChunkSeriesSet.
func (a *readResponse) Next() bool {
	if a.next == nil || a.err != nil {
		return false
	}
	names := a.next.Labels
	a.labels.Reset()
	for _, l := range names {
		a.labels.Add(l.Name, l.Value)
	}
	var list []chunks.Meta
	for a.next != nil && slices.EqualFunc(names, a.next.Labels, func(a, b prompb.Label) bool { return a.Name == b.Name && a.Value == b.Value }) {
		for _, c := range a.next.Chunks {
			chunk, err := chunkenc.FromData(chunkenc.Encoding(c.Type), c.Data)
			if err != nil {
				a.err = fmt.Errorf("decode a chunk of the response: %w", err)
				return false
			}
			list = append(list, chunks.Meta{MinTime: c.MinTimeMs, MaxTime: c.MaxTimeMs, Chunk: chunk})
		}
		a.readFrame()
	}
	a.current = &storage.ChunkSeriesEntry{Lset: a.labels.Labels(), ChunkIteratorFn: func(chunks.Iterator) chunks.Iterator {
		return storage.NewListChunkSeriesIterator(list...)
	}}
	return a.err == nil
}

// At implements storage.ChunkSeriesSet.
func (a *readResponse) At() storage.ChunkSeries { return a.current }

// Err implements storage.ChunkSeriesSet.
func (a *readResponse) Err() error { return a.err }

// Warnings implements storage.ChunkSeriesSet.
func (a *readResponse) Warnings() annotations.Annotations { return nil }

// Close lets go of the connection.
func (a *readResponse) Close() error { return a.body.Close() }

// has reports whether there are series in minT … maxT, as far as indexes tell.
func (n *Node) has(ctx context.Context, minT, maxT int64, matchers []*labels.Matcher) (bool, error) {
	got, err := n.send(ctx, request{method: http.MethodGet, path: "api/v1/series", query: url.Values{
		"match[]": {selector(matchers)}, "limit": {"1"}, "start": {formatTime(minT)}, "end": {formatTime(maxT)},
	}})
	if err != nil {
		return false, err
	}
	var all struct{ Data []json.RawMessage }
	err = json.NewDecoder(got.Body).Decode(&all)
	return len(all.Data) > 0, errors.Join(err, got.Body.Close())
}

func selector(matchers []*labels.Matcher) string {
	texts := make([]string, len(matchers))
	for i, m := range matchers {
		texts[i] = m.String()
	}
	return "{" + strings.Join(texts, ",") + "}"
}

// formatTime formats a timestamp in milliseconds for an API request or a message.
func formatTime(millis int64) string { return string(appendTime(nil, millis)) }

func appendTime(to []byte, millis int64) []byte {
	return time.UnixMilli(millis).UTC().AppendFormat(to, time.RFC3339Nano)
}
