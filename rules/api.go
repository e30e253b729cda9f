package rules

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	promrules "github.com/prometheus/prometheus/rules"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/internal/envelope"
	"herringbone/rules/runner"
	"herringbone/rules/spec"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// Handler serves /api/v1/rules, /api/v1/alerts and /api/v1/alertmanagers as Prometheus does, /config/v1/rules as Mimir
// does, and the backfill endpoint. The caller checks permissions. tenantOf returns the tenants of a request. Only
// the endpoints of Prometheus support more than one.
func (m *Manager) Handler(tenantOf func(*http.Request) (series.TenantSet, error)) http.Handler {
	mux := http.NewServeMux()
	for pattern, serve := range map[string]func(http.ResponseWriter, *http.Request, series.TenantSet) error{
		"GET /api/v1/rules":                           m.serveRules,
		"GET /api/v1/alerts":                          m.serveAlerts,
		"GET /api/v1/alertmanagers":                   m.serveAlertmanagers,
		"POST " + BackfillPath:                        singleTenant(m.serveBackfill),
		"GET /config/v1/rules":                        singleTenant(m.serveDefinitions),
		"GET /config/v1/rules/{namespace}":            singleTenant(m.serveDefinitions),
		"GET /config/v1/rules/{namespace}/{group}":    singleTenant(m.serveDefinition),
		"POST /config/v1/rules/{namespace}":           singleTenant(m.serveSet),
		"DELETE /config/v1/rules/{namespace}":         singleTenant(m.serveDelete),
		"DELETE /config/v1/rules/{namespace}/{group}": singleTenant(m.serveDelete),
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			t, err := tenantOf(r)
			if err == nil {
				err = serve(w, r, t)
			}
			if err != nil {
				respondError(w, err)
			}
		})
	}
	return mux
}

// singleTenant adapts an endpoint that does not support multi-tenant requests.
func singleTenant(serve func(http.ResponseWriter, *http.Request, series.Tenant) error) func(http.ResponseWriter, *http.Request, series.TenantSet) error {
	return func(w http.ResponseWriter, r *http.Request, tenants series.TenantSet) error {
		if len(tenants) != 1 {
			return series.Errorf(series.ErrInvalid, "this endpoint supports only one tenant, but got %s", tenants)
		}
		return serve(w, r, tenants[0])
	}
}

func respondError(w http.ResponseWriter, err error) {
	code := status.Prepare(w, err)
	envelope.Write(w, code, envelope.Failure(status.Type(code), redact(err.Error())))
}

func respond(w http.ResponseWriter, code int, data any) error {
	envelope.Write(w, code, envelope.Success(data))
	return nil
}

// states returns the latest checkpoints of groups, whichever node evaluates them.
func (m *Manager) states(ctx context.Context, groups []*spec.Group) (map[string]*runner.Checkpoint, error) {
	own := map[string]*runner.Checkpoint{}
	var others []*spec.Group
	m.mu.Lock()
	for _, g := range groups {
		if r := m.runners[g.ID]; r != nil && r.Group().Deletion == g.Deletion {
			if c := r.Latest(); c != nil {
				current := *c
				current.Definition = "" // This node's version takes effect at the next slot.
				own[g.ID] = &current
			}
		} else {
			others = append(others, g)
		}
	}
	m.mu.Unlock()
	saved, err := m.findStates(ctx, others)
	for id, c := range saved {
		own[id] = c
	}
	return own, err
}

// evaluated returns the version of a group that a checkpoint, which may be nil, belongs to.
func evaluated(g *spec.Group, c *runner.Checkpoint) *spec.Group {
	if c == nil || c.Definition == "" || c.Definition == g.Definition() {
		return g
	}
	return g.WithDefinition(c.Definition)
}

// ruleFilter holds the parameters of /api/v1/rules.
type ruleFilter struct {
	url.Values
	kind          string
	selectors     [][]*labels.Matcher
	excludeAlerts bool
	limit         int
}

func (m *Manager) parseFilter(params url.Values) (f ruleFilter, err error) {
	f = ruleFilter{Values: params, kind: strings.ToLower(params.Get("type"))}
	if f.kind != "" && f.kind != "alert" && f.kind != "record" {
		return f, series.Errorf(series.ErrInvalid, "invalid parameter \"type\": must be alert or record")
	}
	if f.selectors, err = m.settings.Load().Parser.ParseMetricSelectors(params["match[]"]); err != nil {
		return f, series.Errorf(series.ErrInvalid, "invalid parameter \"match[]\": %w", err)
	}
	if f.excludeAlerts, err = strconv.ParseBool(cmp.Or(strings.ToLower(params.Get("exclude_alerts")), "false")); err != nil {
		return f, series.Errorf(series.ErrInvalid, "invalid parameter \"exclude_alerts\": must be true or false")
	}
	if params.Get("group_limit")+params.Get("group_next_token") != "" {
		if f.limit, err = strconv.Atoi(params.Get("group_limit")); err != nil || f.limit <= 0 {
			return f, series.Errorf(series.ErrInvalid, "invalid parameter \"group_limit\": must be a positive integer")
		}
	}
	return f, nil
}

