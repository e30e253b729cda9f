package access

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"herringbone/storage/series"
)

// Mode selects how the tenant of a request is determined. It is a property of the store, recorded in the catalog.
type Mode string

// The modes.
const (
	Off      Mode = ""       // All requests belong to the default tenant.
	ByHeader Mode = "header" // A proxy sets the tenant header.
	ByToken  Mode = "token"
)

// String returns the name that ParseMode accepts.
func (m Mode) String() string { return cmp.Or(string(m), "off") }

// ParseMode returns the mode with the given name.
func ParseMode(name string) (Mode, error) {
	for _, m := range []Mode{Off, ByHeader, ByToken} {
		if m.String() == name {
			return m, nil
		}
	}
	return Off, series.Errorf(series.ErrInvalid, "unknown tenant mode %.40q: must be off, header or token", name)
}

// modeKey is the key of the mode's catalog record. Release 0.3.0 ignores it.
const modeKey = "mode"

type modeRecord struct {
	Mode string `json:"mode"`
}

func (m Mode) record() string { return `{"mode":"` + m.String() + `"}` }

func parseModeRecord(text string) (Mode, error) {
	var r modeRecord
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		return Off, err
	}
	return ParseMode(r.Mode)
}

// PeekMode returns the recorded mode, or fallback if there is none. peek returns the value of an access record, or "".
func PeekMode(peek func(name string) (string, error), fallback Mode) (Mode, error) {
	text, err := peek(modeKey)
	if err != nil || text == "" {
		return fallback, err
	}
	return parseModeRecord(text)
}

// SetMode records the mode in the catalog. Running nodes adopt it when they next read the catalog.
func SetMode(ctx context.Context, store Store, m Mode) error {
	return store.UpdateAccess(ctx, modeKey, func(string) (string, error) { return m.record(), nil })
}

// InitMode records the mode unless the catalog already has one, and reports whether it did.
func InitMode(ctx context.Context, store Store, m Mode) (recorded bool, err error) {
	err = store.UpdateAccess(ctx, modeKey, func(old string) (string, error) {
		recorded = old == ""
		return cmp.Or(old, m.record()), nil
	})
	return recorded, err
}

// modeState is the mode that a node uses.
type modeState struct {
	mode Mode
	err  error // If not nil, the node rejects all requests that need an identity with this error.
}

var modeUnknown = &modeState{err: httpErrorf(http.StatusServiceUnavailable, "the node is opening and has not read the tenant mode from the catalog yet")}

func (g *Authenticator) modeState() modeState {
	if s := g.mode.Load(); s != nil {
		return *s
	}
	return modeState{mode: g.Configured}
}

var errModeInDoubt = &httpError{http.StatusServiceUnavailable, "the request has a token or a tenant header, but this node cannot check whether tenants have been enabled because the catalog is unavailable"}

// modeInDoubt reports whether r names its tenant in a way that m ignores, while the store's mode may have changed unnoticed.
func (g *Authenticator) modeInDoubt(m Mode, r *http.Request, need Requirement) bool {
	if g.ExplicitOff && m == Off && need.Right == Write {
		return false
	}
	if k := g.snapshot.Load(); !g.Shared || m == ByToken || k != nil && time.Since(k.readAt) <= modeValidity {
		return false
	}
	hasHeader := r.Header.Get(TenantHeader) != ""
	token, _ := tokenOf(r) // Other credentials may be meant for a proxy.
	hasToken := g.isOwnToken(token)
	ignored := hasToken || hasHeader
	if m == ByHeader {
		ignored = hasToken && !hasHeader && !g.RequireHeader
	}
	return ignored && !g.modeIsProven(r.Context())
}

// modeIsProven reports whether the log confirms the mode. A change may have missed the log, so this ends when cached tokens do.
func (g *Authenticator) modeIsProven(ctx context.Context) bool {
	return g.fresh(g.snapshot.Load()) && (g.provenWithin(modeValidity) || g.prove(ctx) == nil)
}

// Mode returns the mode in effect.
func (g *Authenticator) Mode() Mode { return g.modeState().mode }

// Unprotected reports whether the gate admits requests without a token.
func (g *Authenticator) Unprotected() bool {
	s := g.modeState()
	return s.err == nil && s.mode != ByToken
}

// Suspend rejects requests until Read or Assume has determined the mode.
func (g *Authenticator) Suspend() { g.mode.Store(modeUnknown) }

// Assume uses m until the catalog can be read.
func (g *Authenticator) Assume(m Mode) {
	g.reading.Lock()
	defer g.reading.Unlock()
	if !g.Loaded() {
		g.use(m)
	}
}

// CheckMode returns an error if the node must not start: its setting conflicts with the catalog, Allow rejects the mode,
// or its declared tokens would protect nothing.
func (g *Authenticator) CheckMode() error {
	s := g.modeState()
	var declared []Declaration
	for _, d := range g.Declared.current().declarations {
		declared = append(declared, Declaration{Name: d.Name, Grant: Grant{Operator: d.Operator}})
	}
	return cmp.Or(g.checkConflict(s.mode), s.err, g.checkTokensProtect(s.mode, declared))
}

// CheckStart is CheckMode, without Allow, for a node that would start in the mode m with the given tokens.
func (g *Authenticator) CheckStart(m Mode, declared []Declaration) error {
	return cmp.Or(g.checkConflict(m), g.checkTokensProtect(m, declared))
}

func (g *Authenticator) checkConflict(m Mode) error {
	if !g.conflicts(m) {
		return nil
	}
	return series.Errorf(series.ErrInvalid, `tenants.mode is %[1]s, but the tenant mode of this store is %[2]s: remove the setting to use the store's mode, or change the mode for all nodes with "herringbone tenant mode %[1]s"`,
		g.Configured, m)
}

func (g *Authenticator) conflicts(m Mode) bool {
	return (g.Configured != Off || g.ExplicitOff) && g.Configured != m
}

// recordMode records the configured mode, unless another node has recorded a mode first.
func (g *Authenticator) recordMode(ctx context.Context) error {
	_, err := InitMode(ctx, *g.store.Load(), g.Configured)
	return err
}

// adopt switches to the mode in the catalog. A missing entry never turns tenants off. It requires g.reading.
func (g *Authenticator) adopt(k *snapshot) {
	switch {
	case k.hasMode:
		g.use(k.mode)
	case g.mode.Load() == modeUnknown:
		g.use(g.Configured)
	default:
		g.use(g.Mode())
	}
}

// use requires g.reading.
func (g *Authenticator) use(m Mode) {
	before := g.mode.Load()
	changed := before == nil || before == modeUnknown || before.mode != m
	if !changed && before.err == nil {
		return
	}
	next := &modeState{mode: m}
	if g.Allow != nil {
		if err := g.Allow(m); err != nil {
			next.err = &httpError{http.StatusServiceUnavailable, fmt.Sprintf("this node cannot serve requests in the store's tenant mode (%s): %v", m, err)}
		}
	}
	g.mode.Store(next)
	if !changed {
		return
	}
	if g.Adopted != nil {
		g.Adopted(m)
	}
	if before == nil || before == modeUnknown {
		return // The node is starting, and CheckMode reports any problem.
	}
	g.log().Info("tenant mode changed", "from", before.mode.String(), "to", m.String())
	if g.conflicts(m) {
		g.log().Warn("tenants.mode differs from the store's tenant mode; update or remove the setting, or this node will not restart", "configured", g.Configured.String(), "mode", m.String())
	}
	if next.err != nil {
		g.log().Error("rejecting all requests", "err", next.err)
	}
}
