package rules

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/prometheus/prometheus/promql/parser"
	"go.yaml.in/yaml/v3"

	"herringbone/internal/envelope"
	"herringbone/internal/human"
	"herringbone/rules/spec"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// Limits for groups that arrive through the API, besides those of package spec.
const (
	maxGroupBytes  = 1 << 20
	maxTenantBytes = 32 << 20 // The sum of Group.Size over the stored groups.
	maxParsing     = 2        // The number of groups that are parsed at the same time.
	minInterval    = time.Second
)

type httpError struct {
	error
	code int
}

// HTTPStatus is used by status.Of.
func (e httpError) HTTPStatus() int { return e.code }

func errorf(code int, format string, args ...any) error {
	return httpError{fmt.Errorf(format, args...), code}
}

// Grafana recognizes these messages. After any other 404, it disables editing.
var (
	errNoGroups = errorf(http.StatusNotFound, "no rule groups found")
	errNoGroup  = errorf(http.StatusNotFound, "group does not exist")
)

func writeYAML(w http.ResponseWriter, v any) error {
	text, err := yaml.Marshal(v)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/yaml")
	_, _ = w.Write(text) // It only fails if the client has disconnected.
	return nil
}

// serveDefinitions lists groups by namespace. A rule file appears as a namespace.
func (m *Manager) serveDefinitions(w http.ResponseWriter, r *http.Request, t series.Tenant) error {
	groups, err := m.groupsOf(r.Context(), t)
	if err != nil {
		return err
	}
	namespace, found := r.PathValue("namespace"), map[spec.YAMLString][]spec.YAMLGroup{}
	for _, g := range groups {
		if namespace == "" || g.Namespace == namespace {
			key := spec.YAMLString(g.Namespace)
			found[key] = append(found[key], spec.Encodable(&g.RuleGroup))
		}
	}
	if len(found) == 0 && namespace != "" {
		return errNoGroups
	}
	return writeYAML(w, found)
}

func (m *Manager) serveDefinition(w http.ResponseWriter, r *http.Request, t series.Tenant) error {
	groups, err := m.groupsOf(r.Context(), t)
	if err != nil {
		return err
	}
	for _, g := range groups {
		if g.Namespace == r.PathValue("namespace") && g.Name == r.PathValue("group") {
			return writeYAML(w, spec.Encodable(&g.RuleGroup))
		}
	}
	return errNoGroup
}

func (m *Manager) readGroup(w http.ResponseWriter, r *http.Request, t series.Tenant, namespace string) (*spec.Group, error) {
	text, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxGroupBytes))
	if err != nil {
		return nil, series.Errorf(series.ErrInvalid, "read the rule group (at most 1 MiB): %w", err)
	}
	return m.parse(r.Context(), text, t, namespace, m.settings.Load().Parser)
}

// parse parses a group for a request. Requests take turns, because parsing needs far more memory than the text.
func (m *Manager) parse(ctx context.Context, text []byte, t series.Tenant, namespace string, p parser.Parser) (*spec.Group, error) {
	if err := m.parsing.Acquire(ctx, t, 1); err != nil {
		return nil, err
	}
	defer m.parsing.Release(t, 1)
	return spec.ParseGroup(text, t, namespace, p)
}

// serveSet creates or replaces a group.
func (m *Manager) serveSet(w http.ResponseWriter, r *http.Request, t series.Tenant) error {
	g, err := m.readGroup(w, r, t, r.PathValue("namespace"))
	if err != nil {
		return err
	}
	if err := m.checkStorable(g); err != nil {
		return err
	}
	stored, err := m.parseAsStored(r.Context(), g)
	if err != nil {
		return err
	}
	row, most := catalog.RuleGroup{Tenant: t, Namespace: g.Namespace, Name: g.Name, Definition: g.Definition()}, m.opts.Limits(t).RuleGroups
	err = m.change(w, r, t, spec.IgnoredSettings(g), func(rows []catalog.RuleGroup) ([]catalog.RuleGroup, error) {
		if err := m.checkTotalSize(g, rows); err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(rows, func(o catalog.RuleGroup) bool { return o.Namespace == g.Namespace && o.Name == g.Name }); i >= 0 {
			rows[i] = row
			return rows, nil
		}
		if most > 0 && int64(len(rows)) >= most {
			return nil, series.Errorf(series.ErrInvalid, "tenant %s has reached its limit of %d rule groups (limits.rule_groups)", t, most)
		}
		return append(rows, row), nil
	})
	if err == nil {
		m.parsed.Store(row, stored) // The next change needs its size while the catalog is locked.
	}
	return err
}

