package queries

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/storage/series"
)

// The values of Ranking.Group.
const groupByQuery, groupBySource, groupByPanel = "query", "source", "panel"

// Ranking selects the most expensive finished queries, in two steps: each node computes its Tracker.Totals, and Merge ranks
// them. Only the second step has a limit, because a query that is spread over many nodes need not be near the top on any.
type Ranking struct {
	Group  string        `json:"group"`
	Window time.Duration `json:"window"`

	by    Order
	limit int
}

// ParseRanking reads the parameters of /api/v1/status/top_queries. Errors wrap series.ErrInvalid.
func ParseRanking(r *http.Request) (k Ranking, err error) {
	k = Ranking{Group: cmp.Or(r.FormValue("group"), groupByQuery), Window: Window, by: cmp.Or(Order(r.FormValue("by")), bySeconds)}
	if orders := []Order{bySeconds, byCount, byLongest, bySamples, byMemory}; !slices.Contains(orders, k.by) {
		return k, series.Errorf(series.ErrInvalid, `parameter "by" must be one of %v`, orders)
	}
	if text := r.FormValue("window"); text != "" {
		d, err := model.ParseDuration(text)
		if err != nil || d <= 0 || time.Duration(d) > Window {
			return k, series.Errorf(series.ErrInvalid, `parameter "window" must be a duration of at most %v`, model.Duration(Window))
		}
		k.Window = time.Duration(d)
	}
	if k.limit, err = limit(r, "limit", usualTop); err != nil {
		return k, err
	}
	if !slices.Contains([]string{groupByQuery, groupBySource, groupByPanel}, k.Group) {
		return k, series.Errorf(series.ErrInvalid, `parameter "group" must be query, source or panel`)
	}
	return k, nil
}

// Totals returns all sums of this node that a viewer may see.
func (t *Tracker) Totals(v Viewer, k Ranking) Top {
	if k.Group == groupByQuery {
		return t.Top(v, k.by, k.Window, math.MaxInt)
	}
	return t.TopSources(v, k.by, k.Window, math.MaxInt, k.Group == groupByPanel)
}

// Merge adds up the totals that nodes have returned for one viewer, and keeps the greatest. It modifies their sums.
func (k Ranking) Merge(nodes []Top) Top {
	type key struct {
		tenant, query string
		kind          Kind
		width, step   float64
		owner         Source
	}
	merged, byKey := Top{Since: time.Now().Unix(), Queries: []*Sum{}}, map[key]*Sum{}
	for _, node := range nodes {
		merged.Since = min(merged.Since, node.Since)
		merged.Pruned = merged.Pruned || node.Pruned
		for _, s := range node.Queries {
			id := key{tenant: s.Tenant, query: s.Query, kind: s.Kind, width: s.Range, step: s.Step}
			if k.Group != groupByQuery {
				id.owner = s.Source.withoutForwardedFor()
			}
			if same := byKey[id]; same != nil {
				same.add(s)
			} else {
				byKey[id] = s
				merged.Queries = append(merged.Queries, s)
			}
		}
	}
	merged.keepGreatest(k.by, k.limit)
	return merged
}

func (t *Top) keepGreatest(by Order, n int) {
	slices.SortFunc(t.Queries, func(a, b *Sum) int {
		return cmp.Or(cmp.Compare(b.by(by), a.by(by)), cmp.Compare(a.Query, b.Query))
	})
	t.Queries = t.Queries[:min(n, len(t.Queries))]
}
