package rules

import (
	"errors"
	"net/http"
	"slices"
	"strconv"
	"time"

	"herringbone/rules/runner"
	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// BackfillPath is the endpoint that computes part of the history of a recording rule.
const BackfillPath = "/api/v1/rules/backfill"

// MaxBackfillSteps is the maximum number of evaluations per backfill request.
const MaxBackfillSteps = 1000

// Backfilled is the response to a backfill request.
type Backfilled struct {
	Next     int64    `json:"next"`    // The start of the next request, in milliseconds. After end if the range is complete.
	Samples  int      `json:"samples"` // Stored by this request, including staleness markers.
	Warnings []string `json:"warnings,omitempty"`
}

// serveBackfill evaluates a rule at the first timestamps between start and end at which its group would have written
// samples. Repeating a request is harmless.
func (m *Manager) serveBackfill(w http.ResponseWriter, r *http.Request, t series.Tenant) error {
	if m.opts.Sink == nil {
		return series.Errorf(series.ErrNotReady, "this node does not have the ingest role")
	}
	params, n := r.URL.Query(), map[string]int64{}
	for name, most := range map[string]int64{"rule": maxGroupBytes, "steps": MaxBackfillSteps, "start": time.Now().UnixMilli(), "end": time.Now().Add(time.Hour).UnixMilli()} {
		var err error
		if n[name], err = strconv.ParseInt(params.Get(name), 10, 64); err != nil || n[name] < 0 || n[name] > most {
			return series.Errorf(series.ErrInvalid, "invalid parameter %q: must be an integer between 0 and %d", name, most)
		}
	}
	g, err := m.readGroup(w, r, t, params.Get("file"))
	if err != nil {
		return err
	}
	if n["rule"] >= int64(len(g.ParsedRules)) || g.ParsedRules[n["rule"]].Record == "" {
		return series.Errorf(series.ErrInvalid, "invalid parameter \"rule\": must be the index of a recording rule in the group")
	}
	groups, err := m.groupsOf(r.Context(), t)
	if err != nil {
		return err
	}
	g = identify(g.WithDeletion(m.opts.Deletions()[t]), groups, g.ParsedRules[n["rule"]].Key)
	sc := g.Schedule(m.settings.Load())
	// A year is added and subtracted so that the arithmetic also holds in the first interval after 1970.
	shift := (365*24*time.Hour/sc.Interval + 1) * sc.Interval
	first := sc.After(time.UnixMilli(n["start"]).Add(sc.Offset).Add(shift - 1)).Add(-shift).Add(-sc.Offset).Truncate(time.Millisecond)
	var stored runner.BackfillResult
	if end := time.UnixMilli(n["end"]); !first.After(end) {
		steps := min(max(n["steps"], 1), int64(end.Sub(first)/sc.Interval)+1)
		part := runner.BackfillPart{Group: g, Rule: int(n["rule"]), First: first, Steps: int(steps), Step: sc.Interval, End: end}
		stored, err = runner.Backfill(r.Context(), m.env, host{m}, part)
		if partial := stored.Steps > 0 && runner.Temporary(err); err != nil && !partial {
			return withBackfillStatus(err)
		}
	}
	return respond(w, http.StatusOK, Backfilled{Next: first.UnixMilli() + int64(stored.Steps)*sc.Interval.Milliseconds(), Samples: stored.Samples, Warnings: stored.Warnings})
}

func withBackfillStatus(err error) error {
	if _, is := errors.AsType[runner.QueryError](err); is {
		return httpError{err, http.StatusUnprocessableEntity}
	}
	if _, is := errors.AsType[runner.HiddenError](err); is {
		return httpError{err, http.StatusConflict}
	}
	return err
}

// identify returns a group with the ID and the timestamps of the running group that has the same name and rule, even if the path of its file
// is spelled differently. Otherwise, backfilled and evaluated samples would be interleaved.
func identify(g *spec.Group, running []*spec.Group, key string) *spec.Group {
	i := slices.IndexFunc(running, func(o *spec.Group) bool { return o.Name == g.Name && o.Namespace == g.Namespace })
	if i < 0 {
		i = slices.IndexFunc(running, func(o *spec.Group) bool { return o.Name == g.Name && hasRule(o, key) })
	}
	own := *g
	if own.FromFile = true; i >= 0 {
		own.FromFile, own.Namespace, own.ID = running[i].FromFile, running[i].Namespace, running[i].ID
	}
	return &own
}

func hasRule(g *spec.Group, key string) bool {
	return slices.ContainsFunc(g.ParsedRules, func(d spec.RuleDefinition) bool { return d.Key == key })
}
