package compactor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/compactor/merge"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/internal/envelope"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// This file shows people what a compactor does: its state as JSON, the
// receipts of deletes, and metrics of levels.
//
// Life story: the compactor notes jobs and steps in a Journal as they begin and end;
// Status is put together from it when somebody asks. Nothing here is needed by work.

// Status is what the compactor knows of itself and its catalog at one time.
type Status struct {
	Node        string                      `json:"node"`
	Time        time.Time                   `json:"time"`
	Version     int64                       `json:"catalog_version"`
	Levels      []LevelRecord               `json:"levels"`
	Backlog     Backlog                     `json:"backlog"`
	Running     []JobRecord                 `json:"running"`
	Recent      []JobRecord                 `json:"recent"` // That ended, newest first.
	Retention   []retention.RetentionRecord `json:"retention"`
	Pending     []retention.ChangeRecord    `json:"pending_changes"`
	Overdue     []retention.OverdueRecord   `json:"overdue"` // As of the last plan.
	History     []retention.HistoryRecord   `json:"history"`
	SizeLimits  []retention.SizeRecord      `json:"size_limits"`
	Tombstones  []ReceiptRecord             `json:"tombstones"` // Deletes that still hide rows.
	Quarantined []QuarantineRecord          `json:"quarantined"`
	Iceberg     []ConversionRecord          `json:"iceberg"`
	LastSuccess map[string]time.Time        `json:"last_success"` // By step, since the start.
	// Amplification is how many bytes of Parquet were written for a flushed one since
	// the start, the flush included; 0: nothing was compacted yet.
	Amplification float64 `json:"write_amplification"`
}

// QuarantineRecord is a damaged file.
type QuarantineRecord struct {
	ID    string    `json:"id"`
	Name  string    `json:"name"`
	What  string    `json:"what"`
	Found time.Time `json:"found"`
}

// ReceiptRecord is the receipt of a delete.
type ReceiptRecord struct {
	ID       string     `json:"id"`
	Tenant   string     `json:"tenant"`
	State    string     `json:"state"` // hidden, purged.
	Matchers string     `json:"matchers"`
	Start    *time.Time `json:"start"` // nil: from the beginning.
	End      *time.Time `json:"end"`   // nil: without end.
	Created  time.Time  `json:"created"`
	Done     *time.Time `json:"done"` // When it had nothing left to hide.

	RowsHidden     int64 `json:"rows_hidden"`
	RowsPurged     int64 `json:"rows_purged"` // Without those that expired with their whole file.
	FilesRewritten int64 `json:"files_rewritten"`
}

// receiptOf is what people are shown of a delete.
func receiptOf(t *manifest.Tombstone) ReceiptRecord {
	r := ReceiptRecord{
		ID: t.ID, Tenant: string(t.Tenant), State: "hidden", Matchers: plan.Selector(t.Matchers).String(),
		Start: retention.StatusTime(t.MinT), End: retention.StatusTime(t.MaxT), Created: time.UnixMilli(t.Created).UTC(),
		RowsHidden: t.Hidden, RowsPurged: t.Purged, FilesRewritten: t.Rewritten,
	}
	if t.Done != 0 {
		r.State, r.Done = "purged", retention.StatusTime(t.Done)
	}
	return r
}

// Show copies everything into a status, the newest jobs first.
func (l *journal) Show(s *Status) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s.Backlog = l.backlog
	s.Overdue = append([]retention.OverdueRecord{}, l.overdue...)
	s.Running = slices.AppendSeq([]JobRecord{}, maps.Values(l.running))
	slices.SortFunc(s.Running, func(a, b JobRecord) int {
		return cmp.Or(a.Began.Compare(b.Began), cmp.Compare(a.Partition, b.Partition))
	})
	s.Recent = append([]JobRecord{}, l.ended...)
	slices.Reverse(s.Recent)
	s.LastSuccess = maps.Clone(l.last)
	if l.taken > 0 {
		s.Amplification = 1 + float64(l.written)/float64(l.taken)
	}
}

