package access

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/internal/envelope"
	"herringbone/internal/work"
	"herringbone/storage/series"
)

// API makes, shows and removes tenants and tokens. An operator sees all of them; who has the right admin of a
// tenant sees that one, and its tokens.
type API struct {
	Gate *Authenticator
	// Check is an error if a tenant cannot have such settings.
	Check func(settings json.RawMessage) error
	// Stored returns the tenants that have files or unflushed samples on this node, whether they were created or not.
	Stored func() []series.Tenant
	// HasData, if not nil, is a slower lookup for a tenant that Stored does not return. It covers all nodes of a cluster.
	HasData func(ctx context.Context, t series.Tenant) (bool, error)
	// FlushNeighbours, if not nil, flushes the nodes that HasData cannot query, and reports whether one of them is absent.
	FlushNeighbours func(context.Context) (absent bool, err error)
	// WouldExpire, if not nil, reports whether settings could delete samples that the tenant already has.
	WouldExpire func(ctx context.Context, t series.Tenant, settings json.RawMessage) (bool, error)
	// CheckChange, if not nil, returns an error if replacing a tenant's settings would delete too much of its data
	// and the request has not confirmed that.
	CheckChange func(ctx context.Context, t series.Tenant, old, next json.RawMessage, confirmed bool) error
	// Delete erases a tenant's data and returns the ID of the delete request.
	Delete func(ctx context.Context, t series.Tenant) (receipt string, err error)
	// Settle is how long after it was revoked a token may still be good on another node.
	Settle time.Duration
	// Behind, if not nil, returns the nodes that may still accept tokens from before a version. See Authenticator.Report.
	Behind func(ctx context.Context, version int64) ([]string, error)
	// Disconnected, if not nil, returns the nodes that are running but fail Authenticator.ConfirmDeletionsInDatabase.
	Disconnected func(context.Context) ([]string, error)
	// AwaitLogged, if not nil, returns an error unless nodes without the database can notice the changes made so far.
	AwaitLogged func(context.Context) error
}

// TenantView is a tenant as the API shows it.
type TenantView struct {
	Name     series.Tenant   `json:"name"`
	Created  int64           `json:"created,omitempty"` // Seconds since the Unix epoch; 0: it has samples, and nobody has made it.
	Settings json.RawMessage `json:"settings"`
	Tokens   int             `json:"tokens"`
	Deleting bool            `json:"deleting,omitempty"` // A delete is running or was interrupted.
	Receipt  string          `json:"receipt,omitempty"`  // Of the delete of its samples.
}

// TokenView is a token as the API shows it. Its text is only there when it was just made.
type TokenView struct {
	Token
	Text string `json:"token,omitempty"`
	// Warning says why a change may not have reached all nodes.
	Warning string `json:"warning,omitempty"`
}

// jsonHandler returns a handler that sends the result of f as the data of a JSON response.
func jsonHandler(f func(*http.Request, *identity) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i, err := identityFrom(r.Context())
		var data any
		if err == nil {
			data, err = f(r, i)
		}
		if err != nil {
			respondError(w, cmp.Or(accessLost(r.Context()), err))
			return
		}
		envelope.Write(w, http.StatusOK, envelope.Success(data).Sorted())
	})
}

// decodeBody decodes a JSON object from the request body, and rejects unknown keys.
func decodeBody(r *http.Request, to any) error {
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	if err := d.Decode(to); err != nil {
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // Its message contains Go types.
			err = fmt.Errorf("unexpected %s for %s", wrong.Value, cmp.Or(wrong.Field, "the body"))
		}
		return httpErrorf(http.StatusBadRequest, "the request body must be a valid JSON object: %v", err)
	}
	if accepted, err := json.Marshal(to); err == nil { // No request has a secret: a new token is only in the response.
		DescribeChange(r.Context(), string(accepted))
	}
	return nil
}

