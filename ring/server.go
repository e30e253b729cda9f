package ring

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/storage/series"
)

// handler serves requests from other nodes. The listener is responsible for authenticating them.
func (r *Ring) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+pathPrefix+"stream", r.serveReplica(r.serveStream))
	mux.HandleFunc("GET "+pathPrefix+"positions", r.serveReplica(r.settled(r.servePositions)))
	mux.HandleFunc("POST "+pathPrefix+"seal", r.serveReplica(r.settled(r.serveSeal)))
	mux.HandleFunc("POST "+pathPrefix+"sealall", r.serveReplica(r.serveSeal))
	mux.HandleFunc("POST "+pathPrefix+"look", r.serveAnyone(r.serveLook))
	mux.HandleFunc("POST "+pathPrefix+"frames", r.serveReplica(r.serveFrames))
	mux.HandleFunc("POST "+pathPrefix+"ask", r.serveAnyone(r.settled(r.agreesWithCatalog(r.serveAsk))))
	mux.HandleFunc("POST "+pathPrefix+"forward", r.serveAnyone(r.able(r.claiming(r.serveBatch))))
	mux.HandleFunc("POST "+pathPrefix+"claim", r.serveAnyone(r.serveClaim))
	mux.HandleFunc("POST "+pathPrefix+"fence", r.serveAnyone(r.serveFence))
	mux.HandleFunc("GET "+pathPrefix+"epoch", r.serveAnyone(r.serveEpoch))
	mux.HandleFunc("GET "+pathPrefix+"deletions", r.serveAnyone(r.serveDeletions))
	mux.HandleFunc("POST "+pathPrefix+"leave", r.serveAnyone(r.serveLeave))
	mux.Handle("/gossip/", r.gossip.handler())
	if r.opts.Handler != nil {
		mux.Handle("/", r.opts.Handler)
	}
	return mux
}

// call answers another node.
type call func(localStore, http.ResponseWriter, *http.Request) error

// settled refuses a call while this node does not count: see Node.New.
func (r *Ring) settled(h call) call {
	return func(own localStore, w http.ResponseWriter, req *http.Request) error {
		if r.fresh.Load() || r.joining.Load() {
			return errNew
		}
		return h(own, w, req)
	}
}

// able rejects a call while this node cannot accept writes, so that the caller can try another replica.
func (r *Ring) able(h call) call {
	return func(own localStore, w http.ResponseWriter, req *http.Request) error {
		if err := r.Ready(); err != nil && !r.reconnecting() { // The router then tells the caller to retry.
			return err
		}
		return h(own, w, req)
	}
}

// serveReplica is like serveAnyone, but accepts calls only from replicas of this node's shard.
func (r *Ring) serveReplica(h call) http.HandlerFunc {
	next := r.serveAnyone(h)
	return func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get(headerTo) == r.self.ID && !r.knows(req.Context(), req.Header.Get(headerFrom)) {
			http.Error(w, "unknown replica", http.StatusForbidden)
			return
		}
		next(w, req)
	}
}

// serveAnyone serves a call from any node, provided that it is addressed to this node and its current shard.
func (r *Ring) serveAnyone(h call) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get(headerTo) != r.self.ID {
			http.Error(w, "this address now belongs to a different node", http.StatusMisdirectedRequest)
			return
		}
		if shard := req.Header.Get(headerShard); shard != "" && shard != strconv.Itoa(r.self.Shard) {
			http.Error(w, "this node now belongs to a different shard", http.StatusMisdirectedRequest)
			return
		}
		own, err := r.localStore()
		if err == nil {
			r.learnEpoch(own, req)
			err = h(own, w, req)
		}
		if err != nil {
			http.Error(w, err.Error(), refusalStatus(err))
		}
	}
}

// learnEpoch refreshes the layout if the caller has a later one. It only saves time: streams and forwarded
// batches are rejected unless the epochs are equal, and reads refresh the layout anyway.
func (r *Ring) learnEpoch(own localStore, req *http.Request) {
	if epoch, err := strconv.ParseUint(req.Header.Get(headerEpoch), 10, 64); err == nil && epoch > r.shardMap().Epoch {
		ctx, cancel := context.WithTimeout(req.Context(), hedge/2)
		defer cancel()
		_ = own.Refresh(ctx)
	}
}

// serveLeave is called when this node's shard has been drained for removal.
func (r *Ring) serveLeave(_ localStore, _ http.ResponseWriter, req *http.Request) error {
	return r.Leave(req.Context())
}

