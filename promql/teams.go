package promql

import (
	"context"
	"errors"
	"maps"
	"net/http"

	"github.com/prometheus/prometheus/model/labels"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/storage/budget"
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
	ctx, response := r.Context(), apiv1.Response{Status: "success"}
	counts, err := a.opts.CountTeams(ctx, tenants[0], l.Label, s.selectors)
	if errors.Is(err, errors.ErrUnsupported) {
		response.Warnings = []string{"the counts are estimated from recent samples, because " + err.Error()}
		counts, err = a.estimateTeams(ctx, &s, l.Label)
	}
	if err != nil {
		a.respondSourceError(w, r, limits.WrapTimeout(ctx, err))
		return
	}
	// CountTeams ignores the caller's filter, so a team is shown only if the caller can read all its series.
	filter := limits.FilterOf(ctx)
	maps.DeleteFunc(counts, func(value string, _ int) bool {
		return !filter.Covers(restrict.New([]*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, l.Label, value)}))
	})
	response.Data = teamsCardinality{Label: l.Label, TeamCount: len(counts), MaxTeams: l.MaxTeams, Teams: l.Closest(maps.All(counts), s.limit)}
	a.write(w, r, http.StatusOK, response)
}

// estimateTeams counts the selected series that have recent samples, by their value of a label.
func (a *API) estimateTeams(ctx context.Context, s *selection, label string) (map[string]int, error) {
	if a.opts.SeriesIdle > 0 {
		s.minT = s.maxT - a.opts.SeriesIdle.Milliseconds()
	}
	counts := map[string]int{}
	err := a.eachSeries(ctx, s, func(ls labels.Labels) error {
		value := ls.Get(label)
		if counts[value] == 0 {
			if err := budget.Reserve(ctx, pairBytes+int64(ls.ByteSize())); err != nil { // The key retains all labels.
				return err
			}
		}
		counts[value]++
		return nil
	})
	return counts, err
}