// state is what the catalog has now: who changes something sees what others have.
func (a *API) state(ctx context.Context) (*snapshot, error) {
	if a.Gate.store.Load() == nil {
		return nil, errCatalogUnavailable
	}
	if err := a.Gate.Read(ctx); err != nil {
		return nil, err
	}
	return a.Gate.snapshot.Load(), nil
}

// allTokens returns the stored and the declared tokens.
func (a *API) allTokens(k *snapshot) []*Token {
	tokens := slices.Collect(maps.Values(k.tokens))
	for _, d := range a.Gate.Declared.current().declarations {
		tokens = append(tokens, d.Token)
	}
	return tokens
}

// views returns what i may see.
func (a *API) views(k *snapshot, i *identity) []TenantView {
	names := append([]series.Tenant{series.DefaultTenant}, a.Stored()...)
	for name := range k.tenants {
		names = append(names, name)
	}
	slices.Sort(names)
	tokens := a.allTokens(k)
	list := []TenantView{}
	for _, name := range slices.Compact(names) {
		if !i.operator && !slices.Contains(i.tenants, name) {
			continue
		}
		v := TenantView{Name: name, Settings: json.RawMessage("{}")}
		if t := k.tenants[name]; t != nil {
			v.Created, v.Deleting = t.Created, t.Deleting
			if len(t.Settings) > 0 && string(t.Settings) != "null" {
				v.Settings = t.Settings
			}
		}
		for _, t := range tokens {
			if slices.Contains(t.Tenants, name) {
				v.Tokens++
			}
		}
		list = append(list, v)
	}
	return list
}

func view(list []TenantView, name series.Tenant) (TenantView, error) {
	for _, v := range list {
		if v.Name == name {
			return v, nil
		}
	}
	return TenantView{}, httpErrorf(http.StatusNotFound, "tenant %.160q does not exist", name)
}

// find returns the tenant in the request's path, if i may see it.
func (a *API) find(r *http.Request, i *identity) (TenantView, error) {
	k, err := a.state(r.Context())
	if err != nil {
		return TenantView{}, err
	}
	name := series.Tenant(r.PathValue("name"))
	v, missing := view(a.views(k, i), name)
	if _, invalid := series.ParseTenant(string(name)); missing == nil || invalid != nil || a.HasData == nil || !i.owns(false, []series.Tenant{name}) {
		return v, missing
	}
	if found, err := a.HasData(r.Context(), name); err != nil || !found {
		return v, cmp.Or(err, missing)
	}
	return TenantView{Name: name, Settings: json.RawMessage("{}")}, nil
}

// Tenants lists them.
func (a *API) Tenants() http.Handler {
	return jsonHandler(func(r *http.Request, i *identity) (any, error) {
		k, err := a.state(r.Context())
		if err != nil {
			return nil, err
		}
		return a.views(k, i), nil
	})
}

// Tenant shows one.
func (a *API) Tenant() http.Handler {
	return jsonHandler(func(r *http.Request, i *identity) (any, error) { return a.find(r, i) })
}

// CreateTenant makes one, with settings or without.
func (a *API) CreateTenant() http.Handler {
	return jsonHandler(func(r *http.Request, i *identity) (any, error) {
		var t Tenant
		if err := decodeBody(r, &t); err != nil {
			return nil, err
		}
		if _, err := series.ParseTenant(string(t.Name)); err != nil {
			return nil, err
		}
		if string(t.Settings) == "null" {
			t.Settings = nil
		}
		if err := a.keepsSamples(r.Context(), &t); err != nil {
			return nil, err
		}
		t.Created, t.ID, t.Deleting = time.Now().Unix(), rand.Text(), false
		return a.change(r.Context(), i, t.Name, func(old *Tenant) (*Tenant, error) {
			if old != nil && old.ID != t.ID { // The same ID means that the transaction is being retried.
				return nil, httpErrorf(http.StatusConflict, "tenant %s already exists", t.Name)
			}
			return &t, nil
		})
	})
}

