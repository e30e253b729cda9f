package member

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/internal/work"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// A separate compactor needs the serving node to flush, for example before it drops raw samples (J2 in compactor/droporder.go).
// Outside a cluster it has no connection to that node, so the request (type question) is stored as the description of a lease
// that the compactor holds. A node that has completed the request acknowledges it by adding the request's ID to About.Answered.

const (
	questionPrefix = catalog.QuestionLeasePrefix
	// answeredWithin bounds how long Ask waits for acknowledgements.
	answeredWithin = 20 * time.Second
	// askAgain is how often Ask polls the catalog, in case a change comes without a notification.
	askAgain = time.Second
)

type question struct {
	ID   string `json:"id"`
	Text []byte `json:"text"`
}

// Ask implements storage.Neighbours. It returns once every neighbour has either completed the request in text, or
// stopped with all of its samples flushed.
//
// Errors: series.ErrNotReady if a neighbour is not running or does not respond in time; series.ErrInvalid if a
// neighbour belongs to a cluster, in which case the request must be sent to that cluster.
func (m *Member) Ask(ctx context.Context, text []byte, _ func(part []byte) error) error {
	m.asking.Lock()
	defer m.asking.Unlock()
	bounded, cancel := context.WithTimeout(ctx, answeredWithin)
	defer cancel()
	id := ""
	for {
		changed := m.catalog.Changed()
		if err := m.catalog.Current(ctx); err != nil {
			return err
		}
		waiting, err := m.unanswered(id)
		if err != nil || len(waiting) == 0 {
			return err
		}
		if id == "" {
			id = ulid.Make().String()
			lease, err := m.put(ctx, question{id, text})
			if err != nil {
				return err
			}
			defer m.end(context.WithoutCancel(ctx), lease)
			continue
		}
		select {
		case <-bounded.Done():
			return errors.Join(ctx.Err(), series.Errorf(series.ErrNotReady, "node %s may have unflushed samples and did not flush them within %s", strings.Join(waiting, ", "), answeredWithin))
		case <-changed:
		case <-time.After(askAgain):
		}
	}
}

// Turns implements storage.Neighbours. It is constant, because the result of Ask does not depend on which node responds.
func (m *Member) Turns() uint64 { return 0 }

// unanswered returns the names of the nodes that may have unflushed samples and have not acknowledged the request with
// the given ID.
func (m *Member) unanswered(id string) (waiting []string, err error) {
	for _, h := range m.unflushed() {
		switch {
		case h.place:
			return nil, series.Errorf(series.ErrInvalid, "node %s belongs to a cluster that shares this node's catalog: send the request to a node of that cluster", h.name)
		case slices.Contains(h.told.Answered, id):
		case !h.Up:
			return nil, series.Errorf(series.ErrNotReady, "node %s may have unflushed samples and is not running: start it or, if it is permanently lost, forget it (POST /-/replicas/forget?node=%s)", h.name, h.name)
		default:
			waiting = append(waiting, h.name)
		}
	}
	return waiting, nil
}

func (m *Member) put(ctx context.Context, q question) (catalog.Lease, error) {
	text, err := json.Marshal(q)
	if err != nil {
		return catalog.Lease{}, fmt.Errorf("encode the request to other nodes: %w", err)
	}
	l, err := m.catalog.Acquire(ctx, questionPrefix+m.id, m.id, answeredWithin)
	if err != nil {
		return l, err
	}
	return l, m.catalog.Describe(ctx, l, string(text))
}

// end withdraws a request by releasing its lease. If the database is unavailable, the lease expires instead.
func (m *Member) end(ctx context.Context, l catalog.Lease) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = m.catalog.Release(ctx, l)
}

// answerer responds to the request of another node. It is storage.Store.ServeShardRequest.
type answerer = func(ctx context.Context, question []byte, emit func(part []byte) error) error

// AnswerNeighbours serves the requests of other nodes by calling do, until ctx ends. A failed request is retried for as
// long as it is pending.
func (m *Member) AnswerNeighbours(ctx context.Context, log *slog.Logger, do answerer) error {
	tries := work.Retry{What: "flush requested by another node", First: 100 * time.Millisecond, Most: 2 * time.Second, Log: log}
	for {
		changed := m.catalog.Changed()
		var again <-chan time.Time
		if err := m.answer(ctx, do); err != nil && ctx.Err() == nil {
			again = time.After(tries.Failed(err))
		} else if err == nil {
			tries.Succeeded()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}

func (m *Member) answer(ctx context.Context, do answerer) error {
	m.telling.Lock()
	before := m.about.Answered
	m.telling.Unlock()
	var answered []string // The IDs of the completed requests that have not been withdrawn yet.
	var errs []error
	for _, h := range m.catalog.Holders() {
		if h.ID == m.id || !strings.HasPrefix(h.Lease, questionPrefix) {
			continue
		}
		var q question
		err := json.Unmarshal([]byte(h.About), &q)
		if err == nil && !slices.Contains(before, q.ID) {
			err = do(ctx, q.Text, func([]byte) error { return nil })
		}
		if err == nil {
			answered = append(answered, q.ID)
		}
		errs = append(errs, err)
	}
	if len(answered) > 0 && !slices.Equal(answered, before) {
		m.telling.Lock()
		defer m.telling.Unlock()
		m.about.Answered = answered
		errs = append(errs, m.tellLocked(ctx))
	}
	return errors.Join(errs...)
}
