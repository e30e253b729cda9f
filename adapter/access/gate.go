package access

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
	"herringbone/storage/stall"
	"herringbone/storage/status"
)

// What the names of notes in the catalog begin with.
const (
	tokenNotes  = "token/"
	tenantNotes = "tenant/"
	// deletedNotes hold the ID of the delete request of the name's last deletion. They outlive the tenant, so that a node
	// notices a deletion even if it never saw Tenant.Deleting.
	deletedNotes = "deleted/"
)

const (
	// readEvery is how often the catalog is asked for changes. A token that was revoked on another node is
	// refused after that time, and that of a question.
	readEvery = 4 * time.Second
	// readWithin bounds one question.
	readWithin = 5 * time.Second
	// refreshEvery is the minimum interval between the catalog reads that unknown tokens cause.
	refreshEvery = 100 * time.Millisecond
	// logRejectedEvery is the minimum interval between log lines about rejected writers.
	logRejectedEvery = time.Minute
	// reportEvery is how often Gate.Report is called while no tenant is being deleted.
	reportEvery = time.Minute
	// confirmedFor is how long after the last read of a shared catalog its mode is taken to be current.
	confirmedFor = readEvery + 2*readWithin
	// KnownFor is how long tokens are good for while the catalog does not answer.
	KnownFor = time.Hour
)

// Tenant is what is noted of one.
type Tenant struct {
	Name     series.Tenant   `json:"name,omitempty"`
	Created  int64           `json:"created,omitempty"` // Seconds since the Unix epoch.
	Settings json.RawMessage `json:"settings,omitempty"`
	// ID distinguishes tenants that had the same name. It is empty unless CreateTenant of a release after 0.3.0 wrote the entry.
	ID       string `json:"id,omitempty"`
	Deleting bool   `json:"deleting,omitempty"` // DeleteTenant has started and not finished.
}

// deletion is the value of one of the deletedNotes.
type deletion struct {
	Request string `json:"request"`
}

// Notes is the part of a catalog that a Gate uses.
type Notes interface {
	Access(ctx context.Context, known int64) (catalog.Access, error)
	NoteAccess(ctx context.Context, name string, change func(old string) (string, error)) error
}

// Gate knows tokens and tenants. Its methods may be called from any goroutine.
type Gate struct {
	// Configured is the node's tenants.mode. It is recorded in a catalog that has no mode yet, unless it is Off.
	Configured Mode
	// RequireHeader makes requests without the tenant header in header mode present an operator token.
	RequireHeader bool
	// Allow, if not nil, returns an error if the node cannot safely serve requests in a mode.
	Allow func(Mode) error
	// Adopted, if not nil, is called with the first mode and with each change. It must not read the catalog.
	Adopted func(Mode)
	// Log may be nil.
	Log *slog.Logger
	// Shared is set if other nodes can change the catalog while this node cannot read it.
	Shared bool
	// Report, if not nil, records in the catalog which Version this node uses in token mode. Tokens are accepted only
	// within KnownFor of a successful call, so API.Behind can ignore older reports.
	Report func(ctx context.Context, version int64) error
	// Forget, if not nil, is called when a tenant's deletion has started and again when it has finished, before the name's
	// next owner is served. It must not read the catalog.
	Forget func(series.Tenant)

	notes          atomic.Pointer[Notes] // nil until Connect.
	known          atomic.Pointer[known]
	mode           atomic.Pointer[modeState] // nil: Configured.
	reading        sync.Mutex                // Held throughout Read.
	running        inFlight
	warnUnrecorded sync.Once
	reported       atomic.Pointer[report] // The last successful Report, or nil.

	applied struct { // See OnChange.
		sync.Mutex
		changed func()
		version int64 // For which changed was last called.
	}
	refreshed struct { // The last catalog read that an unknown token caused.
		sync.Mutex
		at  time.Time
		err error
	}
	rejected struct { // Rejected writes since the last log line.
		sync.Mutex
		logged time.Time
		count  int
	}
}

