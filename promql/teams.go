package promql

import (
	"errors"
	"maps"
	"net/http"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/limits"
	"herringbone/storage/restrict"
)

const defaultTeamsLimit = 20

type teamsCardinality struct {
	Label     string             `json:"label"`
	TeamCount int                `json:"teamCount"`
	MaxTeams  int64              `json:"maxTeams"`
	Teams     []limits.TeamUsage `json:"teams"`
}

// serveTeams is /api/v1/cardinality/teams.
func (a *API) serveTeams(w http.ResponseWriter, r *http.Request) {
	s, err := a.selection(r, "selector", "limit", defaultTeamsLimit)
	tenants := limits.TenantsOf(r.Context())
	if err == nil && len(tenants) != 1 {
		err = errors.New("limits per team belong to one tenant, but the request names several")
	}
	if err != nil {
		a.respondError(w, r, http.StatusBadRequest, badData, err)
		return
	}
	l := a.opts.Limits.TeamLimits(tenants[0])
	if l.Label == "" {
		a.respond(w, r, teamsCardinality{Teams: []limits.TeamUsage{}})
		return
	}
	ctx := r.Context()
	counts, err := a.opts.CountTeams(ctx, tenants[0], l.Label, s.selectors)
	if err != nil {
		a.respondSourceError(w, r, limits.WrapTimeout(ctx, err))
		return
	}
	// CountTeams ignores the caller's filter, so a team is shown only if the caller can read all its series.
	filter := limits.FilterOf(ctx)
	maps.DeleteFunc(counts, func(value string, _ int) bool {
		return !filter.Covers(restrict.New([]*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, l.Label, value)}))
	})
	a.respond(w, r, teamsCardinality{Label: l.Label, TeamCount: len(counts), MaxTeams: l.MaxTeams, Teams: l.Closest(maps.All(counts), s.limit)})
}
