package ring

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// ringOf returns the ring of the replica self, with an empty catalog and the given other replicas in its shard.
func ringOf(t *testing.T, self Node, others ...Node) *Ring {
	t.Helper()
	dial := func(ctx context.Context, address, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", address)
	}
	c := catalogAt(t, catalogtest.Path(t))
	r := newRing(Options{Catalog: c, Self: self, Dir: t.TempDir(), Dial: dial, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(r.peers.Close)
	r.self.Shard = 0
	r.read = func(context.Context) ([]Node, error) { return append(others, self), nil }
	r.shardMap = manifest.Shards{Count: 1}.Layout
	return r
}

func at(id string, s *httptest.Server) Node {
	return Node{ID: id, Name: id, Address: strings.TrimPrefix(s.URL, "http://")}
}

// linked starts the node "a", which streams its frames to the node "b" on the given server.
func linked(t *testing.T, own localStore, b *httptest.Server) *Ring {
	t.Helper()
	r := ringOf(t, Node{ID: "a", Name: "a", Size: 2}, at("b", b))
	r.open(own)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := r.keepLinks(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { cancel(); running.Wait() })
	return r
}

// choosy is a store that rejects some frames as unreadable, and sends the others to its placed channel.
type choosy struct {
	localStore
	generation atomic.Uint64
	origin     atomic.Uint64 // The origin of the frames that it accepts.
	number     atomic.Uint64
	began      chan uint64
	placed     chan string
}

func newChoosy() *choosy {
	s := &choosy{began: make(chan uint64, 10), placed: make(chan string, 10)}
	s.generation.Store(1)
	return s
}

func (s *choosy) Generation() (uint64, error) { return s.generation.Load(), nil }

func (s *choosy) Follow(generation uint64) error {
	if s.generation.Load() < generation {
		s.generation.Store(generation)
		s.number.Store(0)
		s.began <- generation
	}
	return nil
}

func (s *choosy) Positions() ([]series.Position, error) {
	return []series.Position{{Generation: s.generation.Load(), Origin: s.origin.Load(), Number: s.number.Load()}}, nil
}

func (s *choosy) Place(_ context.Context, generation uint64, frames [][]byte) (series.Placed, error) {
	if err := s.Follow(generation); err != nil {
		return series.Placed{}, err
	}
	for _, f := range frames {
		if strings.HasPrefix(string(f), "unreadable") {
			return series.Placed{}, fmt.Errorf("frame: %w", series.ErrInvalid)
		}
		s.placed <- string(f)
	}
	return series.Placed{Generation: generation, Number: s.number.Add(uint64(len(frames)))}, nil
}

func await[T comparable](t *testing.T, from chan T, want T) {
	t.Helper()
	select {
	case got := <-from:
		if got != want {
			t.Fatalf("%v, not %v", got, want)
		}
	case <-time.After(20 * time.Second):
		t.Fatalf("no %v", want)
	}
}

// A node that cannot read a frame accepts those of the next generation.
func TestFrameThatCannotBeRead(t *testing.T) {
	here, there := newChoosy(), newChoosy()
	var handler http.Handler
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handler.ServeHTTP(w, r) }))
	t.Cleanup(s.Close)
	b := ringOf(t, Node{ID: "b", Name: "b", Size: 2}, Node{ID: "a", Name: "a"})
	b.open(there)
	handler = b.handler()
	a := linked(t, here, s)
	there.origin.Store(a.Origin())
	a.Send(1, 1, []byte("first"))
	await(t, there.placed, "first")
	a.Send(1, 2, []byte("unreadable"))
	await(t, here.began, 2)
	a.Send(2, 1, []byte("next"))
	await(t, there.placed, "next")
}

// If a connection breaks before a replica has acknowledged a frame that it stored, the frame may not be visible there.
// The next connection therefore makes the write request a rewrite, whether or not another frame follows.
func TestAnswerLostWithItsConnection(t *testing.T) {
	var connections atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		again := connections.Add(1) > 1
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		has := 0
		if again {
			has = 1
		}
		fmt.Fprintf(buffered, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n%s: 1\r\n%s: %d\r\n\r\n", protocol, headerGeneration, headerNumber, has)
		for buffered.Flush() == nil {
			if _, data, err := readFrame(buffered.Reader, nil); err != nil || len(data) > 0 {
				return
			}
			_ = answer{kind: answerAlive}.write(buffered.Writer)
		}
	}))
	t.Cleanup(s.Close)
	a := linked(t, newChoosy(), s)
	a.Send(1, 1, []byte("a value that replaces another"))
	placed, err := a.Wait(t.Context(), 1, 1)
	if err != nil || placed.Generation != 1 || len(placed.Rewrites) != 1 {
		t.Errorf("%+v, %v", placed, err)
	}
}

// held is a store whose Place blocks until the test releases it.
type held struct {
	*choosy
	takes, goOn chan struct{}
}

func (s *held) Place(ctx context.Context, generation uint64, frames [][]byte) (series.Placed, error) {
	s.takes <- struct{}{}
	<-s.goOn
	return s.choosy.Place(ctx, generation, frames)
}

