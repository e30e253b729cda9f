package ring

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sort"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/series"
)

const (
	// pingEvery is how often a node is asked for a sign of life, silence how long it may give
	// none.
	pingEvery = time.Second
	silence   = 4 * time.Second
	// firstPause and mostPause are between two connections that failed.
	firstPause = 50 * time.Millisecond
	mostPause  = time.Second
	// endEvery is how often a generation may be ended because one node lacks frames of it.
	endEvery = time.Minute
	// sendBytes is how much is written at once.
	sendBytes = 1 << 20
)

// Origin implements storage.Peers.
func (r *Ring) Origin() uint64 { return r.origin }

// Send implements storage.Peers.
func (r *Ring) Send(generation, number uint64, frame []byte) {
	if r.self.Size > 1 {
		r.outbox.add(generation, number, frame)
	}
}

// keepLinks keeps connections to the other nodes of the shard until ctx ends.
func (r *Ring) keepLinks(ctx context.Context) error {
	links := map[Node]func(){}
	ctx, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { r.endLost(ctx) })
	for {
		if err := r.look(ctx); errors.Is(err, ErrMoved) {
			return err
		}
		others := slices.Clone(r.members.Load().others) // After another error those that were there are good enough.
		for i := range others {
			others[i].New, others[i].CatalogEpoch, others[i].Tenure = false, 0, 0 // It is the same link.
		}
		for n, stop := range links {
			if !slices.Contains(others, n) {
				stop()
				delete(links, n)
			}
		}
		for _, n := range others {
			if links[n] != nil {
				continue
			}
			linked, stop := context.WithCancel(ctx)
			ended := make(chan struct{})
			links[n] = func() {
				stop()
				<-ended // Else it would forget what the next one notes of a node with a new address.
			}
			running.Go(func() {
				defer close(ended)
				(&link{Ring: r, to: n}).run(linked)
			})
		}
		pause := lookEvery
		if r.fresh.Load() && !r.idle() {
			pause = settleEvery
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		case <-r.changed:
		}
	}
}

// link gives this node's frames to another node, in their order.
type link struct {
	*Ring
	to    Node
	ended time.Time // When a generation was last ended for it.
	skip  uint64    // Frames of generations up to this one are not sent: some were missing.

	refused atomic.Uint64 // The last generation with a frame that the node can never take.
}

// run connects again and again until ctx ends.
func (l *link) run(ctx context.Context) {
	defer l.quorum.forget(l.to.ID)
	tries := newReconnects(l.to.Name, l.log)
	for ctx.Err() == nil {
		err := l.connect(ctx, tries.succeeded)
		l.quorum.update(l.to.ID, func(n *progress) {
			n.connected = false
			n.tlsMismatch = errors.Is(err, errTLSMismatch)
		})
		if ctx.Err() != nil {
			return
		}
		l.logTLSMismatch(err)
		if errors.Is(err, errNewEpoch) {
			continue
		}
		if statusOf(err) == http.StatusForbidden {
			l.lookSoon()
		}
		_ = work.Sleep(ctx, tries.failed(err, l.shardMap().Epoch)) // The loop checks the context.
	}
}

// errNewEpoch ends connections when series change their shards.
var errNewEpoch = errors.New("the shard layout has changed")

// protocol is what a connection changes to.
const protocol = "herringbone-frames/1"

// connect sends frames until the connection breaks.
func (l *link) connect(ctx context.Context, connected func()) error {
	own, err := l.localStore()
	if err != nil {
		return err
	}
	generation, err := own.Generation()
	if err != nil {
		return err
	}
	epoch, changed := l.streams.current()
	stream, at, err := l.open(ctx, epoch, generation)
	if err != nil {
		return err
	}
	defer stream.Close()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	defer context.AfterFunc(ctx, func() { stream.Close() })()
	go func() {
		select {
		case <-changed:
			stop(errNewEpoch)
		case <-ctx.Done():
		}
	}()
	if err := own.Follow(at.generation); err != nil {
		return err
	}
	l.quorum.meet(l.to.ID, at)
	connected()
	go func() { stop(l.listen(stream)) }()
	if err := l.send(ctx, own, stream, at); ctx.Err() == nil {
		return err
	}
	return context.Cause(ctx)
}