// knows reports whether the node with the given ID is another replica of this node's shard. It refreshes the membership
// if the ID is unknown, because the node may have just joined.
func (r *Ring) knows(ctx context.Context, id string) bool {
	is := func(m Node) bool { return m.ID == id }
	if slices.ContainsFunc(r.members.Load().others, is) {
		return true
	}
	if r.look(ctx) != nil || !slices.ContainsFunc(r.members.Load().others, is) {
		return false
	}
	r.lookSoon() // The new replica also needs a link from this node.
	return true
}

// serveLook refreshes the membership. It is called when a node has acquired or lost its slot.
func (r *Ring) serveLook(_ localStore, _ http.ResponseWriter, req *http.Request) error {
	defer r.lookSoon()
	return r.look(req.Context())
}

func (r *Ring) servePositions(own localStore, w http.ResponseWriter, _ *http.Request) error {
	list, err := own.Positions()
	if err != nil {
		return err
	}
	return json.NewEncoder(w).Encode(list)
}

func number(text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, series.Errorf(series.ErrInvalid, "invalid number %.30q", text)
	}
	return n, nil
}

func (r *Ring) serveSeal(own localStore, w http.ResponseWriter, req *http.Request) error {
	generation, err := number(req.FormValue("generation"))
	if err != nil {
		return err
	}
	list, err := own.Seal(generation)
	if err != nil {
		return err
	}
	return json.NewEncoder(w).Encode(list)
}

func (r *Ring) serveFrames(own localStore, w http.ResponseWriter, req *http.Request) error {
	generation, err := number(req.URL.Query().Get("generation"))
	if err != nil {
		return err
	}
	var behind []series.Position
	if err := json.NewDecoder(req.Body).Decode(&behind); err != nil {
		return series.Errorf(series.ErrInvalid, "decode WAL positions: %w", err)
	}
	out := bufio.NewWriterSize(w, 256<<10)
	err = own.Frames(generation, behind, func(data []byte) error { return writeFrame(out, generation, data) })
	if err != nil {
		r.log.Warn("failed to read WAL records for another replica", "segment", generation, "err", err)
		panic(http.ErrAbortHandler) // Else what was written would pass for all.
	}
	return out.Flush()
}

// serveStream takes the frames of another node.
func (r *Ring) serveStream(own localStore, w http.ResponseWriter, req *http.Request) error {
	origin, err := number(req.Header.Get(headerOrigin))
	if err != nil {
		return err
	}
	generation, err := number(req.Header.Get(headerGeneration))
	if err != nil {
		return err
	}
	epoch, err := number(req.Header.Get(headerEpoch))
	if err == nil {
		err = r.streams.check(epoch)
	}
	if err != nil {
		return err
	}
	// End the caller's earlier connections first, so that the position reported below includes every frame received
	// over them. Such a frame may need a rewrite, and the response that said so was lost with its connection (see
	// quorum.meet).
	r.streams.end(0, func(one stream) bool { return one.from == req.Header.Get(headerFrom) })
	at, err := meet(own, origin, generation)
	if err != nil {
		return err
	}
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return fmt.Errorf("upgrade the connection: %w", err)
	}
	defer conn.Close()
	end, ok := r.streams.begin(epoch, req.Header.Get(headerFrom), conn)
	if !ok {
		return nil // The other node connects again.
	}
	defer end()
	fmt.Fprintf(buffered, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n%s: %d\r\n%s: %d\r\n\r\n",
		protocol, headerGeneration, at.generation, headerNumber, at.number)
	if err := buffered.Flush(); err != nil {
		return nil // The other node has left.
	}
	if lost := r.take(req.Context(), own, conn, bufio.NewReaderSize(buffered.Reader, sendBytes), buffered.Writer); lost && !r.streams.draining.Load() {
		// Use the current generation, not the one in which the other node was last heard from: it may have learned of
		// the current one over another connection.
		if now, err := own.Generation(); err == nil {
			r.lost.add(now + begunAlone)
		}
	}
	return nil
}

// meet lets this node follow one that is in a later generation, and returns how far it has
// the frames of that.
func meet(own localStore, origin, generation uint64) (logPosition, error) {
	if err := own.Follow(generation); err != nil {
		return logPosition{}, err
	}
	now, err := own.Generation()
	if err != nil {
		return logPosition{}, err
	}
	list, err := own.Positions()
	if err != nil {
		return logPosition{}, err
	}
	at := logPosition{generation: now}
	for _, p := range list {
		if p.Generation == now && p.Origin == origin {
			at.number = p.Number
		}
	}
	return at, nil
}