func (g *Gate) log() *slog.Logger {
	if g.Log == nil {
		return slog.New(slog.DiscardHandler)
	}
	return g.Log
}

// known is what the catalog had.
type known struct {
	version int64
	mode    Mode
	hasMode bool
	tokens  map[string]*Token // By id.
	tenants map[series.Tenant]*Tenant
	deleted map[series.Tenant]string // See deletedNotes.
	read    time.Time                // When it was still so.
}

// Connect gives g the catalog. Until then, and until it was read, no token is known.
func (g *Gate) Connect(n Notes) { g.notes.Store(&n) }

// Read loads changes from the catalog, adopts its mode, and cancels requests that are no longer allowed.
func (g *Gate) Read(ctx context.Context) error {
	err := g.read(ctx)
	g.applied.Lock()
	defer g.applied.Unlock()
	if version := g.Version(); g.applied.changed != nil && version != g.applied.version {
		g.applied.version = version
		g.applied.changed()
	}
	return err
}

// OnChange makes each later Read call changed, and wait for it, if a tenant or a token has changed. applied is the Version
// whose settings the caller has already applied. changed must not read the catalog.
func (g *Gate) OnChange(applied int64, changed func()) {
	g.applied.Lock()
	defer g.applied.Unlock()
	g.applied.changed, g.applied.version = changed, applied
}

func (g *Gate) read(ctx context.Context) error {
	g.reading.Lock()
	defer g.reading.Unlock()
	k, err := g.load(ctx, g.known.Load())
	if err == nil && !k.hasMode && g.Configured != Off {
		if failed := g.recordMode(ctx); failed == nil {
			k, err = g.load(ctx, k)
		} else { // A full disk, for example, must not keep the node from starting.
			g.warnUnrecorded.Do(func() { g.log().Warn("could not record the tenant mode in the catalog, retrying", "err", failed) })
		}
	}
	if err != nil {
		return err
	}
	g.forgetDeleted(g.known.Load(), k)
	g.known.Store(k)
	g.running.recheck(k)
	g.report(ctx, k) // Before token mode is adopted, which needs a report.
	g.adopt(k)
	return nil
}

type report struct {
	version int64
	at      time.Time
}

// report calls Report if it is due. It requires g.reading.
func (g *Gate) report(ctx context.Context, k *known) {
	if g.Report == nil || k.mode != ByToken && g.Mode() != ByToken {
		return
	}
	last, now := g.reported.Load(), time.Now()
	if last != nil && now.Sub(last.at) < reportEvery && (last.version == k.version || !k.anyDeleting()) {
		return
	}
	if err := g.Report(ctx, k.version); err != nil {
		g.log().Warn("could not record in the catalog which tokens this node uses, retrying", "err", err)
		return
	}
	g.reported.Store(&report{k.version, now})
}

// Reported reports whether Report has ever succeeded.
func (g *Gate) Reported() bool { return g.reported.Load() != nil }

func (k *known) anyDeleting() bool {
	for _, t := range k.tenants {
		if t.Deleting {
			return true
		}
	}
	return false
}

// Deletions returns LastDeletion for each name that has one, and inProgress for tenants that are being deleted.
func (g *Gate) Deletions(inProgress string) map[series.Tenant]string {
	all := map[series.Tenant]string{}
	if k := g.known.Load(); k != nil {
		maps.Copy(all, k.deleted)
		for name, t := range k.tenants {
			if t.Deleting {
				all[name] = inProgress
			}
		}
	}
	return all
}

// forgetDeleted calls Forget for the deletions that have started or finished between two reads of the catalog.
func (g *Gate) forgetDeleted(before, now *known) {
	if g.Forget == nil || before == nil || before.version == now.version {
		return
	}
	for name, t := range now.tenants {
		if old := before.tenants[name]; t.Deleting && (old == nil || !old.Deleting) {
			g.Forget(name)
		}
	}
	for name, request := range now.deleted {
		if before.deleted[name] != request {
			g.Forget(name)
		}
	}
}

