package rules

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/internal/human"
	"herringbone/rules/runner"
	"herringbone/rules/spec"
	"herringbone/storage/reason"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// ReplayPath is the endpoint that evaluates alerting rules over stored history.
const ReplayPath = "/api/v1/rules/replay"

const defaultReplayAlerts, maxReplayAlerts = 50, 10_000

// maxReplayWait is how long a request waits for the other replays of its tenant.
const maxReplayWait = 30 * time.Second

// ReplayLine is a line of the response to a replay request. One of its fields is set. The last line has Summary or Error.
type ReplayLine struct {
	Progress *ReplayProgress  `json:"progress,omitempty"`
	Rule     *runner.Replayed `json:"rule,omitempty"`
	Summary  *ReplaySummary   `json:"summary,omitempty"`
	Error    string           `json:"error,omitempty"`
}

// ReplayProgress counts the evaluations of all rules of a request.
type ReplayProgress struct {
	Done  int `json:"done"`
	Total int `json:"total"`
}

// ReplaySummary counts rules.
type ReplaySummary struct {
	Rules      int `json:"rules"`
	Fired      int `json:"fired"`
	Different  int `json:"different"`
	Failed     int `json:"failed"`
	Incomplete int `json:"incomplete"`
	Warned     int `json:"warned"`
}

func (s *ReplaySummary) add(r *runner.Replayed) {
	s.Rules++
	s.Fired += min(r.FiredAlerts, 1)
	s.Different += min(r.DifferentAlerts, 1)
	s.Failed += min(len(r.Failures), 1)
	s.Incomplete += min(len(r.Incomplete), 1)
	s.Warned += min(len(r.Warnings), 1)
}

// ReplayHandler serves ReplayPath. The caller checks permissions. scopeOf returns what a request may read.
func (m *Manager) ReplayHandler(scopeOf func(*http.Request) (series.TenantSet, restrict.Filter, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tenants, filter, err := scopeOf(r)
		if err == nil {
			serve := func(w http.ResponseWriter, r *http.Request, t series.Tenant) error {
				return m.serveReplay(w, r, t, filter)
			}
			err = singleTenant(serve)(w, r, tenants)
		}
		if err != nil {
			respondError(w, err)
		}
	})
}

// serveReplay returns an error only before it has begun to respond.
func (m *Manager) serveReplay(w http.ResponseWriter, r *http.Request, t series.Tenant, filter restrict.Filter) error {
	ctx := r.Context()
	waiting, cancel := context.WithTimeout(ctx, maxReplayWait)
	defer cancel()
	if m.replaying.Acquire(waiting, t, 1) != nil { // Before parsing, so that a waiting request holds no group.
		return cmp.Or(ctx.Err(), series.Errorf(series.ErrOverload, "another replay of this tenant is still running: retry later"))
	}
	defer m.replaying.Release(t, 1)
	replays, err := m.planReplays(w, r, t, filter)
	if err != nil {
		return err
	}

	w.Header().Set("Content-Type", "application/x-ndjson")
	encoder, controller := json.NewEncoder(w), http.NewResponseController(w)
	send := func(line ReplayLine) { // If the client has left, ctx ends.
		_ = encoder.Encode(line)
		_ = controller.Flush()
	}
	var progress ReplayProgress
	var summary ReplaySummary
	for _, p := range replays {
		progress.Total += p.Slots(m.settings.Load())
	}
	send(ReplayLine{Progress: &progress})
	for _, p := range replays {
		p.Progress = func(slots int) {
			progress.Done += slots
			send(ReplayLine{Progress: &progress})
		}
		result := p.Run(ctx, m.env, host{m})
		if ctx.Err() != nil {
			send(ReplayLine{Error: "the replay was cancelled"})
			return nil
		}
		redactReplay(result)
		summary.add(result)
		send(ReplayLine{Rule: result})
	}
	send(ReplayLine{Summary: &summary})
	return nil
}

func redactReplay(r *runner.Replayed) {
	r.Incomplete = redact(r.Incomplete)
	for i := range r.Failures {
		r.Failures[i].Message = redact(r.Failures[i].Message)
	}
	for i := range r.Reasons {
		why := &r.Reasons[i]
		if text := redact(why.Text); text != why.Text && why.Kind == reason.Undetermined {
			why.Text = reason.UndeterminedText(human.Truncate(why.Expr, spec.MaxErrorBytes), text)
		}
	}
}