// The position reported to a reconnecting node includes every frame that it sent before. A frame applied after that
// report would be sent a second time, and nothing would report that it needs a rewrite.
func TestConnectionCountsWhatCameBefore(t *testing.T) {
	there := &held{newChoosy(), make(chan struct{}), make(chan struct{})}
	there.origin.Store(7)
	b := ringOf(t, Node{ID: "b", Name: "b", Size: 2}, Node{ID: "a", Name: "a"})
	b.open(there)
	s := httptest.NewServer(b.handler())
	t.Cleanup(s.Close)
	connect := func() (net.Conn, string, error) {
		conn, err := net.Dial("tcp", s.Listener.Addr().String())
		if err != nil {
			return nil, "", err
		}
		t.Cleanup(func() { conn.Close() })
		_, err = fmt.Fprintf(conn, "POST %sstream HTTP/1.1\r\nHost: b\r\nConnection: Upgrade\r\nUpgrade: %s\r\n%s: b\r\n%s: a\r\n%s: 7\r\n%s: 1\r\n%s: 0\r\n\r\n",
			pathPrefix, protocol, headerTo, headerFrom, headerOrigin, headerGeneration, headerEpoch)
		if err != nil {
			return nil, "", err
		}
		answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			return nil, "", err
		}
		return conn, answer.Header.Get(headerNumber), nil
	}
	first, number, err := connect()
	if err != nil || number != "0" {
		t.Fatalf("frame %q, %v", number, err)
	}
	w := bufio.NewWriter(first)
	if err := errors.Join(writeFrame(w, 1, []byte("a value that replaces another")), w.Flush()); err != nil {
		t.Fatal(err)
	}
	<-there.takes
	numbers, broken := make(chan string, 1), make(chan struct{})
	go func() {
		_, number, err := connect()
		if err != nil {
			t.Error(err)
		}
		numbers <- number
	}()
	go func() {
		_, _ = io.Copy(io.Discard, first) // Until it ends.
		close(broken)
	}()
	select {
	case <-broken:
	case number := <-numbers:
		t.Errorf("frame %q is told before the last one is taken", number)
		numbers <- number
	}
	there.goOn <- struct{}{}
	await(t, numbers, "1")
}

// A connection goes on behind what the other node has, unless something between is not kept
// any more; a generation can always begin.
func TestOutbox(t *testing.T) {
	o := newOutbox()
	for _, p := range []logPosition{{1, 1}, {1, 2}, {1, 3}, {4, 1}, {4, 2}} {
		o.add(p.generation, p.number, []byte{byte(p.generation), byte(p.number)})
	}
	o.release(logPosition{1, 1})
	tests := []struct {
		after logPosition
		next  logPosition // The zero value: none yet.
		ok    bool
	}{
		{logPosition{1, 1}, logPosition{1, 2}, true},
		{logPosition{1, 2}, logPosition{1, 3}, true},
		{logPosition{1, 3}, logPosition{4, 1}, true},
		{logPosition{4, 0}, logPosition{4, 1}, true},
		{logPosition{4, 1}, logPosition{4, 2}, true},
		{logPosition{4, 2}, logPosition{}, true},
		{logPosition{5, 0}, logPosition{}, true},
		{logPosition{1, 0}, logPosition{1, 2}, false}, // The first frame is not there any more.
		{logPosition{0, 0}, logPosition{1, 2}, false},
	}
	for _, test := range tests {
		at, ok := o.after(test.after)
		if ok != test.ok {
			t.Errorf("after %v: %v", test.after, ok)
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		list, _, ok := o.next(ended, at, 1)
		switch {
		case !ok:
			t.Errorf("after %v: dropped", test.after)
		case len(list) == 0:
			if test.next != (logPosition{}) {
				t.Errorf("after %v comes nothing", test.after)
			}
		case list[0].logPosition != test.next:
			t.Errorf("after %v comes %v", test.after, list[0].logPosition)
		}
	}
}

// Frames that a slow writer adds to an ended generation do not hide those of the next one.
func TestOutboxWithSlowWriter(t *testing.T) {
	o := newOutbox()
	for _, p := range []logPosition{{1, 1}, {2, 1}, {1, 2}, {1, 3}, {2, 2}} {
		o.add(p.generation, p.number, nil)
	}
	if at, ok := o.after(logPosition{2, 0}); !ok || at != 1 {
		t.Errorf("a replica that starts generation 2 continues at frame %d, %v; want 1, true", at, ok)
	}
}

// What nobody takes is kept up to a bound, and whoever comes later than that is told so.
func TestOutboxIsBounded(t *testing.T) {
	o := newOutbox()
	piece := make([]byte, outboxBytes/4)
	for n := range uint64(10) {
		o.add(1, n+1, piece)
	}
	if o.bytes > outboxBytes {
		t.Errorf("%d bytes are kept", o.bytes)
	}
	if _, ok := o.after(logPosition{1, 2}); ok {
		t.Error("frames that are not kept would be left out")
	}
	if _, _, ok := o.next(t.Context(), 0, 1); ok {
		t.Error("a slow connection is not told that it lost frames")
	}
}