// maxHistory is how many jobs that ended are remembered.
const maxHistory = 100

// The steps whose last success is remembered.
const (
	stepCompact = "compact"
	stepExpire  = "expire"
	stepCollect = "collect"
	stepOrphans = "orphans"
	stepScrub   = "scrub"
)

// JobRecord is one job as people see it.
type JobRecord struct {
	Kind      plan.Kind    `json:"kind"`
	Tenant    string       `json:"tenant"`
	Partition string       `json:"partition"`
	Rows      string       `json:"rows"`
	Level     int          `json:"level"`
	Unit      string       `json:"unit"`
	Why       string       `json:"why"`
	Inputs    []FileRecord `json:"inputs"`

	Began   time.Time `json:"began"`
	Seconds float64   `json:"seconds"`         // 0 while it runs.
	Result  string    `json:"result"`          // running, done, lost_race, damaged_input, stopped, failed.
	Error   string    `json:"error,omitempty"` // Of the last four.

	Outputs    []FileRecord `json:"outputs"`
	Ranges     int          `json:"ranges"` // Of series, which were merged separately.
	OutputRows int64        `json:"output_rows"`
	Duplicates int64        `json:"duplicates"` // Rows that others won over.
	Hidden     int64        `json:"hidden"`     // Rows that tombstones hid.
	Dropped    int64        `json:"dropped"`    // Samples that only aggregates are left of.
	Aggregated int64        `json:"aggregated"` // Samples that were read for aggregates alone and stay.
}

// FileRecord is a file of a job.
type FileRecord struct {
	ID     string `json:"id"`
	Name   string `json:"name"`
	Level  int    `json:"level"`
	Rows   int64  `json:"rows"`
	Bytes  int64  `json:"bytes"`
	Remove bool   `json:"removed,omitempty"` // An input that the outputs take the place of.

	flushed bool
}

// journal remembers what was done lately.
type journal struct {
	mu      sync.Mutex // Guards what follows.
	nextID  int
	running map[int]JobRecord
	ended   []JobRecord // Oldest first.
	backlog Backlog
	overdue []retention.OverdueRecord
	gaveWay map[string]bool      // By jobKey: the last attempt to drop samples gave way to writes.
	last    map[string]time.Time // Success of a step.
	taken   int64                // Bytes of flushed files that jobs replaced.
	written int64                // Bytes that jobs wrote.
}

// Backlog is what the last plan held.
type Backlog struct {
	Jobs  int   `json:"jobs"`
	Bytes int64 `json:"bytes"` // Of inputs, and of the files that wait for those jobs.
}

// newJournal returns an empty journal.
func newJournal() *journal {
	return &journal{running: map[int]JobRecord{}, gaveWay: map[string]bool{}, last: map[string]time.Time{}}
}