func (f *ruleFilter) allows(param, value string) bool {
	return len(f.Values[param]) == 0 || slices.Contains(f.Values[param], value)
}

func (f *ruleFilter) matches(d spec.RuleDefinition) bool {
	if !f.allows("rule_name[]", d.Name()) || f.kind == "alert" && d.Alert == "" || f.kind == "record" && d.Record == "" {
		return false
	}
	return len(f.selectors) == 0 || slices.ContainsFunc(f.selectors, func(selector []*labels.Matcher) bool {
		return !slices.ContainsFunc(selector, func(m *labels.Matcher) bool { return !m.Matches(d.LabelSet.Get(m.Name)) })
	})
}

// page returns the groups to list, and the token for the next page.
func (f *ruleFilter) page(groups []*spec.Group) (page []*spec.Group, next string, err error) {
	if token := f.Get("group_next_token"); token != "" {
		i := slices.IndexFunc(groups, func(g *spec.Group) bool { return g.ID == token })
		if i < 0 {
			return nil, "", series.Errorf(series.ErrInvalid, "invalid parameter \"group_next_token\": the rule groups may have changed")
		}
		groups = groups[i:]
	}
	groups = slices.DeleteFunc(groups, func(g *spec.Group) bool {
		return !f.allows("file[]", g.Namespace) || !f.allows("rule_group[]", g.Name) || !slices.ContainsFunc(g.ParsedRules, f.matches)
	})
	if f.limit > 0 && len(groups) > f.limit {
		return groups[:f.limit], groups[f.limit].ID, nil
	}
	return groups, "", nil
}

func (m *Manager) serveRules(w http.ResponseWriter, r *http.Request, t series.TenantSet) error {
	f, err := m.parseFilter(r.URL.Query())
	if err != nil {
		return err
	}
	groups, err := m.evaluatedGroupsOf(r.Context(), t)
	if err != nil {
		return err
	}
	res := ruleDiscovery{RuleGroups: []tenantGroup{}}
	if groups, res.GroupNextToken, err = f.page(groups); err != nil {
		return err
	}
	states, err := m.states(r.Context(), groups)
	if err != nil {
		return err
	}
	for _, local := range groups {
		c := cmp.Or(states[local.ID], &runner.Checkpoint{})
		g := evaluated(local, c)
		out := &apiv1.RuleGroup{
			Name: g.Name, File: g.Namespace, Interval: g.Schedule(m.settings.Load()).Interval.Seconds(), Limit: g.Limit,
			EvaluationTime: c.Duration.Seconds(), LastEvaluation: c.Started, Rules: []apiv1.Rule{},
		}
		saved, warnings := c.ByKey(), m.groupWarnings(g)
		for _, d := range g.ParsedRules {
			if f.matches(d) {
				s := saved[d.Key]
				s.Warnings = slices.Concat(s.Warnings, s.Findings.Warnings(), warnings)
				if g != local {
					s.Warnings = append(s.Warnings, "this is the definition that was last evaluated, but this node's rule file differs: reload all nodes with the same files")
				}
				out.Rules = append(out.Rules, describeRule(&d, runner.RuleID(g, &d), s, f.excludeAlerts))
			}
		}
		res.RuleGroups = append(res.RuleGroups, tenantGroup{out, m.shownTenant(local)})
	}
	return respond(w, http.StatusOK, res)
}

// ruleDiscovery and alertDiscovery are the responses of Prometheus, with the tenant of each group or alert.
type ruleDiscovery struct {
	RuleGroups     []tenantGroup `json:"groups"`
	GroupNextToken string        `json:"groupNextToken,omitempty"`
}

type tenantGroup struct {
	*apiv1.RuleGroup
	Tenant series.Tenant `json:"tenant,omitempty"`
}

type alertDiscovery struct {
	Alerts []tenantAlert `json:"alerts"`
}

type tenantAlert struct {
	*apiv1.Alert
	Tenant series.Tenant `json:"tenant,omitempty"`
}

