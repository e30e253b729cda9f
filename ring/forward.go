package ring

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/series"
)

// A batch that is forwarded to another shard can be delayed for any length of time. If it were written
// after the forwarder has given up, it would undo whatever followed the client's retry. So it is fenced:
//
//  1. Each time the receiver is about to log the batch, it calls the forwarder back to claim it, naming
//     the generation that it will write to.
//  2. A forwarder that has given up, crashed or been cut off grants no claims.
//  3. A forwarder that gives up after granting a claim first ends that generation on a quorum of the
//     shard. Later writes then go to later generations, which take precedence.
//
// Giving up is therefore safe, and a forwarder moves on to the next replica within seconds.

const (
	// claimTimeout is how long a receiver waits for a claim to be granted.
	claimTimeout = 2 * time.Second
	// unclaimedTimeout is how long a live receiver may leave a batch unclaimed before the next one is tried.
	unclaimedTimeout = 4 * time.Second
	// fenceTimeout is how long a forwarder tries to end a claimed generation. It exceeds claimTimeout, so
	// that a granted claim has been used or has expired even if fencing fails.
	fenceTimeout = 3 * time.Second
)

var (
	errUnclaimed = series.Errorf(series.ErrNotReady, "the forwarding node did not confirm the batch")
	errUnfenced  = series.Errorf(series.ErrNotReady, "the outcome of the write is unknown")
)

// forwards tracks this node's attempts to forward a batch. The zero value is ready for use.
type forwards struct {
	mu      sync.Mutex // Guards the fields below.
	count   uint64
	claimed map[string]uint64 // By ID of an open attempt: the last generation claimed, or 0.
}

// open starts an attempt. Origin distinguishes it from those of earlier processes.
func (f *forwards) open(origin uint64) (id string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.claimed == nil {
		f.claimed = map[string]uint64{}
	}
	f.count++
	id = fmt.Sprint(origin, "-", f.count)
	f.claimed[id] = 0
	return id
}

// claim reports whether the attempt is still open, and if so records the generation.
func (f *forwards) claim(id string, generation uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	before, open := f.claimed[id]
	if open {
		f.claimed[id] = max(before, generation)
	}
	return open
}

// closeUnclaimed ends an attempt unless it has been claimed, and reports whether it has ended.
func (f *forwards) closeUnclaimed(id string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.claimed[id] > 0 {
		return false
	}
	delete(f.claimed, id)
	return true
}

// close ends an attempt and returns the last generation claimed, or 0.
func (f *forwards) close(id string) (generation uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	generation = f.claimed[id]
	delete(f.claimed, id)
	return generation
}

// outgoingBatch is an encoded batch, with what its encoding leaves out.
type outgoingBatch struct {
	message       []byte
	compressed    []byte // The same message. If it is nil, the plain one is sent.
	origin        series.Origin
	checkedPoints string // See headerCheckedPoints.
}

// forward sends a batch to one replica of the shard after another until one returns a result. Unless the
// error wraps errUnfenced, no copy of the batch can take precedence over a later write.
func (s *shardNodes) forward(ctx context.Context, batch outgoingBatch) (appended, error) {
	members, err := s.nodes(ctx)
	if err != nil {
		return appended{}, err
	}
	errs := []error{errors.New("no replica accepted the batch")}
	for i, n := range s.order(members, false) {
		id := s.ring.forwards.open(s.ring.origin)
		result, err := s.attempt(ctx, n, id, i == len(members)-1, batch)
		claimed := s.ring.forwards.close(id)
		if err != nil && claimed == 0 && ctx.Err() != nil { // The client gave up; the replica has not failed.
			return appended{}, fmt.Errorf("%s: %w", n.Name, err)
		}
		if err == nil {
			result.firstAttempt = i == 0 && !result.resent
			if result.blamesReplica() { // Otherwise every retry from its zone would meet, say, its full disk.
				s.leaveForWrites(n)
			}
			return result, nil
		}
		s.ring.peerOf(n).Avoid()
		errs = append(errs, fmt.Errorf("%s: %w", n.Name, err))
		if claimed > 0 {
			if fenceErr := s.fence(context.WithoutCancel(ctx), claimed); fenceErr != nil {
				return appended{}, fmt.Errorf("%w: %s: %w; %w", errUnfenced, n.Name, err, fenceErr)
			}
		}
		if ctx.Err() != nil {
			return appended{}, errors.Join(errs...)
		}
	}
	return appended{}, errors.Join(errs...)
}

// attempt sends a batch to one replica and waits for the result for as long as the replica is alive. A
// slow replica is not abandoned: under overload, that would only add work. For the same reason, the
// client cancels only an unclaimed batch: a claimed one would have to be fenced, which flushes the shard.
func (s *shardNodes) attempt(client context.Context, to Node, id string, last bool, batch outgoingBatch) (appended, error) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(client))
	defer cancel(nil)
	defer context.AfterFunc(client, func() {
		if s.ring.forwards.closeUnclaimed(id) {
			cancel(context.Cause(client))
		}
	})()
	watch := time.AfterFunc(unclaimedTimeout, func() {
		if !last && s.ring.forwards.closeUnclaimed(id) {
			cancel(fmt.Errorf("did not start writing within %v", unclaimedTimeout))
		}
	})
	defer watch.Stop()
	isOwn := batch.origin == series.OriginRule || batch.origin == series.OriginSelf // Release 0.11.0 does not know "self".
	call := fmt.Sprintf("forward?attempt=%s&import=%t&rule=%t&self=%t", id,
		batch.origin == series.OriginImport, isOwn, batch.origin == series.OriginSelf)
	result, err := s.send(ctx, to, call, batch)
	if statusOf(err) != http.StatusBadRequest {
		return result, err
	}
	batch.compressed = nil // Release 0.11.0 has read the body, but cannot decode it. See compression.go.
	result, err = s.send(ctx, to, call, batch)
	result.resent = true
	return result, err
}

