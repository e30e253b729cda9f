package engine

import (
	"errors"

	"herringbone/promql/columnar"
)

// Refresh says whether repeating a range query would use the results cache, even if this request has bypassed it.
type Refresh struct {
	Cached  bool   `json:"cached"`
	Because string `json:"because,omitempty"` // Why it would not.
}

// explainRefresh applies the cache's conditions to a result of the columnar engine.
func (q *query) explainRefresh(answer columnar.Answer, p *plan) {
	if q.explain == nil || q.parsed == nil {
		return
	}
	result := newCacheResult(answer)
	reasons := []error{q.engine.keeps(QueryOptions{}, q.parsed), result.checkSteady()}
	if p.needsDropped() {
		reasons = append(reasons, errSamplesDropped)
	}
	if cache := q.engine.Results; cache != nil && !cache.fits(sizeOf(result.Matrix)) {
		reasons = append(reasons, errTooLarge)
	}
	q.explain.mu.Lock()
	defer q.explain.mu.Unlock()
	q.explain.uncacheable = errors.Join(reasons...)
}

// refresh requires x.mu.
func (x *Explanation) refresh() *Refresh {
	switch {
	case x.evaluator == byPrometheus:
		return &Refresh{Because: "the query is evaluated by the Prometheus engine"}
	case x.uncacheable != nil:
		return &Refresh{Because: oneLine(x.uncacheable)}
	}
	return &Refresh{Cached: true}
}
