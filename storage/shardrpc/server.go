package shardrpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/budget"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// Replica is the store from which requests are served. Its read methods make no check of their own. Tables, Teams and
// Cardinality reserve the memory of their results.
type Replica interface {
	// Check returns when memory and the catalog's snapshot together have all acknowledged writes of the shard.
	// It contacts nobody if previous is still the node's stamp.
	Check(ctx context.Context, previous Stamp) (Stamp, error)
	// View returns the memory that is not in the catalog's snapshot, or an error if needed data is only in the WAL.
	// The caller closes it.
	View(t series.Tenant, need head.Need) (*head.View, error)
	// Tables returns the tables in View, or only the table of a metric that is not "".
	Tables(ctx context.Context, t series.Tenant, metric string) ([]manifest.Table, error)
	Teams(ctx context.Context, t series.Tenant, label string, selectors [][]*labels.Matcher) ([]TeamCount, error)
	// Cardinality returns nil if the replica cannot count its active series now.
	Cardinality(ctx context.Context, t series.Tenant, names []string) (*series.Cardinality, error)
	Written(t series.Tenant) *head.Written

	FlushAll(ctx context.Context) error
	FlushForDelete(ctx context.Context, t series.Tenant, r series.TimeRange, deletes []Delete) error
}

// Serve calls emit with each part of the response to a request. A part is valid until emit returns.
// The error wraps series.ErrInvalid if the request is malformed or of an unknown kind. A read that gets no memory
// fails with the error of budget.Reservation.Grow. A nil budget is unlimited.
func Serve(ctx context.Context, replica Replica, catalog Catalog, memory *budget.Budget, body []byte, emit func(part []byte) error) error {
	req, err := parseRequest(body)
	if err != nil {
		return err
	}
	h := &handler{replica: replica, catalog: catalog, req: &req, emit: emit}
	var serve func(context.Context) error
	switch req.Kind {
	case kindFlush:
		selectors, err := req.compile()
		if err != nil {
			return err
		}
		deletes, err := req.deletes(selectors)
		if err != nil {
			return err
		}
		return replica.FlushForDelete(ctx, req.Tenant, series.TimeRange{MinT: req.MinT, MaxT: req.MaxT}, deletes)
	case kindFlushAll:
		return replica.FlushAll(ctx)
	case kindSeries:
		serve = h.series
	case kindExemplars:
		serve = h.exemplars
	case kindLabels:
		serve = h.labels
	case kindTables:
		serve = h.tables
	case kindTeams:
		serve = h.teams
	case kindCardinality:
		serve = h.cardinality
	case kindWritten:
		serve = h.written
	default:
		return series.Errorf(series.ErrInvalid, "unknown peer request type %.20q", req.Kind)
	}
	return h.admit(ctx, memory, len(body), serve)
}

// handler serves one read request.
type handler struct {
	replica   Replica
	catalog   Catalog
	req       *request
	selectors [][]*labels.Matcher
	emit      func([]byte) error
	checked   Stamp
	memory    *budget.Reservation
	buffers   *budget.Tally // The memory in which parts are encoded.
	begun     bool
}

func (h *handler) check(ctx context.Context) (err error) {
	h.checked, err = h.replica.Check(ctx, h.req.Checked)
	if err == nil && h.catalog.Snapshot().Version() < h.req.Catalog {
		return h.catalog.CurrentForRead(ctx)
	}
	return err
}

// begin starts the response, unless it has begun. It must be called after memory has been searched, so that the catalog version covers
// everything that was no longer there.
func (h *handler) begin() error {
	if h.begun {
		return nil
	}
	if !h.memory.Respond() {
		return h.memory.Err()
	}
	h.begun = true
	return h.emit(header{h.checked, h.catalog.Snapshot().Version()}.encode())
}

// send emits a part. The header is held back until the first one, because a response that has begun cannot say why it fails.
// So a read reserves the memory for its largest part before it sends any. Only an overdue rule can abort it afterwards.
func (h *handler) send(part []byte) error {
	if err := h.begin(); err != nil {
		return err
	}
	return h.emit(part)
}

// searchMemory calls fn with a view, which it closes before anything is sent to a client that may be slow.
func searchMemory[T any](h *handler, fn func(*head.View) (T, error)) (found T, err error) {
	need := head.NeedSamples(h.req.MinT, h.req.MaxT)
	if h.req.Kind == kindExemplars {
		need = head.NeedEverything()
	}
	view, err := h.replica.View(h.req.Tenant, need)
	if err == nil {
		defer view.Close()
		found, err = fn(view)
	}
	if err != nil {
		return found, fmt.Errorf("select unflushed %s: %w", h.req.Kind, err)
	}
	return found, nil
}