// open returns a stream, and how far the other node has this one's frames.
func (l *link) open(ctx context.Context, epoch, generation uint64) (io.ReadWriteCloser, logPosition, error) {
	req, err := l.request(ctx, http.MethodPost, l.to, "stream", nil)
	if err != nil {
		return nil, logPosition{}, err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", protocol)
	req.Header.Set(headerOrigin, strconv.FormatUint(l.origin, 10))
	req.Header.Set(headerGeneration, strconv.FormatUint(generation, 10))
	req.Header.Set(headerEpoch, strconv.FormatUint(epoch, 10))
	resp, err := l.direct.do(req)
	if err != nil {
		return nil, logPosition{}, err
	}
	stream, ok := resp.Body.(io.ReadWriteCloser)
	if resp.StatusCode != http.StatusSwitchingProtocols || !ok {
		return nil, logPosition{}, refusal(resp)
	}
	at := logPosition{}
	at.generation, err = strconv.ParseUint(resp.Header.Get(headerGeneration), 10, 64)
	if err == nil {
		at.number, err = strconv.ParseUint(resp.Header.Get(headerNumber), 10, 64)
	}
	if err != nil {
		return nil, logPosition{}, errors.Join(fmt.Errorf("invalid response from replica %s: %w", l.to.Name, err), stream.Close())
	}
	return stream, at, nil
}

// send writes frames to the stream, from those after a place on.
func (l *link) send(ctx context.Context, own localStore, stream io.Writer, after logPosition) error {
	at, ok := l.outbox.after(after)
	if !ok || l.refused.Load() >= after.generation {
		if err := l.begin(own); err != nil {
			return err
		}
	}
	w := bufio.NewWriterSize(stream, 256<<10)
	for {
		waiting, cancel := context.WithTimeout(ctx, pingEvery)
		frames, next, ok := l.outbox.next(waiting, at, sendBytes)
		cancel()
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case !ok:
			return fmt.Errorf("replica %s is too slow: it is more than %d MiB behind", l.to.Name, outboxBytes>>20)
		}
		at = next
		if err := l.write(w, frames); err != nil {
			return err
		}
	}
}

func (l *link) write(w *bufio.Writer, frames []frame) error {
	if len(frames) == 0 {
		if err := writeFrame(w, 0, nil); err != nil {
			return err
		}
	}
	for _, f := range frames {
		if f.generation <= l.skip {
			continue
		}
		if err := writeFrame(w, f.generation, f.data); err != nil {
			return err
		}
		l.metrics.sent.Add(float64(len(f.data)))
	}
	return w.Flush()
}

// begin lets a new generation begin, from which on the node can take part again.
func (l *link) begin(own localStore) error {
	now, err := own.Generation()
	if err != nil {
		return err
	}
	if now <= l.skip { // It has begun.
		return nil
	}
	if time.Since(l.ended) < endEvery {
		return fmt.Errorf("replica %s fell too far behind and will rejoin at the next WAL segment", l.to.Name)
	}
	l.log.Warn("replica fell too far behind; starting a new WAL segment", "node", l.to.Name)
	l.ended, l.skip = time.Now(), now
	return own.Follow(now + 1)
}

