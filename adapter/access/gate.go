package access

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// Mode says how requests tell who asks.
type Mode string

// The modes.
const (
	Off      Mode = ""       // Not at all: all is the tenant default's.
	ByHeader Mode = "header" // A proxy in front says it.
	ByToken  Mode = "token"
)

// What the names of notes in the catalog begin with.
const (
	tokenNotes  = "token/"
	tenantNotes = "tenant/"
)

const (
	// readEvery is how often the catalog is asked for changes. A token that was revoked on another node is
	// refused after that time, and that of a question.
	readEvery = 4 * time.Second
	// readWithin bounds one question.
	readWithin = 5 * time.Second
	// KnownFor is how long tokens are good for while the catalog does not answer.
	KnownFor = time.Hour
)

// Tenant is what is noted of one.
type Tenant struct {
	Name     series.Tenant   `json:"name,omitempty"`
	Created  int64           `json:"created,omitempty"` // Seconds since the Unix epoch.
	Settings json.RawMessage `json:"settings,omitempty"`
}

// Notes is the part of a catalog that a Gate uses.
type Notes interface {
	Access(ctx context.Context, known int64) (catalog.Access, error)
	NoteAccess(ctx context.Context, name string, change func(old string) (string, error)) error
}

// Gate knows tokens and tenants. Its methods may be called from any goroutine.
type Gate struct {
	Mode Mode
	// Changed is called by Follow when a tenant or a token has changed since the last time. nil: nobody is told.
	Changed func()

	notes   atomic.Pointer[Notes] // nil until Connect.
	known   atomic.Pointer[known]
	reading sync.Mutex // Held throughout Read.
}

// known is what the catalog had.
type known struct {
	version int64
	tokens  map[string]*Token // By id.
	tenants map[series.Tenant]*Tenant
	read    time.Time // When it was still so.
}

// Connect gives g the catalog. Until then, and until it was read, no token is known.
func (g *Gate) Connect(n Notes) { g.notes.Store(&n) }

// Read reads what has changed.
func (g *Gate) Read(ctx context.Context) error {
	g.reading.Lock()
	defer g.reading.Unlock()
	before := g.known.Load()
	version := int64(-1)
	if before != nil {
		version = before.version
	}
	at := time.Now()
	a, err := (*g.notes.Load()).Access(ctx, version)
	if err != nil {
		return err
	}
	if a.Notes == nil {
		same := *before
		same.read = at
		g.known.Store(&same)
		return nil
	}
	next := &known{version: a.Version, tokens: map[string]*Token{}, tenants: map[series.Tenant]*Tenant{}, read: at}
	for name, text := range a.Notes {
		if err := next.add(name, text); err != nil {
			return series.Errorf(series.ErrCorrupt, "corrupt catalog entry %.200q: %w", name, err)
		}
	}
	g.known.Store(next)
	return nil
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

func (k *known) add(name, text string) error {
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
	return nil // A later version's.
}

// Follow reads what other nodes change until ctx ends.
func (g *Gate) Follow(ctx context.Context, log *slog.Logger) error {
	tick := time.NewTicker(readEvery)
	defer tick.Stop()
	told, failed := int64(0), false
	if k := g.known.Load(); k != nil {
		told = k.version
	}
	for {
		question, cancel := context.WithTimeout(ctx, readWithin)
		err := g.Read(question)
		cancel()
		if err != nil && ctx.Err() == nil && !failed {
			log.Warn("could not read tokens and tenants from the catalog, cached tokens remain valid for one hour", "err", err)
		}
		if failed = err != nil; !failed {
			if version := g.known.Load().version; version != told && g.Changed != nil {
				told = version
				g.Changed()
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// errUnknown is answered with 503: senders repeat what they have.
var errUnknown = &refusal{http.StatusServiceUnavailable, "cannot verify the token because the catalog is unavailable"}

// identify returns who asks.
func (g *Gate) identify(r *http.Request) (*identity, error) {
	if g.Mode == Off {
		return anybody, nil
	}
	names := r.Header.Values(TenantHeader)
	if len(names) > 1 {
		return nil, refuse(http.StatusBadRequest, "the request has more than one %s header", TenantHeader)
	}
	name := strings.Join(names, "")
	if g.Mode == ByHeader {
		i := &identity{operator: name == "", all: name == "", rights: Rights}
		if name == "" {
			return i, nil
		}
		asked, err := series.ParseTenants(name)
		if err != nil {
			return nil, refuse(http.StatusBadRequest, "%s: %v", TenantHeader, err)
		}
		i.asked, i.tenants = asked, asked.Each()
		return i, nil
	}
	text, err := credential(r.Header)
	if err != nil {
		return nil, err
	}
	if text == "" && (r.URL.Path == "/write" || r.URL.Path == "/query") { // Some clients of InfluxDB 1 have no other way.
		text = r.URL.Query().Get("p")
	}
	if text == "" {
		return nil, refuse(http.StatusUnauthorized, "authentication required: send a token in the Authorization: Bearer header, or as the basic authentication password")
	}
	now, known := time.Now(), g.known.Load()
	if known == nil || now.Sub(known.read) > KnownFor {
		return nil, errUnknown
	}
	t := find(known.tokens, text)
	switch {
	case t == nil:
		return nil, refuse(http.StatusUnauthorized, "unknown or revoked token")
	case t.expired(now):
		return nil, refuse(http.StatusUnauthorized, "token %q has expired", t.Name)
	}
	i := &identity{name: t.Name, operator: t.Operator, tenants: t.Tenants, rights: t.Rights}
	return i, i.ask(name)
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
		i, err := g.identify(r)
		if err == nil {
			err = i.may(need)
		}
		if err == nil && i.asked == "" && !need.Operator && !need.OfAll {
			err = refuse(http.StatusUnauthorized, "the %s header is required to identify the tenant", TenantHeader)
		}
		if err != nil {
			if own := new(refusal); g.Mode == ByToken && errors.As(err, &own) && own.status == http.StatusUnauthorized {
				w.Header().Set("WWW-Authenticate", `Bearer realm="herringbone"`) // Not Basic: browsers would ask before the page can.
			}
			respondError(w, err)
			return
		}
		next.ServeHTTP(w, r.WithContext(with(r.Context(), i)))
	})
}

// respondError answers in the envelope of Prometheus' API.
func respondError(w http.ResponseWriter, err error) {
	kind, status := "internal", http.StatusInternalServerError
	var own *refusal
	switch {
	case errors.As(err, &own):
		status = own.status
		kind = map[int]string{
			http.StatusBadRequest: "bad_data", http.StatusUnauthorized: "unauthorized", http.StatusForbidden: "forbidden",
			http.StatusNotFound: "not_found", http.StatusConflict: "conflict", http.StatusServiceUnavailable: "unavailable",
		}[status]
	case errors.Is(err, series.ErrInvalid):
		kind, status = "bad_data", http.StatusBadRequest
	case errors.Is(err, series.ErrOverload), errors.Is(err, series.ErrNotReady):
		kind, status = "unavailable", http.StatusServiceUnavailable
	}
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "5")
	}
	respond(w, status, map[string]any{"status": "error", "errorType": kind, "error": err.Error()})
}

func respond(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // The client may have disconnected.
}
