package ring

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"

	"herringbone/ring/peer"
	"herringbone/storage/series"
)

// client calls other nodes with one peer.Policy.
type client struct {
	id    string // Of this node.
	do    func(*http.Request) (*http.Response, error)
	epoch func() uint64 // Of the shard layout that this node knows.
}

func (r *Ring) newClient(policy peer.Policy) *client {
	return &client{
		id:    r.opts.Self.ID,
		do:    func(req *http.Request) (*http.Response, error) { return r.peers.Get(req.URL.Host, "").Do(req, policy) },
		epoch: func() uint64 { return r.shardMap().Epoch },
	}
}

func (r *Ring) peerOf(n Node) *peer.Peer { return r.peers.Get(n.Address, "") }

// NewPool returns a pool of connections to the cluster addresses of other nodes. The caller closes it.
func NewPool(dial peer.DialFunc, log *slog.Logger) *peer.Pool {
	explained := func(ctx context.Context, address, serverName string) (net.Conn, error) {
		conn, err := dial(ctx, address, serverName)
		return conn, explainHandshake(err)
	}
	return peer.NewPool(explained, probePath, log)
}

// probePath has no handler in any release. The 404 is all that a probe needs.
const probePath = pathPrefix + "probe"

// pathPrefix is that of all calls between nodes.
const pathPrefix = "/replicas/v1/"

// Headers of all requests, and of the one for a stream and its answer.
const (
	headerTo         = "Herringbone-To"
	headerFrom       = "Herringbone-From"
	headerShard      = "Herringbone-Shard" // The shard that the caller expects the node in.
	headerOrigin     = "Herringbone-Origin"
	headerGeneration = "Herringbone-Generation"
	headerNumber     = "Herringbone-Number"
	headerEpoch      = "Herringbone-Epoch" // Of the caller's shard layout.
)

// request makes one to another node, which refuses it if it is not the one that is meant:
// addresses are used again.
func (c *client) request(ctx context.Context, method string, to Node, call string, body io.Reader) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+to.Address+pathPrefix+call, body)
	if err != nil {
		return nil, fmt.Errorf("invalid address for node %s: %w", to.Name, err)
	}
	req.Header.Set(headerTo, to.ID)
	req.Header.Set(headerFrom, c.id)
	req.Header.Set(headerShard, strconv.Itoa(to.Shard))
	req.Header.Set(headerEpoch, strconv.FormatUint(c.epoch(), 10))
	return req, nil
}

// refusal is the error of an answer that is none. It closes the answer.
func refusal(resp *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(resp.Body, mostError))
	resp.Body.Close()
	if err := explainPlainRequest(resp.StatusCode, string(text)); err != nil {
		return err // The status says nothing about the request, so a write must not fail with 400.
	}
	return &refusedError{resp.StatusCode, strings.TrimSpace(string(text))}
}

// refusedError is what another node answered instead of what it was asked for.
type refusedError struct {
	status int
	text   string
}

func (e *refusedError) Error() string {
	return fmt.Sprintf("%d %s: %s", e.status, http.StatusText(e.status), e.text)
}

func nodeNames(nodes []Node) string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = n.Name
	}
	return strings.Join(names, ", ")
}

// statusOf returns the HTTP status with which a node rejected a call, or 0 for any other error.
func statusOf(err error) int {
	if refused, ok := errors.AsType[*refusedError](err); ok {
		return refused.status
	}
	return 0
}

// notify makes a call whose response has no content.
func (c *client) notify(ctx context.Context, method string, to Node, call string) error {
	body, err := c.call(ctx, method, to, call, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = io.Copy(io.Discard, body) // Lets the connection be reused.
	return err
}

// call returns the body of an answer; the caller closes it.
func (c *client) call(ctx context.Context, method string, to Node, call string, body io.Reader) (io.ReadCloser, error) {
	req, err := c.request(ctx, method, to, call, body)
	if err != nil {
		return nil, err
	}
	resp, err := c.do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, refusal(resp)
	}
	return resp.Body, nil
}

func (c *client) positions(ctx context.Context, method string, to Node, call string) (list []series.Position, err error) {
	body, err := c.call(ctx, method, to, call, nil)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	text, err := io.ReadAll(body) // A connection is reused only if the body is read to its end.
	if err == nil {
		err = json.Unmarshal(text, &list)
	}
	if err != nil {
		return nil, fmt.Errorf("decode WAL positions: %w", err)
	}
	return list, nil
}

// askPositions asks a node what it has that is not in files.
func (c *client) askPositions(ctx context.Context, to Node) ([]series.Position, error) {
	return c.positions(ctx, http.MethodGet, to, "positions")
}

// askSeal returns a function that ends a generation on a node and returns the node's WAL positions. call is "seal" or
// "sealall"; a replica that is still new accepts only the latter.
func (c *client) askSeal(call string, generation uint64) func(context.Context, Node) ([]series.Position, error) {
	return func(ctx context.Context, to Node) ([]series.Position, error) {
		return c.positions(ctx, http.MethodPost, to, call+"?"+url.Values{"generation": {strconv.FormatUint(generation, 10)}}.Encode())
	}
}