// planReplays returns a replay for each rule that a request selects. A restricted caller learns nothing of the loaded rules.
func (m *Manager) planReplays(w http.ResponseWriter, r *http.Request, t series.Tenant, filter restrict.Filter) ([]*runner.Replay, error) {
	params, err := parseReplayParams(r.URL.Query())
	if err != nil {
		return nil, err
	}
	var loaded []*spec.Group
	if !filter.Restricts() {
		if loaded, err = m.evaluatedGroupsOf(r.Context(), []series.Tenant{t}); err != nil {
			return nil, err
		}
	}
	g, err := m.replayedGroup(w, r, t, filter, loaded)
	if err != nil {
		return nil, err
	}
	s := m.settings.Load()
	graph := runner.NewGraph(loaded, s)
	var replays []*runner.Replay
	for i := range g.ParsedRules {
		d := &g.ParsedRules[i]
		if !params.selects(i, d) {
			continue
		}
		p := &runner.Replay{Group: g, Index: i, For: time.Duration(d.For), Filter: filter, Graph: graph, MaxAlerts: params.limit}
		if !slices.Contains(loaded, g) {
			p.Group = identify(g, loaded, d.Key)
		}
		p.Compare = slices.ContainsFunc(loaded, func(o *spec.Group) bool { return o.ID == p.Group.ID && hasRule(o, d.Key) })
		if params.holdFor != nil {
			p.For = *params.holdFor
		}
		sc := p.Group.Schedule(s)
		p.First, p.Last = sc.After(params.start.Add(-1)), sc.AtOrBefore(params.end)
		p.UntilNow = p.Last.Equal(sc.AtOrBefore(params.now))
		if p.First.After(p.Last) {
			return nil, series.Errorf(series.ErrInvalid, "the group has no evaluation between start and end, because its interval is %v", model.Duration(sc.Interval))
		}
		if p.Slots(s) > runner.MaxReplaySlots {
			return nil, errorf(http.StatusUnprocessableEntity, "rule %q would need over %d evaluations: choose a shorter range", d.Alert, runner.MaxReplaySlots)
		}
		replays = append(replays, p)
	}
	if len(replays) == 0 {
		return nil, errorf(http.StatusNotFound, "group %.255q has no such alerting rule", g.Name)
	}
	return replays, nil
}

// replayedGroup returns the loaded group that a request names, or else the one in its body.
func (m *Manager) replayedGroup(w http.ResponseWriter, r *http.Request, t series.Tenant, filter restrict.Filter, loaded []*spec.Group) (*spec.Group, error) {
	params := r.URL.Query()
	switch hasBody := r.ContentLength != 0; {
	case hasBody == params.Has("group"):
		return nil, series.Errorf(series.ErrInvalid, "either name a loaded group with the parameters \"file\" and \"group\", or send a group as YAML")
	case hasBody:
		g, err := m.readGroup(w, r, t, params.Get("file"))
		if err != nil {
			return nil, err
		}
		return g.WithDeletion(m.opts.Deletions()[t]), nil
	case filter.Restricts():
		return nil, errorf(http.StatusForbidden, "a caller who is restricted by label cannot replay loaded rules: send the group as YAML")
	}
	i := slices.IndexFunc(loaded, func(g *spec.Group) bool { return g.Namespace == params.Get("file") && g.Name == params.Get("group") })
	if i < 0 {
		return nil, errNoGroup
	}
	return loaded[i], nil
}

// replayParams are the parameters of a replay request, other than those that name the group.
type replayParams struct {
	start, end, now time.Time
	alerts          []string
	index           int // -1 for any.
	limit           int
	holdFor         *time.Duration
}

func (p *replayParams) selects(index int, d *spec.RuleDefinition) bool {
	return d.Alert != "" && (p.index < 0 || p.index == index) && (len(p.alerts) == 0 || slices.Contains(p.alerts, d.Alert))
}

func parseReplayParams(params url.Values) (p replayParams, err error) {
	now := time.Now()
	p = replayParams{end: now, now: now, alerts: params["alert"], index: -1, limit: defaultReplayAlerts}
	if p.start, err = timeParam(params, "start"); err != nil {
		return p, err
	}
	if params.Has("end") {
		if p.end, err = timeParam(params, "end"); err != nil {
			return p, err
		}
	}
	if p.end.After(now) {
		p.end = now
	}
	if p.start.After(p.end) {
		return p, series.Errorf(series.ErrInvalid, "invalid parameter \"start\": must not be after end, or in the future")
	}
	for name, n := range map[string]*int{"rule": &p.index, "limit": &p.limit} {
		if !params.Has(name) {
			continue
		}
		if *n, err = strconv.Atoi(params.Get(name)); err != nil || *n < 0 || *n > maxReplayAlerts {
			return p, series.Errorf(series.ErrInvalid, "invalid parameter %q: must be an integer between 0 and %d", name, maxReplayAlerts)
		}
	}
	if params.Has("for") {
		d, err := model.ParseDuration(params.Get("for"))
		if err != nil {
			return p, series.Errorf(series.ErrInvalid, "invalid parameter \"for\": %w", spec.Shorten(err))
		}
		p.holdFor = new(time.Duration(d))
	}
	return p, nil
}

func timeParam(params url.Values, name string) (time.Time, error) {
	const maxSeconds = 1e11
	text := params.Get(name)
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && seconds >= 0 && seconds < maxSeconds {
		return time.UnixMilli(int64(seconds * 1000)), nil
	}
	if t, err := time.Parse(time.RFC3339Nano, text); err == nil && t.Unix() >= 0 {
		return t, nil
	}
	return time.Time{}, series.Errorf(series.ErrInvalid, "invalid parameter %q: must be a time after 1970, in Unix seconds or RFC 3339", name)
}