// listen reads the answers of the node until the stream ends.
func (l *link) listen(stream io.ReadCloser) error {
	quiet := time.AfterFunc(silence, func() { stream.Close() })
	defer quiet.Stop()
	r := bufio.NewReader(stream)
	for {
		a, text, err := readAnswer(r)
		if err != nil {
			return fmt.Errorf("connection broke: %w", err)
		}
		quiet.Reset(silence)
		switch a.kind {
		case answerStored:
			l.quorum.store(l.to.ID, a.place)
			if everywhere, ok := l.quorum.everywhere(l.self.Size - 1); ok {
				l.outbox.release(everywhere)
			}
		case answerRewrite:
			l.quorum.rewrite(a.place, uint16(a.detail))
		case answerMoved:
			l.quorum.update(l.to.ID, func(n *progress) { n.generation = max(n.generation, a.place.generation) })
		case answerError:
			l.refused.Store(max(l.refused.Load(), a.place.generation))
			return series.Errorf(series.ErrOverload, "replica %s rejected WAL records: %s", l.to.Name, text)
		}
	}
}

// outboxBytes bounds the frames that are kept for nodes that do not take them. One that
// lacks more takes part again from the next generation on.
const outboxBytes = 64 << 20

// logPosition is that of a frame in this node's log.
type logPosition struct{ generation, number uint64 }

func (p logPosition) before(o logPosition) bool {
	return p.generation < o.generation || p.generation == o.generation && p.number < o.number
}

type frame struct {
	logPosition
	data []byte
}

// outbox has the newest frames of this node's log, for the links.
type outbox struct {
	mu      sync.Mutex
	frames  []frame // By place.
	first   uint64  // How many frames came before them.
	bytes   int
	last    logPosition   // Of all that ever came.
	arrived chan struct{} // Closed and replaced when one comes.
}

func newOutbox() *outbox { return &outbox{arrived: make(chan struct{})} }

// add appends a copy of a frame. It drops one that a slow writer adds after frames of a later generation:
// no replica would accept it, and the writer repeats it when they report the later generation.
func (o *outbox) add(generation, number uint64, data []byte) {
	f := frame{logPosition{generation, number}, bytes.Clone(data)}
	o.mu.Lock()
	defer o.mu.Unlock()
	if generation < o.last.generation {
		return
	}
	o.frames, o.last = append(o.frames, f), f.logPosition
	o.bytes += len(data)
	for o.bytes > outboxBytes && len(o.frames) > 1 {
		o.dropLocked(1)
	}
	close(o.arrived)
	o.arrived = make(chan struct{})
}

func (o *outbox) dropLocked(n int) {
	for i := range o.frames[:n] {
		o.bytes -= len(o.frames[i].data)
		o.frames[i] = frame{}
	}
	o.frames = o.frames[n:]
	o.first += uint64(n)
}

// release drops what comes up to a place: all nodes have it.
func (o *outbox) release(upTo logPosition) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.dropLocked(sort.Search(len(o.frames), func(i int) bool { return upTo.before(o.frames[i].logPosition) }))
}

// after returns where the frames begin that come after a place. ok is false if some of them
// are not kept any more.
func (o *outbox) after(p logPosition) (at uint64, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := sort.Search(len(o.frames), func(i int) bool { return p.before(o.frames[i].logPosition) })
	if i == len(o.frames) {
		return o.first + uint64(i), !p.before(o.last)
	}
	next := o.frames[i].logPosition
	return o.first + uint64(i), next.number == 1 || next == logPosition{p.generation, p.number + 1}
}

// next waits for frames from a position on and returns them, up to some bytes, and where
// those after them begin. ok is false if some are not kept any more.
func (o *outbox) next(ctx context.Context, at uint64, most int) (list []frame, then uint64, ok bool) {
	for {
		o.mu.Lock()
		arrived := o.arrived
		if at < o.first {
			o.mu.Unlock()
			return nil, 0, false
		}
		for _, f := range o.frames[min(at-o.first, uint64(len(o.frames))):] {
			if len(list) > 0 && most < len(f.data) {
				break
			}
			list = append(list, f)
			most -= len(f.data)
		}
		o.mu.Unlock()
		if len(list) > 0 {
			return list, at + uint64(len(list)), true
		}
		select {
		case <-arrived:
		case <-ctx.Done():
			return nil, at, true
		}
	}
}