// take applies frames from the stream to this node's store until the stream ends. It reports whether the other node was lost.
func (r *Ring) take(ctx context.Context, own localStore, conn net.Conn, in *bufio.Reader, w *bufio.Writer) (lost bool) {
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx)) // The request has ended with the hijack.
	defer stop()
	memory := make([]byte, sendBytes)
	for {
		if err := conn.SetReadDeadline(time.Now().Add(silence)); err != nil {
			return true
		}
		batches, err := readBatches(in, memory)
		if err != nil {
			return true // The other node says why.
		}
		began := time.Now()
		for _, b := range batches {
			if err := placeBatch(ctx, own, b, w); err != nil {
				text := err.Error()
				text = text[:min(len(text), mostError)]
				refused := answer{kind: answerError, detail: uint64(len(text))}
				if errors.Is(err, series.ErrInvalid) {
					refused.place.generation = b.generation
				}
				_ = refused.write(w)
				_, _ = w.WriteString(text)
				_ = w.Flush()
				r.log.Debug("rejected WAL records from another replica", "err", err)
				return false
			}
		}
		if time.Since(began) >= silence {
			return false // This node was so slow that the other one considers it lost, and will reconnect.
		}
		if err := (answer{kind: answerAlive}).write(w); err != nil {
			return true
		}
		if err := w.Flush(); err != nil {
			return true
		}
	}
}

// batch is frames that stand behind each other in one generation.
type batch struct {
	generation uint64
	frames     [][]byte
}

// readBatches waits for a frame and returns it together with any others that have already arrived, so that they share
// one fsync. The frames are stored in the memory buffer as long as they fit.
func readBatches(r *bufio.Reader, memory []byte) (list []batch, err error) {
	for n := 0; n == 0 || n < sendBytes && r.Buffered() > 0; {
		generation, data, err := readFrame(r, memory)
		if err != nil {
			return nil, err
		}
		if len(data) == 0 { // A question for a sign of life.
			return list, nil
		}
		if len(list) == 0 || list[len(list)-1].generation != generation {
			list = append(list, batch{generation: generation})
		}
		b := &list[len(list)-1]
		b.frames = append(b.frames, data)
		if n += len(data); len(data) <= len(memory) {
			memory = memory[len(data):]
		}
	}
	return list, nil
}

func placeBatch(ctx context.Context, own localStore, b batch, w *bufio.Writer) error {
	placed, err := own.Place(ctx, b.generation, b.frames)
	if err != nil {
		return err
	}
	if placed.Generation != b.generation {
		return answer{kind: answerMoved, place: logPosition{generation: placed.Generation}}.write(w)
	}
	for _, again := range placed.Rewrites {
		if err := (answer{kind: answerRewrite, place: logPosition{b.generation, again.Number}, detail: uint64(again.Layer)}).write(w); err != nil {
			return err
		}
	}
	return answer{kind: answerStored, place: logPosition{b.generation, placed.Number}}.write(w)
}

// answerer answers nodes, also such that do not belong to the cluster: it calls emit with the
// parts of an answer. Errors that wrap series.ErrInvalid speak of the question.
type answerer func(ctx context.Context, question []byte, emit func(part []byte) error) error

// calls are what a node does for others beside keeping their samples.
type calls struct {
	ask    answerer // What is in memory. It may be put to several nodes at once.
	append answerer // A batch of the shard of this node.
}

// mostQuestion bounds the length of a question.
const mostQuestion = 256 << 20

func (r *Ring) serveAsk(_ localStore, w http.ResponseWriter, req *http.Request) error {
	calls := r.calls.Load()
	if calls == nil {
		return series.Errorf(series.ErrNotReady, "the node is starting")
	}
	question, err := io.ReadAll(http.MaxBytesReader(w, req.Body, mostQuestion))
	if err != nil {
		return series.Errorf(series.ErrInvalid, "read request body: %w", err)
	}
	return r.answerWith(w, req, question, calls.ask)
}

func (r *Ring) answerWith(w http.ResponseWriter, req *http.Request, question []byte, answer answerer) error {
	out, begun := frameWriters.Get().(*bufio.Writer), false
	defer frameWriters.Put(out)
	out.Reset(w)
	defer out.Reset(nil)
	err := answer(req.Context(), question, func(part []byte) error {
		begun = true
		if frameHeaderBytes+len(part) > out.Available() { // A caller that hangs must not keep the memory of its read.
			if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(answerMost)); err != nil {
				return err
			}
		}
		return writeFrame(out, 0, part)
	})
	if err != nil && !begun {
		return err
	}
	if err != nil {
		if req.Context().Err() == nil {
			r.log.Warn("aborted a response to another node", "err", err)
		}
		panic(http.ErrAbortHandler) // Else what was written would pass for all.
	}
	return out.Flush()
}

