package config

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// BlockedQuery is an entry of a tenant's blocked_queries. A read is blocked if it meets all conditions that are set.
type BlockedQuery struct {
	// Regular expression that matches any part of the query's text.
	Query string `yaml:"query,omitempty"`
	// UID of a Grafana dashboard.
	Dashboard string `yaml:"dashboard,omitempty"`
	// ID of a panel of that dashboard.
	Panel string `yaml:"panel,omitempty"`
	// Regular expression that matches any part of the User-Agent header.
	UserAgent string `yaml:"user_agent,omitempty"`
	// Shown to the caller.
	Reason string `yaml:"reason"`
}

// Every read of the tenant is compared with every entry.
const (
	maxBlockedQueries = 100
	maxBlockedText    = 4 << 10
)

// Blocked compiles blocked_queries. Errors wrap series.ErrInvalid.
func (s TenantSettings) Blocked() ([]limits.BlockedQuery, error) {
	if n := len(s.BlockedQueries); n > maxBlockedQueries {
		return nil, series.Errorf(series.ErrInvalid, "blocked_queries has %d entries, but the limit is %d", n, maxBlockedQueries)
	}
	var list []limits.BlockedQuery
	for i, b := range s.BlockedQueries {
		text, textErr := optionalPattern("query", b.Query)
		agent, agentErr := optionalPattern("user_agent", b.UserAgent)
		if err := errors.Join(b.validate(), textErr, agentErr); err != nil {
			return nil, series.Errorf(series.ErrInvalid, "blocked_queries[%d]: %w", i, err)
		}
		list = append(list, limits.BlockedQuery{Text: text, Agent: agent, Dashboard: b.Dashboard, Panel: b.Panel, Reason: b.Reason})
	}
	return list, nil
}

func (b BlockedQuery) validate() error {
	switch {
	case b.Panel != "" && b.Dashboard == "":
		return errors.New("panel requires dashboard, because other dashboards have panels with the same ID")
	case b.Query == "" && b.Dashboard == "" && b.UserAgent == "":
		return errors.New("set at least one of query, dashboard and user_agent")
	case strings.TrimSpace(b.Reason) == "":
		return errors.New("set a reason, which is shown to the caller")
	case max(len(b.Dashboard), len(b.Panel)) > queries.MaxHeaderLength:
		return fmt.Errorf("dashboard and panel can have at most %d bytes", queries.MaxHeaderLength)
	case max(len(b.Query), len(b.UserAgent), len(b.Reason)) > maxBlockedText:
		return fmt.Errorf("query, user_agent and reason can have at most %d bytes", maxBlockedText)
	}
	return nil
}

func optionalPattern(key, pattern string) (*regexp.Regexp, error) {
	if pattern == "" {
		return nil, nil
	}
	re, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return re, nil
}