// Planned notes the jobs of the newest plan.
func (l *journal) Planned(jobs []plan.Job) {
	b, counted := Backlog{Jobs: len(jobs)}, map[string]bool{}
	for _, j := range jobs {
		b.Bytes += j.QueuedBytes
		for _, in := range j.Inputs {
			if !counted[in.ID] { // A blocked job can share inputs with another.
				b.Bytes, counted[in.ID] = b.Bytes+in.Size, true
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.backlog = b
}

// SetOverdue records what the newest plan leaves raw.
func (l *journal) SetOverdue(records []retention.OverdueRecord) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.overdue = records
}

// SetGaveWay records whether a job that drops samples has given way to writes.
func (l *journal) SetGaveWay(j plan.Job, gaveWay bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.gaveWay[jobKey(j)] = gaveWay
}

// WaitingForWrites returns the periods of the planned jobs whose last attempt gave way to writes. It forgets all other jobs.
func (l *journal) WaitingForWrites(planned []plan.Job) (waiting []plan.Overdue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.gaveWay
	l.gaveWay = map[string]bool{}
	for _, j := range planned {
		if j.Kind != plan.DropSamples || !before[jobKey(j)] {
			continue
		}
		l.gaveWay[jobKey(j)] = true
		o := plan.Overdue{Tenant: j.Tenant, Unit: j.Unit, Reason: plan.RawWritten}
		for _, in := range j.Inputs {
			o.Bytes += in.Size
		}
		waiting = append(waiting, o)
	}
	return waiting
}

// Begin notes a job that starts, and returns the ID that End takes.
func (l *journal) Begin(j plan.Job, now time.Time) int {
	r := JobRecord{
		Kind: j.Kind, Tenant: string(j.Tenant), Partition: j.Partition, Rows: string(j.Rows), Level: j.Level,
		Unit: j.Unit.String(), Why: j.Why, Began: now.UTC(), Result: "running", Outputs: []FileRecord{},
	}
	for _, in := range j.Inputs {
		f := recordOf(in.File)
		f.Remove = in.Remove
		r.Inputs = append(r.Inputs, f)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nextID++
	l.running[l.nextID] = r
	return l.nextID
}

func recordOf(f *manifest.File) FileRecord {
	return FileRecord{ID: f.ID, Name: f.Name, Level: f.Level, Rows: f.Rows, Bytes: f.Size, flushed: f.Flushed()}
}

// End moves a job into the history.
func (l *journal) End(id int, res merge.Result, result string, err error, took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.running[id]
	delete(l.running, id)
	r.Result, r.Seconds = result, took.Seconds()
	if err != nil {
		r.Error = err.Error()
	}
	for i := range res.Files {
		r.Outputs = append(r.Outputs, recordOf(&res.Files[i]))
	}
	r.OutputRows, r.Duplicates, r.Hidden = res.OutputRows, res.Duplicates, res.Hidden
	r.Dropped, r.Aggregated, r.Ranges = res.Dropped, res.Aggregated, res.Ranges
	l.ended = append(l.ended, r)
	if len(l.ended) > maxHistory {
		l.ended = slices.Delete(l.ended, 0, len(l.ended)-maxHistory)
	}
	if result == "done" {
		l.last[stepCompact] = r.Began.Add(took)
		l.weigh(r)
	}
}

// weigh counts the bytes that write amplification is computed from. A flush is taken
// in once.
func (l *journal) weigh(r JobRecord) {
	for _, f := range r.Inputs {
		if f.flushed && f.Remove {
			l.taken += f.Bytes
		}
	}
	for _, f := range r.Outputs {
		l.written += f.Bytes
	}
}

// Done notes that a step succeeded.
func (l *journal) Done(step string, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last[step] = at.UTC()
}

// LastSuccess is when a step last succeeded; zero: not since the start.
func (l *journal) LastSuccess(step string) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last[step]
}

// Backlog is what the newest plan held.
func (l *journal) Backlog() Backlog {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.backlog
}

// LevelRecord is the live files of one level and kind.
type LevelRecord struct {
	Level int    `json:"level"`
	Kind  string `json:"rows"` // What the rows are: samples, exemplars, aggregates-5m.
	Files int    `json:"files"`
	Bytes int64  `json:"bytes"`
	Rows  int64  `json:"row_count"`
}

// levelsOf sums the files of a snapshot, by kind and level.
func levelsOf(s *manifest.Snapshot) []LevelRecord {
	type key struct {
		kind  manifest.Kind
		level int
	}
	at := map[key]int{}
	list := []LevelRecord{}
	for f := range s.All() {
		k := key{f.Kind, f.Level}
		i, ok := at[k]
		if !ok {
			i = len(list)
			at[k] = i
			list = append(list, LevelRecord{Level: f.Level, Kind: string(f.Kind)})
		}
		list[i].Files++
		list[i].Bytes += f.Size
		list[i].Rows += f.Rows
	}
	slices.SortFunc(list, func(a, b LevelRecord) int {
		return cmp.Or(-cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Level, b.Level))
	})
	return list
}

var (
	descFiles = prometheus.NewDesc("herringbone_compactor_level_files", "Number of live files, by level and row kind.", []string{"level", "rows"}, nil)
	descBytes = prometheus.NewDesc("herringbone_compactor_level_bytes", "Total size of live files, by level and row kind.", []string{"level", "rows"}, nil)
)

// levelsCollector shows what a catalog has, as of each scrape.
type levelsCollector struct{ Catalog FileReader }

// Describe implements prometheus.Collector.
func (*levelsCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- descFiles
	ch <- descBytes
}

// Collect implements prometheus.Collector.
func (s *levelsCollector) Collect(ch chan<- prometheus.Metric) {
	for _, l := range levelsOf(s.Catalog.Snapshot()) {
		level := strconv.Itoa(l.Level)
		ch <- prometheus.MustNewConstMetric(descFiles, prometheus.GaugeValue, float64(l.Files), level, l.Kind)
		ch <- prometheus.MustNewConstMetric(descBytes, prometheus.GaugeValue, float64(l.Bytes), level, l.Kind)
	}
}

// receiptsLimit bounds the list of receipts.
const receiptsLimit = 1000

// Receipts is where receipts of deletes are found: a catalog.
type Receipts interface {
	// Receipt returns one by its ID, or an error that wraps catalog.ErrUnknown.
	Receipt(ctx context.Context, id string) (manifest.Tombstone, error)
	// Receipts returns up to limit of a tenant, newest first.
	Receipts(ctx context.Context, tenant series.Tenant, limit int) ([]manifest.Tombstone, error)
}

// Deletes answers GET /api/v1/admin/deletes with the receipts of a
// tenant, newest first, and GET /api/v1/admin/deletes/{id} with one. tenant says whose
// request it is; receipts of other tenants are not found.
func Deletes(from Receipts, tenant func(*http.Request) (series.Tenant, error)) http.Handler {
	d := deletes{from: from, tenant: tenant}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /api/v1/admin/deletes", d.list)
	mux.HandleFunc("GET /api/v1/admin/deletes/{id}", d.one)
	return mux
}

type deletes struct {
	from   Receipts
	tenant func(*http.Request) (series.Tenant, error)
}

func (d deletes) list(w http.ResponseWriter, r *http.Request) {
	t, err := d.tenant(r)
	if err != nil {
		respondError(w, http.StatusBadRequest, "bad_data", err)
		return
	}
	all, err := d.from.Receipts(r.Context(), t, receiptsLimit+1)
	if err != nil {
		respondFailure(w, err)
		return
	}
	e := envelope.Success(nil)
	if len(all) > receiptsLimit {
		all = all[:receiptsLimit]
		e.Warnings = []string{fmt.Sprintf("only the %d most recent delete requests are listed; look up older ones by ID", receiptsLimit)}
	}
	list := make([]ReceiptRecord, len(all))
	for i := range all {
		list[i] = receiptOf(&all[i])
	}
	e.Data = list
	envelope.Write(w, http.StatusOK, e)
}

func (d deletes) one(w http.ResponseWriter, r *http.Request) {
	t, err := d.tenant(r)
	if err != nil {
		respondError(w, http.StatusBadRequest, "bad_data", err)
		return
	}
	ts, err := d.from.Receipt(r.Context(), r.PathValue("id"))
	switch {
	case err == nil && ts.Cause == manifest.Deleted && ts.Tenant == t:
		envelope.Write(w, http.StatusOK, envelope.Success(receiptOf(&ts)))
	case err == nil || errors.Is(err, catalog.ErrUnknown):
		respondError(w, http.StatusNotFound, "not_found", errors.New("delete request not found"))
	default:
		respondFailure(w, err)
	}
}

// JSON responds with a Status, or a type that extends it, in the envelope of Prometheus' API.
func JSON[S any](from func() S) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		envelope.Write(w, http.StatusOK, envelope.Success(from()))
	})
}