// shownTenant returns the tenant of a group, or nothing without multi-tenancy.
func (m *Manager) shownTenant(g *spec.Group) series.Tenant {
	if !m.opts.MultiTenant() {
		return ""
	}
	return g.Tenant
}

// recordingRule and alertingRule add the rule_id of RULE_RESULT, and warnings, to the responses of Prometheus.
type recordingRule struct {
	apiv1.RecordingRule
	ID       string   `json:"id"`
	Warnings []string `json:"warnings,omitempty"`
}

type alertingRule struct {
	apiv1.AlertingRule
	ID         string    `json:"id"`
	Warnings   []string  `json:"warnings,omitempty"`
	Notes      []string  `json:"notes,omitempty"`
	CannotFire bool      `json:"cannotFire,omitempty"`
	MissedAt   time.Time `json:"missedAt,omitzero"`
}

func describeRule(d *spec.RuleDefinition, id string, s runner.SavedRule, excludeAlerts bool) apiv1.Rule {
	health, state := promrules.HealthGood, promrules.StateInactive
	if s.Started.IsZero() {
		health, state = promrules.HealthUnknown, promrules.StateUnknown
	} else if s.Error != "" {
		health = promrules.HealthBad
	}
	if d.Record != "" {
		return recordingRule{apiv1.RecordingRule{
			Type: "recording", Name: d.Record, Query: d.Text, Labels: d.LabelSet,
			Health: health, LastError: redact(s.Error), EvaluationTime: s.Duration.Seconds(), LastEvaluation: s.Started,
		}, id, s.Warnings}
	}
	for i := range s.Alerts {
		state = max(state, s.Alerts[i].State())
	}
	out := apiv1.AlertingRule{
		Type: "alerting", Name: d.Alert, Query: d.Text, Labels: d.LabelSet, Annotations: d.AnnotationSet, State: state.String(),
		Duration: seconds(d.For), KeepFiringFor: seconds(d.KeepFiringFor),
		Health: health, LastError: redact(s.Error), EvaluationTime: s.Duration.Seconds(), LastEvaluation: s.Started,
	}
	if !excludeAlerts {
		out.Alerts = activeAlerts(s.Alerts)
	}
	f := s.Findings
	return alertingRule{AlertingRule: out, ID: id, Warnings: s.Warnings, Notes: f.Notes, CannotFire: len(f.CannotFire) > 0, MissedAt: f.MissedAt}
}

func seconds[D ~int64](d D) float64 { return float64(d) / 1e9 }

func activeAlerts(saved []runner.SavedAlert) []*apiv1.Alert {
	list := []*apiv1.Alert{}
	for _, a := range saved {
		if a.State() == promrules.StateInactive {
			continue
		}
		out := &apiv1.Alert{Labels: a.Labels, Annotations: a.Annotations, State: a.State().String(), ActiveAt: &a.ActiveAt, Value: a.Value}
		if !a.KeepFiringSince.IsZero() {
			out.KeepFiringSince = &a.KeepFiringSince
		}
		list = append(list, out)
	}
	return list
}

func (m *Manager) serveAlerts(w http.ResponseWriter, r *http.Request, t series.TenantSet) error {
	groups, err := m.evaluatedGroupsOf(r.Context(), t)
	if err != nil {
		return err
	}
	states, err := m.states(r.Context(), groups)
	if err != nil {
		return err
	}
	res := alertDiscovery{Alerts: []tenantAlert{}}
	for _, g := range groups {
		saved := states[g.ID].ByKey()
		for _, d := range evaluated(g, states[g.ID]).ParsedRules {
			for _, a := range activeAlerts(saved[d.Key].Alerts) {
				res.Alerts = append(res.Alerts, tenantAlert{a, m.shownTenant(g)})
			}
		}
	}
	return respond(w, http.StatusOK, res)
}

// serveAlertmanagers does not show the destinations to tenants, because they are the administrator's configuration.
func (m *Manager) serveAlertmanagers(w http.ResponseWriter, _ *http.Request, t series.TenantSet) error {
	var active, dropped []*url.URL
	if len(t) == 1 && !m.opts.MultiTenant() {
		active, dropped = m.notifier.Alertmanagers(m.opts.Limits(t[0]).Alertmanager)
	}
	targets := func(urls []*url.URL) []*apiv1.AlertmanagerTarget {
		list := []*apiv1.AlertmanagerTarget{}
		for _, u := range urls {
			list = append(list, &apiv1.AlertmanagerTarget{URL: u.Redacted()})
		}
		return list
	}
	return respond(w, http.StatusOK, apiv1.AlertmanagerDiscovery{
		ActiveAlertmanagers: targets(active), DroppedAlertmanagers: targets(dropped),
	})
}
