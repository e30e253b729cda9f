package main

import (
	"cmp"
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
	Expr     string
	Instant  bool
	Interval string // The minimum step, if it is a duration.
}

// grafanaPanel is a panel, a row of panels or a whole dashboard.
type grafanaPanel struct {
	Panels   []grafanaPanel
	Targets  []panelQuery
	Interval string // For the targets that have none.
}

// dashboard is a set of queries that are sent together.
type dashboard struct {
	queries   []panelQuery
	variables []grafanaVariable
}

func (p grafanaPanel) queries() []panelQuery {
	all := slices.DeleteFunc(slices.Clone(p.Targets), func(q panelQuery) bool { return q.Expr == "" })
	for i := range all {
		all[i].Interval = cmp.Or(all[i].Interval, p.Interval)
	}
	for _, child := range p.Panels {
		all = append(all, child.queries()...)
	}
	return all
}

// readDashboard reads a dashboard in Grafana's JSON format.
func readDashboard(path string) (dashboard, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return dashboard{}, err
	}
	var file struct {
		grafanaPanel
		Templating struct{ List []grafanaVariable }
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return dashboard{}, series.Errorf(series.ErrInvalid, "%s: %w", path, err)
	}
	queries := file.queries()
	if len(queries) == 0 {
		return dashboard{}, series.Errorf(series.ErrInvalid, "%s: the dashboard has no PromQL queries", path)
	}
	return dashboard{queries: queries, variables: file.Templating.List}, nil
}

// hostPanels is the host dashboard of the fleet benchmark, with ranges that follow the step.
func hostPanels(metrics []string) (queries []panelQuery) {
	for _, expr := range hostDashboard(metrics, "$node") {
		queries = append(queries, panelQuery{Expr: strings.ReplaceAll(expr, "[5m]", "[$__rate_interval]")})
	}
	return queries
}

// hostVariables selects one host in a dashboard for the node exporter.
func hostVariables(host string) map[string]string {
	return map[string]string{"node": host, "instance": host, "job": "node"}
}

// roundSteps are the steps that Grafana chooses from.
var roundSteps = []time.Duration{
	time.Second, 2 * time.Second, 5 * time.Second, 10 * time.Second, 15 * time.Second, 20 * time.Second, 30 * time.Second,
	time.Minute, 2 * time.Minute, 5 * time.Minute, 10 * time.Minute, 15 * time.Minute, 20 * time.Minute, 30 * time.Minute,
	time.Hour, 2 * time.Hour, 3 * time.Hour, 6 * time.Hour, 12 * time.Hour, 24 * time.Hour,
}

// dashboardView is one load of a dashboard.
type dashboardView struct {
	variables      map[string]string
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

// expandVariables replaces the variables in text. Unknown variables are left as they are.
func expandVariables(text string, variables map[string]string) string {
	return dashboardVariable.ReplaceAllStringFunc(text, func(name string) string {
		if value, ok := variables[strings.Trim(name, "${}")]; ok {
			return value
		}
		return name
	})
}

// requests returns one request per query.
func (v dashboardView) requests(queries []panelQuery) []question {
	requests := make([]question, len(queries))
	for i, q := range queries {
		step := v.step()
		if minimum, err := model.ParseDuration(expandVariables(q.Interval, v.variables)); err == nil {
			step = max(step, time.Duration(minimum))
		}
		expr := expandVariables(expandVariables(q.Expr, v.variables), map[string]string{
			"__interval": model.Duration(step).String(), "__range": model.Duration(v.span).String(),
			"__rate_interval": model.Duration(max(step+v.scrapeInterval, 4*v.scrapeInterval)).String(),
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

// usesRange reports whether the query depends on the time range of its dashboard.
func (q panelQuery) usesRange() bool {
	return !q.Instant || strings.Contains(q.Expr, "$__") || strings.Contains(q.Expr, "${__")
}

// rangePanels returns range queries with a step of at least a minute.
func rangePanels(expressions ...string) (queries []panelQuery) {
	for _, expr := range expressions {
		queries = append(queries, panelQuery{Expr: expr, Interval: "1m"})
	}
	return queries
}

func instantPanels(expressions ...string) (queries []panelQuery) {
	for _, expr := range expressions {
		queries = append(queries, panelQuery{Expr: expr, Instant: true})
	}
	return queries
}