func respondError(w http.ResponseWriter, code int, kind string, err error) {
	envelope.Write(w, code, envelope.Failure(kind, err.Error()))
}

// respondFailure answers an error of the catalog by its class.
func respondFailure(w http.ResponseWriter, err error) {
	code := status.Prepare(w, err)
	respondError(w, code, status.Type(code), err)
}

// Status is what the status page shows. It does no I/O: what other nodes changed is
// in it after the next round.
func (c *Compactor) Status() Status {
	snapshot := c.opts.Catalog.Snapshot()
	s := Status{
		Node: c.opts.Node, Time: c.now().UTC(), Version: snapshot.Version(), Levels: levelsOf(snapshot),
		Tombstones: []ReceiptRecord{}, Quarantined: []QuarantineRecord{}, Iceberg: c.conversions(snapshot),
	}
	c.journal.Show(&s)
	if at := c.scrubber.LastSuccess(); !at.IsZero() {
		s.LastSuccess[stepScrub] = at
	}
	r := c.retention.Status(snapshot)
	s.Retention, s.Pending, s.History, s.SizeLimits = r.Retention, r.Pending, r.History, r.SizeLimits
	for _, t := range snapshot.Tenants() {
		for _, ts := range snapshot.Tombstones(t) {
			if ts.Cause == manifest.Deleted {
				s.Tombstones = append(s.Tombstones, receiptOf(ts))
			}
		}
	}
	for _, q := range c.scrubber.LastQuarantined() {
		s.Quarantined = append(s.Quarantined, QuarantineRecord{ID: q.ID, Name: q.Name, What: q.What, Found: time.UnixMilli(q.At).UTC()})
	}
	return s
}