// keepsSamples returns an error if creating t would delete samples that were written under its name, e.g. in header mode.
func (a *API) keepsSamples(ctx context.Context, t *Tenant) error {
	if a.WouldExpire == nil || len(t.Settings) == 0 || a.Gate.Registered(t.Name) {
		return nil
	}
	if err := a.Check(t.Settings); err != nil {
		return fmt.Errorf("settings of tenant %s: %w", t.Name, err)
	}
	if expires, err := a.WouldExpire(ctx, t.Name, t.Settings); err != nil || !expires {
		return err
	}
	return httpErrorf(http.StatusConflict, "tenant %s already has samples that these settings might not retain; if you intend to apply them to those samples, use herringbone tenant set", t.Name)
}

// SetTenant changes settings: those that the body has, as a JSON merge patch (RFC 7396). null takes one back.
func (a *API) SetTenant() http.Handler {
	return jsonHandler(func(r *http.Request, i *identity) (any, error) {
		var patch struct {
			Settings map[string]any `json:"settings"`
			Confirm  bool           `json:"confirm"`
		}
		if err := decodeBody(r, &patch); err != nil {
			return nil, err
		}
		v, err := a.find(r, i)
		if err != nil {
			return nil, err
		}
		return a.patchSettings(r.Context(), i, v.Name, patch.Settings, patch.Confirm)
	})
}

var errUnchecked = errors.New("the change has not been checked")

// patchSettings applies a merge patch. CheckChange uses the catalog, so it runs outside the catalog transaction, and runs
// again if the settings have changed in the meantime.
func (a *API) patchSettings(ctx context.Context, i *identity, name series.Tenant, patch map[string]any, confirmed bool) (any, error) {
	var from, to json.RawMessage
	for checked := false; ; checked = true {
		result, err := a.change(ctx, i, name, func(old *Tenant) (*Tenant, error) {
			next, err := patched(old, patch)
			if current := cmp.Or(old, &Tenant{}).Settings; err == nil && a.CheckChange != nil && (!checked || string(from) != string(current)) {
				from, to = current, next.Settings
				return nil, errUnchecked
			}
			return next, err
		})
		if !errors.Is(err, errUnchecked) {
			return result, err
		}
		if err := a.CheckChange(ctx, name, from, to, confirmed); err != nil {
			return nil, err
		}
	}
}

// patched returns a tenant, which may be nil, with a merge patch applied to its settings.
func patched(old *Tenant, patch map[string]any) (_ *Tenant, err error) {
	next := Tenant{Created: time.Now().Unix()}
	var settings map[string]any
	if old != nil {
		next = *old
		if err := json.Unmarshal(old.Settings, &settings); err != nil && len(old.Settings) > 0 {
			return nil, err
		}
	}
	if settings == nil { // Absent, or null as stored by 0.3.0.
		settings = map[string]any{}
	}
	merge(settings, patch)
	next.Settings, err = json.Marshal(settings)
	return &next, err
}

// PatchTenant applies a merge patch to a tenant's settings without checking them. It does not need a running node.
func PatchTenant(ctx context.Context, store Store, name series.Tenant, patch map[string]any) error {
	return updateTenant(ctx, store, name, func(old *Tenant) (*Tenant, error) { return patched(old, patch) })
}

func merge(to, patch map[string]any) {
	for key, value := range patch {
		inner, section := value.(map[string]any)
		switch {
		case value == nil:
			delete(to, key)
		case section:
			old, ok := to[key].(map[string]any)
			if !ok {
				old = map[string]any{}
			}
			merge(old, inner)
			// Removing the last key of a block removes the block.
			maps.DeleteFunc(old, func(_ string, value any) bool {
				block, isBlock := value.(map[string]any)
				return isBlock && len(block) == 0
			})
			to[key] = old
		default:
			to[key] = value
		}
	}
}

