package promql

import (
	"net/http"
	"slices"
	"strings"

	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/promql/queryable"
	"herringbone/storage/series"
)

// serveMetadata answers the metadata of metrics. Prometheus takes it from its
// scrape targets, we take it from what senders wrote.
func (a *API) serveMetadata(w http.ResponseWriter, r *http.Request) {
	limit, err := parseLimit(r, "limit", -1)
	if err != nil {
		a.respondError(w, r, http.StatusBadRequest, badData, err)
		return
	}
	perMetric, err := parseLimit(r, "limit_per_metric", -1)
	if err != nil {
		a.respondError(w, r, http.StatusBadRequest, badData, err)
		return
	}
	if a.opts.Metadata == nil {
		a.respond(w, r, struct{}{})
		return
	}
	tenants, err := queryable.TenantsOf(r.Context(), "")
	if err != nil {
		a.respondSourceError(w, r, err)
		return
	}
	all, err := queryable.Tenants{Metadatas: a.opts.Metadata}.Metadata(r.Context(), tenants, r.FormValue("metric"), limit)
	if err != nil {
		a.respondSourceError(w, r, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err := writeResponse(w, &apiv1.Response{Status: "success", Data: byMetric(all, limit, perMetric)}); err != nil {
		panic(http.ErrAbortHandler) // Its status is out.
	}
}

// metadataGroups has the entries of each metric, sorted by metric. No group is empty.
type metadataGroups [][]series.Metadata

// byMetric sorts all and groups it by metric: at most limit of them if it is not negative, each with at most perMetric entries
// if that is positive.
func byMetric(all []series.Metadata, limit, perMetric int) (groups metadataGroups) {
	slices.SortStableFunc(all, func(a, b series.Metadata) int { return strings.Compare(a.Metric, b.Metric) })
	for len(all) > 0 && len(groups) != limit {
		n := 1
		for n < len(all) && all[n].Metric == all[0].Metric {
			n++
		}
		group := all[:n]
		if perMetric > 0 {
			group = group[:min(n, perMetric)]
		}
		groups, all = append(groups, group), all[n:]
	}
	return groups
}

// metadata writes an object with an array for each metric.
func (s jsonStream) metadata(groups metadataGroups) {
	escaped := func(text string) { s.WriteVal(text) }
	entry := func(m *series.Metadata) {
		s.WriteRaw(`{"type":`)
		s.text(m.Type, escaped)
		s.WriteRaw(`,"unit":`)
		s.text(m.Unit, escaped)
		s.WriteRaw(`,"help":`)
		s.text(m.Help, escaped)
		s.WriteRaw(`}`)
	}
	s.WriteObjectStart()
	for i, group := range groups {
		if i > 0 {
			s.WriteMore()
		}
		s.text(group[0].Metric, escaped)
		s.WriteRaw(`:`)
		array(s, group, entry)
	}
	s.WriteObjectEnd()
}