// Maintenance returns, by path, the calls that make the compactor do now what it
// would do in its own time: 204 when it is done, 400 for a bad parameter, 409 if a
// guard refuses, 507 if the disk is full, 503 if something else was used up.
func (c *Compactor) Maintenance() map[string]http.Handler {
	call := func(f func(ctx context.Context, r *http.Request) error) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch err := f(r.Context(), r); {
			case errors.Is(err, errJobs), errors.Is(err, retention.ErrUnknownChange):
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			case errors.Is(err, plan.ErrRefused): // Trying again does not help: a setting forbids it.
				http.Error(w, err.Error(), http.StatusConflict)
				return
			case err != nil:
				http.Error(w, err.Error(), status.OfMaintenance(err))
				return
			}
			w.WriteHeader(http.StatusNoContent)
		})
	}
	return map[string]http.Handler{
		"/-/compact": call(func(ctx context.Context, r *http.Request) error {
			jobs, err := parseJobs(r.FormValue("jobs"))
			if err != nil {
				return err
			}
			return c.RunOnce(ctx, OnceOptions{Compact: true, Jobs: jobs})
		}),
		"/-/expire": call(func(ctx context.Context, r *http.Request) error {
			id := r.FormValue("change")
			if id == "" && r.Form.Has("change") { // A script with an unset variable must not end all waits.
				return retention.ErrUnknownChange
			}
			return c.RunOnce(ctx, OnceOptions{Expire: true, Confirm: id, EndWaits: id == ""})
		}),
		"/-/collect": call(func(ctx context.Context, _ *http.Request) error {
			return c.RunOnce(ctx, OnceOptions{Collect: true})
		}),
	}
}

var errJobs = errors.New(`parameter "jobs" must be a positive integer; omit it to run all jobs`)

// parseJobs reads how many jobs are wanted; 0 is all.
func parseJobs(text string) (int, error) {
	if text == "" {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		return 0, fmt.Errorf("%w: %.40q", errJobs, text)
	}
	return n, nil
}