// Registered reports whether a tenant was created or has settings.
func (g *Gate) Registered(name series.Tenant) bool {
	k := g.known.Load()
	return k != nil && k.tenants[name] != nil
}

// LastDeletion returns the ID of the delete request with which a previous owner of the name was deleted, or "".
func (g *Gate) LastDeletion(name series.Tenant) string {
	if k := g.known.Load(); k != nil {
		return k.deleted[name]
	}
	return ""
}

// load returns the current contents of the catalog. before is the previous result, or nil.
func (g *Gate) load(ctx context.Context, before *known) (*known, error) {
	version := int64(-1)
	if before != nil {
		version = before.version
	}
	at := time.Now()
	a, err := (*g.notes.Load()).Access(ctx, version)
	if err != nil {
		return nil, err
	}
	if a.Notes == nil {
		same := *before
		same.read = at
		return &same, nil
	}
	next := &known{version: a.Version, tokens: map[string]*Token{}, tenants: map[series.Tenant]*Tenant{}, deleted: map[series.Tenant]string{}, read: at}
	for name, text := range a.Notes {
		if err := next.add(name, text); err != nil {
			return nil, series.Errorf(series.ErrCorrupt, "corrupt catalog entry %.200q: %w", name, err)
		}
	}
	return next, nil
}

// refresh makes sure that the catalog has been read since the given time. Concurrent callers share one read.
func (g *Gate) refresh(ctx context.Context, since time.Time) error {
	last := &g.refreshed
	last.Lock()
	defer last.Unlock()
	if last.at.After(since) || last.err != nil && time.Since(last.at) < time.Second {
		return last.err
	}
	time.Sleep(refreshEvery - min(time.Since(last.at), refreshEvery))
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), readWithin)
	defer cancel()
	last.at = time.Now()
	if last.err = g.Read(ctx); last.err != nil {
		last.at = time.Now() // The callers that waited share the failure.
	}
	return last.err
}

// Version returns the version of the catalog's entries as last read, or -1.
func (g *Gate) Version() int64 {
	if k := g.known.Load(); k != nil {
		return k.version
	}
	return -1
}

// Ready returns an error if every request would be rejected with 503.
func (g *Gate) Ready() error {
	s := g.modeState()
	if s.err == nil && s.mode == ByToken && !g.fresh(g.known.Load()) {
		return errUnknown
	}
	return s.err
}

// fresh reports whether the cached tokens may be used.
func (g *Gate) fresh(k *known) bool {
	if last := g.reported.Load(); g.Report != nil && g.Mode() == ByToken && (last == nil || time.Since(last.at) > KnownFor) {
		return false
	}
	return k != nil && time.Since(k.read) <= KnownFor
}

// Known reports whether the catalog was ever read.
func (g *Gate) Known() bool { return g.known.Load() != nil }

// Await returns nil when the catalog was read, or when ctx ends.
func (g *Gate) Await(ctx context.Context) error {
	for !g.Known() && ctx.Err() == nil {
		err := g.Read(ctx)
		if errors.Is(err, series.ErrCorrupt) {
			return err
		}
		if err != nil {
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
		}
	}
	return nil
}

// Tenants returns what is noted of each, by name.
func (g *Gate) Tenants() []Tenant {
	k := g.known.Load()
	if k == nil {
		return nil
	}
	list := make([]Tenant, 0, len(k.tenants))
	for _, t := range k.tenants {
		list = append(list, *t)
	}
	slices.SortFunc(list, func(x, y Tenant) int { return strings.Compare(string(x.Name), string(y.Name)) })
	return list
}

