package limits

import (
	"context"
	"fmt"
	"net/http"
	"regexp"

	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// BlockedQuery rejects the reads that meet all of its conditions. An empty condition matches any read.
type BlockedQuery struct {
	Text, Agent      *regexp.Regexp
	Dashboard, Panel string
	Reason           string
}

func (b *BlockedQuery) matches(text string, from queries.Source) bool {
	equals := func(want, got string) bool { return want == "" || want == got }
	contains := func(want *regexp.Regexp, got string) bool { return want == nil || want.MatchString(got) }
	return equals(b.Dashboard, from.Dashboard) && equals(b.Panel, from.Panel) && contains(b.Agent, from.Agent) && contains(b.Text, text)
}

// checkBlocked returns an error if any tenant of a read blocks it. Rules are exempt, so that a broad pattern cannot silence
// alerts. A part of a query has been checked by its coordinator, which alone knows the source.
func (g *Limiter) checkBlocked(ctx context.Context, r *Request) error {
	for _, t := range r.Tenants {
		for _, b := range g.opts.Of(t).BlockedQueries {
			from := queries.SourceOf(ctx)
			if exempt := r.Part || from.RuleGroup != ""; !exempt && b.matches(r.Text, from) {
				return &blockedError{tenant: t, reason: b.Reason}
			}
		}
	}
	return nil
}

type blockedError struct {
	tenant series.Tenant
	reason string
}

func (e *blockedError) Error() string {
	return fmt.Sprintf("the query is blocked by an administrator (blocked_queries for tenant %s): %s", e.tenant, e.reason)
}

// HTTPStatus is used by status.Of.
func (*blockedError) HTTPStatus() int { return http.StatusUnprocessableEntity }

func (*blockedError) Unwrap() error { return queries.ErrBlocked }