// change stores the tenant that f returns, after checking its settings.
func (a *API) change(ctx context.Context, i *identity, name series.Tenant, f func(old *Tenant) (*Tenant, error)) (any, error) {
	err := a.update(ctx, name, func(old *Tenant) (*Tenant, error) {
		if old != nil && old.Deleting {
			return nil, errDeleting(name)
		}
		next, err := f(old)
		if err == nil && len(next.Settings) > 0 {
			if err := a.Check(next.Settings); err != nil {
				return nil, fmt.Errorf("settings of tenant %s: %w", name, err)
			}
		}
		return next, err
	})
	if err != nil {
		return nil, err
	}
	k, err := a.state(ctx)
	if err != nil {
		return nil, err
	}
	return view(a.views(k, i), name)
}

func errDeleting(name series.Tenant) error {
	return httpErrorf(http.StatusConflict, "tenant %s is being deleted; if the delete was interrupted, run it again", name)
}

// update replaces a tenant's catalog entry with the result of f. nil stands for no entry.
func (a *API) update(ctx context.Context, name series.Tenant, f func(old *Tenant) (*Tenant, error)) error {
	if a.Gate.store.Load() == nil {
		return errCatalogUnavailable
	}
	return updateTenant(ctx, *a.Gate.store.Load(), name, f)
}

func updateTenant(ctx context.Context, store Store, name series.Tenant, f func(old *Tenant) (*Tenant, error)) error {
	return store.UpdateAccess(ctx, tenantKeyPrefix+string(name), func(text string) (string, error) {
		var old *Tenant
		if text != "" {
			old = &Tenant{}
			if err := json.Unmarshal([]byte(text), old); err != nil {
				return "", err
			}
		}
		next, err := f(old)
		if err != nil || next == nil {
			return "", err
		}
		next.Name = ""
		written, err := json.Marshal(next)
		return string(written), err
	})
}

// DeleteTenant shuts out a tenant's clients, erases its data and removes its settings.
func (a *API) DeleteTenant() http.Handler {
	return jsonHandler(func(r *http.Request, i *identity) (any, error) {
		name := series.Tenant(r.PathValue("name"))
		if err := a.checkTenantNotDeclared(name); err != nil {
			return nil, err
		}
		v, missing := a.find(r, i)
		_, invalid := series.ParseTenant(string(name))
		if notFound(missing) && invalid == nil && a.FlushNeighbours != nil {
			absent, err := a.FlushNeighbours(r.Context())
			if err != nil {
				return nil, err
			}
			if v, missing = a.find(r, i); notFound(missing) && absent { // The erasure covers what such a node brings back.
				_, err := a.erase(r.Context(), name)
				return nil, cmp.Or(err, missing)
			}
		}
		if missing != nil {
			return nil, missing
		}
		receipt, err := a.erase(r.Context(), name)
		v.Receipt, v.Deleting = receipt, false
		return v, err
	})
}

func notFound(err error) bool {
	own, ok := errors.AsType[*httpError](err)
	return ok && own.status == http.StatusNotFound
}

// erase deletes a tenant, and returns the ID of the delete request.
func (a *API) erase(ctx context.Context, name series.Tenant) (receipt string, err error) {
	if err := a.revokeAccess(ctx, name); err != nil {
		return "", err
	}
	if receipt, err = a.Delete(ctx, name); err != nil {
		return "", fmt.Errorf("tenant %s is locked until you run the delete again: %w", name, err)
	}
	err = (*a.Gate.store.Load()).UpdateAccess(ctx, deletedKeyPrefix+string(name), func(string) (string, error) {
		text, err := json.Marshal(deletion{Request: receipt})
		return string(text), err
	})
	if err != nil {
		return "", err
	}
	err = a.update(ctx, name, func(old *Tenant) (*Tenant, error) {
		if old != nil && old.Deleting {
			return nil, nil
		}
		return old, nil // A concurrent delete has finished, and the name may have a new owner.
	})
	if err != nil {
		return "", err
	}
	return receipt, a.Gate.Read(ctx)
}