func (k *known) add(name, text string) (err error) {
	if name == modeNote {
		k.hasMode = true
		k.mode, err = parseModeRecord(text)
		return err
	}
	if id, found := strings.CutPrefix(name, tokenNotes); found {
		t := &Token{}
		k.tokens[id] = t
		err := json.Unmarshal([]byte(text), t)
		t.ID = id
		return err
	}
	if tenant, found := strings.CutPrefix(name, tenantNotes); found {
		t := &Tenant{}
		k.tenants[series.Tenant(tenant)] = t
		err := json.Unmarshal([]byte(text), t)
		t.Name = series.Tenant(tenant)
		return err
	}
	if tenant, found := strings.CutPrefix(name, deletedNotes); found {
		var d deletion
		err := json.Unmarshal([]byte(text), &d)
		k.deleted[series.Tenant(tenant)] = d.Request
		return err
	}
	return nil // A later version's.
}

// Follow reads what other nodes change until ctx ends.
func (g *Gate) Follow(ctx context.Context) error {
	tick := time.NewTicker(readEvery)
	defer tick.Stop()
	failed := false
	for {
		question, cancel := context.WithTimeout(ctx, readWithin)
		err := g.Read(question)
		cancel()
		if err != nil && ctx.Err() == nil && !failed {
			g.log().Warn("could not read tokens and tenants from the catalog, cached tokens remain valid for one hour", "err", err)
		}
		failed = err != nil
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// errUnknown is answered with 503: senders repeat what they have.
var errUnknown = &refusal{http.StatusServiceUnavailable, "cannot verify the token because the catalog is unavailable"}

var errRevoked = &refusal{http.StatusUnauthorized, "unknown or revoked token"}

// identify authenticates a request.
func (g *Gate) identify(r *http.Request) (*identity, error) {
	s := g.modeState()
	if s.err != nil {
		return nil, s.err
	}
	if g.modeInDoubt(s.mode, r) {
		return nil, errModeInDoubt
	}
	if s.mode == Off {
		return anybody, nil
	}
	names := r.Header.Values(TenantHeader)
	name := strings.Join(names, "")
	switch {
	case len(names) > 1:
		return nil, refuse(http.StatusBadRequest, "the request has more than one %s header", TenantHeader)
	case len(names) == 1 && name == "":
		return nil, refuse(http.StatusUnauthorized, "the %s header is empty", TenantHeader)
	case s.mode == ByHeader:
		return g.identifyByHeader(r, name)
	}
	t, err := g.authenticate(r)
	if err != nil {
		return nil, err
	}
	i := &identity{name: t.Name, token: t, tokenMode: true, operator: t.Operator, tenants: t.Tenants, rights: t.Rights}
	return i, i.ask(name)
}

func (g *Gate) identifyByHeader(r *http.Request, name string) (*identity, error) {
	if name != "" {
		asked, err := series.ParseTenants(name)
		if err != nil {
			return nil, refuse(http.StatusBadRequest, "%s: %v", TenantHeader, err)
		}
		return &identity{rights: Rights, asked: asked, tenants: asked.Each()}, nil
	}
	if !g.RequireHeader {
		return &identity{operator: true, all: true, rights: Rights}, nil
	}
	t, err := g.authenticate(r)
	if errors.Is(err, errUnknown) {
		return nil, err
	}
	if err != nil || !t.Operator {
		return nil, refuse(http.StatusUnauthorized, "the %s header or a valid operator token is required", TenantHeader)
	}
	return &identity{name: t.Name, token: t, operator: true, all: true, rights: t.Rights}, nil
}

// tokenOf returns the text that a request presents as its token, or "".
func tokenOf(r *http.Request) (string, error) {
	text, err := credential(r.Header)
	if err == nil && text == "" && (r.URL.Path == "/write" || r.URL.Path == "/query") { // Some clients of InfluxDB 1 have no other way.
		text = r.URL.Query().Get("p")
	}
	return text, err
}

// authenticate returns the valid token that a request carries.
func (g *Gate) authenticate(r *http.Request) (*Token, error) {
	text, err := tokenOf(r)
	if err != nil {
		return nil, err
	}
	if text == "" {
		return nil, refuse(http.StatusUnauthorized, "authentication required: send a token in the Authorization: Bearer header, or as the basic authentication password")
	}
	now, known := time.Now(), g.known.Load()
	if !g.fresh(known) {
		return nil, errUnknown
	}
	t := find(known.tokens, text)
	if t == nil && strings.HasPrefix(text, tokenPrefix) { // It may be new, and Prometheus does not retry after a 401.
		if g.refresh(r.Context(), now) != nil {
			return nil, errUnknown
		}
		t = find(g.known.Load().tokens, text)
	}
	switch {
	case t == nil:
		return nil, errRevoked
	case t.expired(now):
		return nil, refuse(http.StatusUnauthorized, "token %q has expired", t.Name)
	}
	return t, nil
}

// Guard lets requests pass that have what a route needs. It panics if need is none.
func (g *Gate) Guard(need Need, next http.Handler) http.Handler {
	if need.Right == "" {
		panic("BUG: route has no access rule")
	}
	if need.Right == Open {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodOptions && !need.Operator {
			next.ServeHTTP(w, r) // A browser asks what it may ask, without a token.
			return
		}
		admitted, end, err := g.admit(r, need)
		if err != nil {
			g.reject(w, r, need, err)
			return
		}
		defer end()
		defer stall.AbortWrites(admitted.Context(), w)()
		next.ServeHTTP(w, admitted)
	})
}

// admit returns r with its identity if it has what a route needs. The caller must call end.
func (g *Gate) admit(r *http.Request, need Need) (_ *http.Request, end func(), err error) {
	i, err := g.identify(r)
	if err == nil {
		err = i.may(need)
	}
	if err == nil && i.asked == "" && !need.Operator && !need.OfAll {
		err = refuse(http.StatusUnauthorized, "the %s header is required to identify the tenant", TenantHeader)
	}
	if err != nil {
		return nil, nil, err
	}
	r, tracked := g.running.begin(r, i, need)
	if err := g.known.Load().stillAllows(i, need); err != nil { // After begin, so that no change is missed.
		g.running.end(tracked)
		return nil, nil, err
	}
	return r, func() { g.running.end(tracked) }, nil
}

func (g *Gate) reject(w http.ResponseWriter, r *http.Request, need Need, err error) {
	if own := new(refusal); errors.As(err, &own) {
		if g.Mode() == ByToken && own.status == http.StatusUnauthorized {
			w.Header().Set("WWW-Authenticate", `Bearer realm="herringbone"`) // Not Basic: browsers would ask before the page can.
		}
		if need.Right == Write && own.status < http.StatusInternalServerError {
			g.logRejectedWrite(r, own)
		}
	}
	respondError(w, err)
}

// logRejectedWrite is rate-limited. It omits the query string, which can contain a token.
func (g *Gate) logRejectedWrite(r *http.Request, why *refusal) {
	g.rejected.Lock()
	defer g.rejected.Unlock()
	if g.rejected.count++; time.Since(g.rejected.logged) < logRejectedEvery {
		return
	}
	g.log().Warn("rejected a write because the client is not authorized; most clients drop the samples",
		"client", r.RemoteAddr, "path", r.URL.Path, "status", why.status, "err", why.text, "requests", g.rejected.count)
	g.rejected.logged, g.rejected.count = time.Now(), 0
}

// respondError answers in the envelope of Prometheus' API.
func respondError(w http.ResponseWriter, err error) {
	code, _ := status.Of(err)
	if code == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "5")
	}
	respond(w, code, map[string]any{"status": "error", "errorType": status.Type(code), "error": err.Error()})
}

func respond(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // The client may have disconnected.
}