// askFrames calls fn with the frames that a node has of a generation, behind positions. fn may keep them.
func (c *client) askFrames(ctx context.Context, to Node, generation uint64, behind []series.Position, fn func([]byte) error) error {
	question, err := json.Marshal(behind)
	if err != nil {
		return fmt.Errorf("encode WAL positions: %w", err)
	}
	body, err := c.call(ctx, http.MethodPost, to, "frames?"+url.Values{"generation": {strconv.FormatUint(generation, 10)}}.Encode(), bytes.NewReader(question))
	if err != nil {
		return err
	}
	defer body.Close()
	broken := func(err error) error { return fmt.Errorf("read WAL records from replica %s: %w", to.Name, err) }
	return eachFrame(body, broken, func(data []byte) error { return fn(bytes.Clone(data)) })
}

// The stream of a link has messages of frames in one direction: the length of a frame, its
// generation and the frame. A length of 0 asks for a sign of life. In the other direction
// come answers of a fixed length.

// mostFrame bounds the length of a frame: what a log takes.
const mostFrame = 65 << 20

const frameHeaderBytes = 12

func writeFrame(w *bufio.Writer, generation uint64, data []byte) error {
	var head [frameHeaderBytes]byte
	binary.BigEndian.PutUint32(head[:], uint32(len(data)))
	binary.BigEndian.PutUint64(head[4:], generation)
	if _, err := w.Write(head[:]); err != nil {
		return err
	}
	_, err := w.Write(data)
	return err
}

// readFrame reads a frame into free if it fits, and into a newly allocated buffer otherwise.
func readFrame(r *bufio.Reader, free []byte) (generation uint64, data []byte, err error) {
	var head [frameHeaderBytes]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > mostFrame {
		return 0, nil, series.Errorf(series.ErrInvalid, "WAL record is too large: %d bytes", n)
	}
	if data = free; int(n) > len(free) {
		data = make([]byte, n)
	}
	data = data[:n:n]
	_, err = io.ReadFull(r, data)
	return binary.BigEndian.Uint64(head[4:]), data, err
}

// answerBuffer is that of an answer's frames, on both sides. Most answers are small, and what is
// larger than the buffer passes it by.
const answerBuffer = 16 << 10

// frameReader is the memory of eachFrame. A query makes a request for each selector, so it is reused.
type frameReader struct {
	in    *bufio.Reader
	frame [128 << 10]byte // Larger frames are allocated.
}

var (
	frameReaders = sync.Pool{New: func() any { return &frameReader{in: bufio.NewReaderSize(nil, answerBuffer)} }}
	frameWriters = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, answerBuffer) }}
)

// eachFrame calls fn with each frame of a response. A frame is valid until fn returns. If the response is truncated,
// eachFrame passes the read error to broken and returns the result.
func eachFrame(body io.Reader, broken func(error) error, fn func(data []byte) error) error {
	r := frameReaders.Get().(*frameReader)
	defer frameReaders.Put(r)
	r.in.Reset(body)
	defer r.in.Reset(nil)
	for {
		_, data, err := readFrame(r.in, r.frame[:])
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return broken(err)
		}
		if err := fn(data); err != nil {
			return err
		}
	}
}

// answer is what a node says of frames that it got.
type answer struct {
	kind   answerKind
	place  logPosition // Of the frame that it speaks of.
	detail uint64      // The layer of a rewrite, the length of an error.
}

type answerKind uint8

const (
	answerAlive   answerKind = iota
	answerStored             // The frames up to place are on disk.
	answerRewrite            // A frame must be written again, in the layer detail.
	answerMoved              // Frames of generations before that of place are not taken any more.
	answerError              // A text of the length detail follows, and then the end.
)

const answerSize = 25

func (a answer) write(w *bufio.Writer) error {
	var b [answerSize]byte
	b[0] = byte(a.kind)
	binary.BigEndian.PutUint64(b[1:], a.place.generation)
	binary.BigEndian.PutUint64(b[9:], a.place.number)
	binary.BigEndian.PutUint64(b[17:], a.detail)
	_, err := w.Write(b[:])
	return err
}

// mostError bounds the text of an error.
const mostError = 4 << 10

func readAnswer(r *bufio.Reader) (a answer, text string, err error) {
	var b [answerSize]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return a, "", err
	}
	a = answer{
		kind:   answerKind(b[0]),
		place:  logPosition{binary.BigEndian.Uint64(b[1:]), binary.BigEndian.Uint64(b[9:])},
		detail: binary.BigEndian.Uint64(b[17:]),
	}
	if a.kind != answerError {
		return a, "", nil
	}
	said := make([]byte, min(a.detail, mostError))
	_, err = io.ReadFull(r, said)
	return a, string(said), err
}