// revokeAccess marks a tenant as being deleted, revokes its tokens, and waits for its requests to end on all
// nodes. It lists the tokens after writing the mark, and CreateToken checks for the mark after writing a token,
// so no token is missed.
func (a *API) revokeAccess(ctx context.Context, name series.Tenant) error {
	err := a.update(ctx, name, func(old *Tenant) (*Tenant, error) {
		next := cmp.Or(old, &Tenant{})
		next.Deleting = true
		return next, nil
	})
	if err != nil {
		return err
	}
	k, err := a.state(ctx)
	if err != nil {
		return err
	}
	for id, t := range k.tokens {
		if !slices.Contains(t.Tenants, name) {
			continue
		}
		if err := (*a.Gate.store.Load()).UpdateAccess(ctx, tokenKeyPrefix+id, func(text string) (string, error) { return removeTenantFromToken(text, name) }); err != nil {
			return err
		}
	}
	if err := a.awaitLogged(ctx); err != nil { // Settle must also outlast the proofs from before the mark.
		return fmt.Errorf("tenant %s is locked until you run the delete again: %w", name, err)
	}
	if a.Gate.Mode() != Off && a.Settle > 0 {
		if err := work.Sleep(ctx, a.Settle); err != nil {
			return err
		}
	}
	if err := a.awaitNodes(ctx, name, k.version); err != nil {
		return err
	}
	if err := a.Gate.running.awaitCancelled(ctx, name); err != nil {
		return err
	}
	if k, err = a.state(ctx); err != nil {
		return err
	}
	if t := k.tenants[name]; t == nil || !t.Deleting {
		return httpErrorf(http.StatusConflict, "tenant %s was deleted by a concurrent request", name)
	}
	return nil
}

// laggingNodeTimeout limits how long a deletion waits for other nodes after Settle.
const laggingNodeTimeout = 15 * time.Second