func (h *handler) series(ctx context.Context) (err error) {
	set, err := searchMemory(h, func(view *head.View) (series.Set, error) {
		return read.SelectInMemory(ctx, view, nil, h.req.Tenant, h.req.query(h.selectors[0]))
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, set.Close()) }()
	out := &seriesEncoder{emit: h.send}
	labelBytes, sampleBytes := read.LargestInMemory(set)
	largest := labelBytes + 2*sampleBytes // Samples are copied when generations are merged, and when they are encoded.
	var samples series.Samples
	for set.Next() {
		found := set.At()
		if !h.begun { // The buffer has its full size once the first part is complete.
			if err := h.buffers.GrowTo(bufferGrowth * (int64(len(out.part)) + largest)); err != nil {
				return err
			}
		}
		if err := h.readSamples(found, &samples); err != nil {
			return err
		}
		if err := out.add(found.Labels(), &samples); err != nil {
			return err
		}
	}
	return errors.Join(set.Err(), out.flush())
}

// readSamples replaces dst with the samples that the client needs.
func (h *handler) readSamples(s series.Series, dst *series.Samples) error {
	if h.req.NoSamples { // A series without samples is not sent, so it gets a placeholder.
		dst.Reset()
		dst.AppendFloat(min(max(0, h.req.MinT), h.req.MaxT), 0, 0)
		return nil
	}
	if err := s.Read(dst); err != nil {
		return err
	}
	if h.req.Newest && dst.Len() > 1 {
		series.Cut(dst, dst.Times[0], dst.Times[dst.Len()-1]-1)
	}
	// The stand-in samples of series.Query.Presence would be wrong here: the client may have a file with a staleness
	// marker between two of our samples. So every timestamp is sent, and only the values are made free to encode.
	if h.req.NoValues {
		for i, v := range dst.Values {
			if !value.IsStaleNaN(v) {
				dst.Values[i] = 0
			}
		}
	}
	return nil
}

func (h *handler) exemplars(ctx context.Context) error {
	found, err := searchMemory(h, func(view *head.View) ([]series.ExemplarSeries, error) {
		return read.ExemplarsInMemory(ctx, view, h.req.Tenant, h.selectors...)
	})
	if err != nil {
		return err
	}
	if err := h.buffers.GrowTo(exemplarPartBytes(found)); err != nil {
		return err
	}
	out := newRecordEncoder(h.req.Tenant, h.send)
	for i := range found {
		if err := out.addExemplars(&found[i], h.req.MinT, h.req.MaxT); err != nil {
			return err
		}
	}
	return out.flush()
}

// itemsPerPart is the maximum number of labels or teams in a part.
const itemsPerPart = 10_000

func (h *handler) labels(ctx context.Context) error {
	found, err := searchMemory(h, func(view *head.View) ([]string, error) {
		return read.LabelsInMemory(ctx, view, h.req.Tenant, h.req.Label, h.req.query(h.selectors[0]))
	})
	if err != nil {
		return err
	}
	if err := h.buffers.GrowTo(largestPart(found, labelPartBytes)); err != nil {
		return err
	}
	for part := range slices.Chunk(found, itemsPerPart) {
		list := make([][]byte, len(part)) // A JSON string cannot hold invalid UTF-8.
		for i, s := range part {
			list[i] = []byte(s)
		}
		if err := h.sendJSON(list); err != nil {
			return err
		}
	}
	return nil
}

func (h *handler) tables(ctx context.Context) error {
	tables, err := h.replica.Tables(ctx, h.req.Tenant, h.req.Metric)
	if err != nil {
		return err
	}
	return h.sendJSON(tables)
}

func (h *handler) teams(ctx context.Context) error {
	teams, err := h.replica.Teams(ctx, h.req.Tenant, h.req.Label, h.selectors)
	if err != nil {
		return err
	}
	if err := h.buffers.GrowTo(bufferGrowth * largestPart(teams, TeamBytes)); err != nil {
		return err
	}
	for part := range slices.Chunk(teams, itemsPerPart) {
		if err := h.sendJSON(part); err != nil {
			return err
		}
	}
	return nil
}

func (h *handler) written(context.Context) error {
	return h.sendJSON(reportWrites(h.req, h.checked.Process, h.replica.Written(h.req.Tenant)))
}

func (h *handler) sendJSON(part any) error {
	encoded, err := json.Marshal(part)
	if err != nil {
		return fmt.Errorf("write response to peer: %w", err)
	}
	return h.send(encoded)
}