// checkTotalSize returns an error if a tenant's groups would be too large after g is stored.
func (m *Manager) checkTotalSize(g *spec.Group, rows []catalog.RuleGroup) error {
	total := g.Size
	for row, other := range m.parseStored(rows, m.view.Load().stored) {
		switch {
		case row.Namespace == g.Namespace && row.Name == g.Name:
		case other == nil:
			total += int64(len(row.Definition))
		default:
			total += other.Size
		}
	}
	if total > maxTenantBytes {
		return series.Errorf(series.ErrInvalid, "the rule groups of tenant %s would exceed the limit of %s in total: delete groups, or make them smaller", g.Tenant, human.Bytes(maxTenantBytes))
	}
	return nil
}

func (m *Manager) checkStorable(g *spec.Group) error {
	for _, name := range []string{g.Namespace, g.Name} {
		if len(name) > spec.MaxNameBytes || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) || name == "." || name == ".." {
			return series.Errorf(series.ErrInvalid, "invalid name %.60q: namespaces and group names must be at most %d bytes of printable UTF-8, other than . and ..", name, spec.MaxNameBytes)
		}
	}
	switch most := m.opts.Limits(g.Tenant).RulesPerGroup; {
	case len(g.ParsedRules) == 0:
		return series.Errorf(series.ErrInvalid, "group %q has no rules", g.Name)
	case most > 0 && int64(len(g.ParsedRules)) > most:
		return series.Errorf(series.ErrInvalid, "group %q has %d rules, exceeding the limit of %d (limits.rules_per_group)", g.Name, len(g.ParsedRules), most)
	case g.Interval != 0 && time.Duration(g.Interval) < minInterval:
		return series.Errorf(series.ErrInvalid, "group %q has an interval of %v, but the minimum is %v", g.Name, g.Interval, minInterval)
	case m.isFile(g.Tenant, g.Namespace):
		return errReadOnly(g.Namespace)
	}
	return nil
}

// parseAsStored returns the group that nodes will read from the catalog if g is stored.
func (m *Manager) parseAsStored(ctx context.Context, g *spec.Group) (*spec.Group, error) {
	stored, err := m.parse(ctx, []byte(g.Definition()), g.Tenant, g.Namespace, spec.StoredParser)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err != nil || stored.Definition() != g.Definition() {
		return nil, series.Errorf(series.ErrInvalid, "group %q cannot be stored, because it changes when it is written as YAML: check its strings for unusual characters", g.Name)
	}
	return stored, nil
}

func (m *Manager) isFile(t series.Tenant, namespace string) bool {
	return slices.ContainsFunc(m.settings.Load().Files, func(g *spec.Group) bool { return g.Tenant == t && g.Namespace == namespace })
}

func errReadOnly(namespace string) error {
	return errorf(http.StatusConflict, "namespace %q is a rule file, which cannot be changed through the API", namespace)
}

// serveDelete deletes a group, or all groups of a namespace.
func (m *Manager) serveDelete(w http.ResponseWriter, r *http.Request, t series.Tenant) error {
	namespace, name := r.PathValue("namespace"), r.PathValue("group")
	found := false // The catalog may repeat a change that has already been committed.
	return m.change(w, r, t, nil, func(rows []catalog.RuleGroup) ([]catalog.RuleGroup, error) {
		kept := slices.DeleteFunc(rows, func(g catalog.RuleGroup) bool { return g.Namespace == namespace && (name == "" || g.Name == name) })
		switch found = found || len(kept) < len(rows); {
		case found:
			return kept, nil
		case m.isFile(t, namespace):
			return nil, errReadOnly(namespace)
		case name == "":
			return nil, errNoGroups
		}
		return nil, errNoGroup
	})
}

// change leaves it to Run to update the view, as on other nodes, because that takes time for every group of every tenant. Requests
// that read groups update it first, so they see the change. Tenants does not, so a tenant's first and last group update it here.
func (m *Manager) change(w http.ResponseWriter, r *http.Request, t series.Tenant, warnings []string, f func([]catalog.RuleGroup) ([]catalog.RuleGroup, error)) error {
	firstOrLast := false
	err := m.opts.Catalog.ChangeRuleGroups(r.Context(), t, func(rows []catalog.RuleGroup) ([]catalog.RuleGroup, error) {
		next, err := f(rows)
		firstOrLast = firstOrLast || len(rows) == 0 || len(next) == 0
		return next, err
	})
	if err != nil {
		return err
	}
	if firstOrLast {
		_, _ = m.refresh(r.Context()) // If this fails, Run picks the change up later.
	}
	response := envelope.Success(nil)
	response.Warnings = warnings
	envelope.Write(w, http.StatusAccepted, response)
	return nil
}