// awaitNodes waits until every node that accepts writes has read the version in which the tenant is marked. In header mode,
// a node accepts them for the whole of an outage, so only those that are known to be running are waited for.
func (a *API) awaitNodes(ctx context.Context, name series.Tenant, version int64) error {
	lagging, problem, when := a.Disconnected, "are running without the catalog", "they are connected or stopped"
	if a.Gate.Mode() == ByToken && a.Behind != nil {
		lagging = func(ctx context.Context) ([]string, error) { return a.Behind(ctx, version) }
		problem, when = "may still accept its tokens", "they are connected to the catalog, or one hour after they lost the connection"
	}
	if lagging == nil || a.Gate.Mode() == Off {
		return nil
	}
	for began := time.Now(); ; {
		nodes, err := lagging(ctx)
		if err != nil || len(nodes) == 0 {
			return err
		}
		if time.Since(began) >= laggingNodeTimeout {
			return httpErrorf(http.StatusServiceUnavailable, "tenant %s is locked, but was not deleted because these nodes %s: %s. Run the delete again when %s",
				name, problem, strings.Join(nodes, ", "), when)
		}
		if err := work.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// removeTenantFromToken returns a token record without the given tenant, or "" if the token has no other tenant.
func removeTenantFromToken(text string, tenant series.Tenant) (string, error) {
	if text == "" {
		return "", nil
	}
	var t Token
	if err := json.Unmarshal([]byte(text), &t); err != nil {
		return "", err
	}
	t.Tenants = slices.DeleteFunc(t.Tenants, func(of series.Tenant) bool { return of == tenant })
	if len(t.Tenants) == 0 {
		return "", nil
	}
	written, err := json.Marshal(t)
	return string(written), err
}

// Tokens lists the stored and declared tokens that the caller manages.
func (a *API) Tokens() http.Handler {
	return jsonHandler(func(r *http.Request, i *identity) (any, error) {
		k, err := a.state(r.Context())
		if err != nil {
			return nil, err
		}
		list := []TokenView{}
		for _, t := range a.allTokens(k) {
			if i.manages(t) {
				shown := *t
				shown.Secret = ""
				list = append(list, TokenView{Token: shown})
			}
		}
		slices.SortFunc(list, func(x, y TokenView) int { return strings.Compare(x.Name+x.ID, y.Name+y.ID) })
		return list, nil
	})
}

// owns reports whether tokens of these tenants are i's to make and revoke.
func (i *identity) owns(operator bool, tenants []series.Tenant) bool {
	return i.operator || !operator && !slices.ContainsFunc(tenants, func(t series.Tenant) bool { return !slices.Contains(i.tenants, t) })
}

// NewToken is what a token is made of.
type NewToken struct {
	Name        string          `json:"name"`
	Tenants     []series.Tenant `json:"tenants"`
	Operator    bool            `json:"operator"`
	Permissions []Permission    `json:"rights"`
	Selectors   []string        `json:"selectors,omitempty"`
	ExpiresIn   string          `json:"expires_in"` // As 90d; "": never.
}

// token checks n.
func (n *NewToken) token(now time.Time) (*Token, error) {
	t := &Token{Name: strings.TrimSpace(n.Name), Operator: n.Operator, Created: now.Unix()}
	for _, name := range n.Tenants {
		if _, err := series.ParseTenant(string(name)); err != nil {
			return nil, err
		}
		t.Tenants = append(t.Tenants, name)
	}
	slices.Sort(t.Tenants)
	t.Tenants = slices.Compact(t.Tenants)
	for _, r := range AllPermissions {
		if slices.Contains(n.Permissions, r) {
			t.Permissions = append(t.Permissions, r)
		}
	}
	unknown := slices.IndexFunc(n.Permissions, func(r Permission) bool { return !slices.Contains(AllPermissions, r) })
	switch {
	case t.Name == "" || len(t.Name) > 200:
		return nil, httpErrorf(http.StatusBadRequest, "token name is required (at most 200 bytes)")
	case t.Operator == (len(t.Tenants) > 0):
		return nil, httpErrorf(http.StatusBadRequest, "specify either tenants (--tenant) or an operator token (--operator)")
	case unknown >= 0:
		return nil, httpErrorf(http.StatusBadRequest, "unknown permission %.40q: must be one of %s", n.Permissions[unknown], permissionNames())
	case len(t.Permissions) == 0:
		return nil, httpErrorf(http.StatusBadRequest, "a token requires at least one of the permissions %s", permissionNames())
	}
	if n.ExpiresIn != "" {
		d, err := model.ParseDuration(n.ExpiresIn)
		if err != nil || d <= 0 {
			return nil, httpErrorf(http.StatusBadRequest, "invalid expires_in %.40q: must be a positive duration such as 90d", n.ExpiresIn)
		}
		t.Expires = now.Add(time.Duration(d)).Unix()
	}
	return t, t.setSelectors(n.Selectors)
}

// maxTokens bounds the tokens that a tenant can create for itself. Every node holds all tokens in memory.
const maxTokens = 1000

// CreateToken makes one and shows its text, once.
func (a *API) CreateToken() http.Handler {
	return jsonHandler(func(r *http.Request, i *identity) (any, error) {
		var n NewToken
		if err := decodeBody(r, &n); err != nil {
			return nil, err
		}
		if n.Selectors == nil {
			n.Selectors = i.filter.Selectors()
		}
		t, err := n.token(time.Now())
		if err != nil {
			return nil, err
		}
		if !i.owns(t.Operator, t.Tenants) {
			return nil, httpErrorf(http.StatusForbidden, "%s can only create tokens for its own tenants", i)
		}
		if !i.manages(t) {
			return nil, httpErrorf(http.StatusForbidden, "%s cannot create a broader token: it can grant only its own permissions, and each selector must repeat or narrow the matchers of %s", i, i.filter)
		}
		if i.user != nil {
			t.CreatedBy = i.name
		} else if i.token != nil { // So that all tokens that go back to a user can be found when they leave.
			t.CreatedBy = i.token.CreatedBy
		}
		if i.token != nil && i.token.Expires != 0 && (t.Expires == 0 || t.Expires > i.token.Expires) {
			t.Expires = i.token.Expires
		}
		k, err := a.state(r.Context())
		if err != nil {
			return nil, err
		}
		there := a.views(k, i)
		for _, name := range t.Tenants {
			v, err := view(there, name)
			if err != nil {
				return nil, httpErrorf(http.StatusBadRequest, "%v: create the tenant first", err)
			}
			if !i.operator && v.Tokens >= maxTokens {
				return nil, httpErrorf(http.StatusConflict, "tenant %s has reached the limit of %d tokens; revoke unused or expired tokens first", name, maxTokens)
			}
		}
		v, err := IssueToken(r.Context(), *a.Gate.store.Load(), t)
		if err != nil {
			return nil, err
		}
		if err := a.confirmToken(r.Context(), i, t, k); err != nil {
			// If this fails too, the entry is harmless: the token's text is never disclosed.
			_ = a.revoke(context.WithoutCancel(r.Context()), v.ID)
			return nil, err
		}
		return v, nil
	})
}

// confirmToken returns an error if, since before was read, the creator of t has lost its access or a tenant of t was deleted.
func (a *API) confirmToken(ctx context.Context, creator *identity, t *Token, before *snapshot) error {
	k, err := a.state(ctx)
	if err != nil {
		return err
	}
	if err := k.stillAllows(creator, Requirement{OfAll: true}); err != nil {
		return err
	}
	own, err := k.currentToken(creator.token, Requirement{Right: Admin})
	if err != nil {
		return err
	}
	for _, name := range t.Tenants {
		old, now := before.tenants[name], k.tenants[name]
		if now != nil && now.Deleting || old != nil && (now == nil || now.ID != old.ID) ||
			own != nil && !own.covers(name) {
			return errDeleting(name)
		}
	}
	return nil
}

func (a *API) revoke(ctx context.Context, id string) error {
	return (*a.Gate.store.Load()).UpdateAccess(ctx, tokenKeyPrefix+id, func(string) (string, error) { return "", nil })
}

// IssueToken stores a new token in the catalog and returns it with its secret text. It does not need a running
// node.
func IssueToken(ctx context.Context, store Store, t *Token) (TokenView, error) {
	text, id := newToken()
	t.ID, t.Secret = "", t.hash(text) // The ID is part of the record's key.
	written, err := json.Marshal(t)
	if err != nil {
		return TokenView{}, err
	}
	err = store.UpdateAccess(ctx, tokenKeyPrefix+id, func(old string) (string, error) {
		if old != "" && old != string(written) {
			return "", httpErrorf(http.StatusServiceUnavailable, "the generated token ID is already in use; try again")
		}
		return string(written), nil
	})
	shown := *t
	shown.ID, shown.Secret = id, ""
	return TokenView{Token: shown, Text: text}, err
}

// IssueOperatorToken creates an operator token with all permissions. It does not need a running node.
func IssueOperatorToken(ctx context.Context, store Store, name string) (TokenView, error) {
	n := NewToken{Name: name, Operator: true, Permissions: AllPermissions}
	t, err := n.token(time.Now())
	if err != nil {
		return TokenView{}, err
	}
	return IssueToken(ctx, store, t)
}

// RevokeToken ends one, on all nodes within ten seconds.
func (a *API) RevokeToken() http.Handler {
	return jsonHandler(func(r *http.Request, i *identity) (any, error) {
		k, err := a.state(r.Context())
		if err != nil {
			return nil, err
		}
		id := r.PathValue("id")
		if err := a.checkTokenNotDeclared(i, id); err != nil {
			return nil, err
		}
		t := k.tokens[id]
		if t == nil || !i.manages(t) {
			return nil, httpErrorf(http.StatusNotFound, "token with ID %.40q does not exist", id)
		}
		if err := a.revoke(r.Context(), id); err != nil {
			return nil, err
		}
		return a.changedToken(r.Context(), *t)
	})
}