// forwardedOrigin returns the origin that attempt has put into a query.
func forwardedOrigin(query url.Values) series.Origin {
	switch {
	case query.Get("import") == "true":
		return series.OriginImport
	case query.Get("self") == "true":
		return series.OriginSelf
	case query.Get("rule") == "true":
		return series.OriginRule
	}
	return series.OriginLive
}

func (s *shardNodes) send(ctx context.Context, to Node, call string, batch outgoingBatch) (result appended, err error) {
	body := batch.compressed
	if body == nil {
		body = batch.message
	}
	req, err := s.ring.asker.request(ctx, http.MethodPost, to, call, bytes.NewReader(body))
	if err != nil {
		return result, err
	}
	if batch.compressed != nil {
		req.Header.Set("Content-Encoding", batchEncoding)
	}
	if batch.checkedPoints != "" {
		req.Header.Set(headerCheckedPoints, batch.checkedPoints)
	}
	resp, err := s.ring.asker.do(req)
	if err != nil {
		return result, err
	}
	if resp.StatusCode != http.StatusOK {
		return result, refusal(resp)
	}
	defer resp.Body.Close()
	parts := 0
	err = eachFrame(resp.Body, func(err error) error { return fmt.Errorf("truncated response: %w", err) }, func(part []byte) error {
		parts++
		return json.Unmarshal(part, &result)
	})
	if err == nil && parts == 0 {
		err = errors.New("empty response")
	}
	return result, err
}

// fence ends a generation on a quorum of the shard.
func (s *shardNodes) fence(ctx context.Context, generation uint64) error {
	ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	for {
		err := s.call(ctx, fmt.Sprint("fence?generation=", generation), nil, func([]byte) error { return nil })
		if err == nil {
			return nil
		}
		if work.Sleep(ctx, routePause) != nil {
			return fmt.Errorf("seal WAL segment %d: %w", generation, err)
		}
	}
}

// serveBatch stores a forwarded batch.
func (r *Ring) serveBatch(_ localStore, w http.ResponseWriter, req *http.Request) error {
	calls := r.calls.Load()
	if calls == nil {
		return series.Errorf(series.ErrNotReady, "the node is starting")
	}
	body := bodyPool.Get().(*bytes.Buffer)
	defer releaseBody(body)
	if err := readMessage(body, w, req, mostQuestion); err != nil {
		return err
	}
	return r.answerWith(w, req, body.Bytes(), calls.append)
}

func (r *Ring) serveFence(own localStore, _ http.ResponseWriter, req *http.Request) error {
	generation, err := number(req.URL.Query().Get("generation"))
	if err != nil {
		return err
	}
	if _, err := r.ask(req.Context(), r.direct.askSeal("seal", generation)); err != nil {
		return err
	}
	_, err = own.Seal(generation)
	return err
}

func (r *Ring) serveClaim(_ localStore, _ http.ResponseWriter, req *http.Request) error {
	query := req.URL.Query()
	generation, err := number(query.Get("generation"))
	if err == nil && !r.forwards.claim(query.Get("attempt"), generation) {
		err = errors.New("the forwarding node has given up on the batch")
	}
	return err
}

// forwarded is the context value of a write that has to be claimed from another node.
type forwarded struct {
	from    Node
	attempt string
	origin  series.Origin // Of the batch.

	checkedPoints string // See headerCheckedPoints.
}

type forwardedKey struct{}

// claiming makes the writes of h depend on claims: see Admit.
func (r *Ring) claiming(h call) call {
	return func(own localStore, w http.ResponseWriter, req *http.Request) error {
		isCaller := func(n Node) bool { return n.ID == req.Header.Get(headerFrom) }
		nodes := r.members.Load().all
		if !slices.ContainsFunc(nodes, isCaller) && r.look(req.Context()) == nil { // It may have just joined.
			nodes = r.members.Load().all
		}
		at := slices.IndexFunc(nodes, isCaller)
		if at < 0 {
			return errors.New("the forwarding node is not a member of the cluster")
		}
		query := req.URL.Query()
		ctx := context.WithValue(req.Context(), forwardedKey{}, forwarded{nodes[at], query.Get("attempt"), forwardedOrigin(query), req.Header.Get(headerCheckedPoints)})
		return h(own, w, req.WithContext(ctx))
	}
}

// Admit implements storage.Peers.
func (r *Ring) Admit(ctx context.Context, generation uint64) error {
	f, ok := ctx.Value(forwardedKey{}).(forwarded)
	if !ok {
		return ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	claim := url.Values{"attempt": {f.attempt}, "generation": {strconv.FormatUint(generation, 10)}}
	if err := r.direct.notify(ctx, http.MethodPost, f.from, "claim?"+claim.Encode()); err != nil {
		r.lookSoon() // Its address or shard may have changed.
		return fmt.Errorf("%w: %w", errUnclaimed, err)
	}
	return nil
}
