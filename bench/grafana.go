package main

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/storage/series"
)

// This file turns a dashboard into the requests that Grafana would send.

// panelQuery is one query of a dashboard, with its variables.
type panelQuery struct {
	Expr    string
	Instant bool
}

// grafanaPanel is a panel, a row of panels or a whole dashboard.
type grafanaPanel struct {
	Panels  []grafanaPanel
	Targets []panelQuery
}

func (p grafanaPanel) queries() []panelQuery {
	all := slices.DeleteFunc(slices.Clone(p.Targets), func(q panelQuery) bool { return q.Expr == "" })
	for _, child := range p.Panels {
		all = append(all, child.queries()...)
	}
	return all
}

// readDashboard returns the queries of a dashboard in Grafana's JSON format.
func readDashboard(path string) ([]panelQuery, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var dashboard grafanaPanel
	if err := json.Unmarshal(text, &dashboard); err != nil {
		return nil, series.Errorf(series.ErrInvalid, "%s: %w", path, err)
	}
	queries := dashboard.queries()
	if len(queries) == 0 {
		return nil, series.Errorf(series.ErrInvalid, "%s: the dashboard has no PromQL queries", path)
	}
	return queries, nil
}

// hostPanels is the host dashboard of the fleet benchmark, with ranges that follow the step.
func hostPanels(metrics []string) (queries []panelQuery) {
	for _, expr := range hostDashboard(metrics, "$node") {
		queries = append(queries, panelQuery{Expr: strings.ReplaceAll(expr, "[5m]", "[$__rate_interval]")})
	}
	return queries
}

// roundSteps are the steps that Grafana chooses from.
var roundSteps = []time.Duration{
	time.Second, 2 * time.Second, 5 * time.Second, 10 * time.Second, 15 * time.Second, 20 * time.Second, 30 * time.Second,
	time.Minute, 2 * time.Minute, 5 * time.Minute, 10 * time.Minute, 15 * time.Minute, 20 * time.Minute, 30 * time.Minute,
	time.Hour, 2 * time.Hour, 3 * time.Hour, 6 * time.Hour, 12 * time.Hour, 24 * time.Hour,
}

// dashboardView is one load of a dashboard.
type dashboardView struct {
	host           string
	end            time.Time
	span           time.Duration
	scrapeInterval time.Duration
}

// step returns the step of a panel that is 1,000 pixels wide.
func (v dashboardView) step() time.Duration {
	perPixel := v.span / 1000
	nearest := slices.MinFunc(roundSteps, func(a, b time.Duration) int { return int((a - perPixel).Abs() - (b - perPixel).Abs()) })
	return max(nearest, v.scrapeInterval)
}

var dashboardVariable = regexp.MustCompile(`\$\w+|\$\{\w+\}`)

// requests returns one request per query. Unknown variables are left as they are.
func (v dashboardView) requests(queries []panelQuery) []question {
	step := v.step()
	variables := map[string]string{
		"node": v.host, "instance": v.host, "job": "node",
		"__interval": model.Duration(step).String(), "__range": model.Duration(v.span).String(),
		"__rate_interval": model.Duration(max(step+v.scrapeInterval, 4*v.scrapeInterval)).String(),
	}
	requests := make([]question, len(queries))
	for i, q := range queries {
		expr := dashboardVariable.ReplaceAllStringFunc(q.Expr, func(name string) string {
			if value, ok := variables[strings.Trim(name, "${}")]; ok {
				return value
			}
			return name
		})
		if q.Instant {
			requests[i] = instantQuery(expr, v.end)
		} else {
			requests[i] = rangeQuery(expr, v.end.Add(-v.span).Truncate(step), v.end.Truncate(step), step)
		}
	}
	return requests
}

func (v dashboardView) String() string {
	return fmt.Sprintf("%v at a step of %v", model.Duration(v.span), model.Duration(v.step()))
}