// serveEpoch says which places of series this node knows of.
func (r *Ring) serveEpoch(_ localStore, w http.ResponseWriter, _ *http.Request) error {
	return json.NewEncoder(w).Encode(r.streams.reached())
}

// streams are the connections over which other nodes give frames to this one. All know of
// the same places of series: a node that was away while these changed could otherwise still
// write to a shard that others do not look for the series in any more.
type streams struct {
	draining atomic.Bool // See drain.

	mu      sync.Mutex // Guards what follows.
	epoch   uint64     // Of new connections, in both directions.
	adopted uint64     // No connection of an earlier one is left.
	changed chan struct{}
	members map[string]bool // The IDs of the nodes that may connect.
	open    map[net.Conn]stream
}

// stream is what is known of a connection.
type stream struct {
	from  string // The ID of the node.
	epoch uint64
	ended chan struct{} // Closed once no more frames from it will be applied.
}

func newStreams() *streams {
	return &streams{open: map[net.Conn]stream{}, members: map[string]bool{}, changed: make(chan struct{})}
}

// current returns the epoch of new connections, and a channel that is closed when it ends.
func (s *streams) current() (epoch uint64, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.epoch, s.changed
}

// reached is the last epoch that adopt has returned for.
func (s *streams) reached() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.adopted
}

// check is an error for a node that knows of other places.
func (s *streams) check(epoch uint64) error {
	if s.draining.Load() {
		return errStopping
	}
	if now, _ := s.current(); epoch != now {
		return series.Errorf(series.ErrNotReady, "shard layout mismatch: this node has epoch %d, the caller has epoch %d", now, epoch)
	}
	return nil
}

// begin registers a connection until end is called. ok is false if the layout epoch has changed, the caller is no
// longer a member of the shard, or this node is draining.
func (s *streams) begin(epoch uint64, from string, conn net.Conn) (end func(), ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if epoch != s.epoch || !s.members[from] || s.draining.Load() {
		return nil, false
	}
	one := stream{from, epoch, make(chan struct{})}
	s.open[conn] = one
	return func() {
		s.mu.Lock()
		delete(s.open, conn)
		s.mu.Unlock()
		close(one.ended)
	}, true
}

// endMost is how long others have to end their connections of an earlier epoch: first their
// writes end, which may need this node.
const endMost = 2 * time.Second

// adopt ends the connections of earlier epochs, in both directions. When it returns, nothing
// comes from them any more.
func (s *streams) adopt(epoch uint64) {
	s.mu.Lock()
	if epoch <= s.epoch {
		s.mu.Unlock()
		return
	}
	s.epoch = epoch
	close(s.changed) // Those of this node to others end, so that these need not wait.
	s.changed = make(chan struct{})
	s.mu.Unlock()
	s.end(endMost, func(one stream) bool { return one.epoch < epoch })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.adopted = max(s.adopted, epoch)
}

// keep closes the connections of all nodes that are not in others, and rejects new ones from them. When it returns, no
// more frames from those nodes will be applied.
func (s *streams) keep(others []Node) {
	s.mu.Lock()
	s.members = map[string]bool{}
	for _, m := range others {
		s.members[m.ID] = true
	}
	s.mu.Unlock()
	s.end(0, func(one stream) bool {
		return !slices.ContainsFunc(others, func(m Node) bool { return m.ID == one.from })
	})
}

// drain ends all connections and rejects new ones. When it returns, this node acknowledges no more frames.
func (s *streams) drain() {
	s.draining.Store(true)
	s.end(0, func(stream) bool { return true })
}

// end waits for the connections selected by which to finish, and closes any that are still open after the given delay.
// The caller must ensure that no new matching connections can begin.
func (s *streams) end(after time.Duration, which func(stream) bool) {
	s.mu.Lock()
	ending := maps.Clone(s.open)
	s.mu.Unlock()
	maps.DeleteFunc(ending, func(_ net.Conn, one stream) bool { return !which(one) })
	if len(ending) == 0 {
		return
	}
	late := time.AfterFunc(after, func() {
		for conn := range ending {
			_ = conn.Close()
		}
	})
	defer late.Stop()
	for _, one := range ending {
		<-one.ended
	}
}
