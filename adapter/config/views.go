package config

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"herringbone/sql/syntax"
	"herringbone/sql/tables"
	"herringbone/storage/series"
)

// View is an entry of a tenant's views: a PromQL expression that SQL reads as a table.
type View struct {
	// The expression. Its windows are [step()].
	Expr string `yaml:"expr"`
	// The period that a row covers. It divides one hour, and is at least 5m.
	Step Duration `yaml:"step"`
	// The labels of the expression's result, which become columns.
	Labels []string `yaml:"labels,omitempty"`
	// The first day, in UTC.
	Since string `yaml:"since"`
}

const (
	maxViews    = 100
	minViewStep = 5 * time.Minute
)

// viewName matches the names that PostgreSQL neither truncates nor changes to lower case.
var viewName = regexp.MustCompile(`^[a-z_][a-z0-9_]{0,62}$`)

// PromQLViews returns the valid views by name, and an error for the others, which wraps series.ErrInvalid. It does not
// check their expressions.
func (s TenantSettings) PromQLViews() (map[string]tables.PromQLView, error) {
	var errs []error
	if n := len(s.Views); n > maxViews {
		errs = append(errs, series.Errorf(series.ErrInvalid, "views has %d entries, but the limit is %d", n, maxViews))
	}
	views := map[string]tables.PromQLView{}
	for _, name := range slices.Sorted(maps.Keys(s.Views)) {
		view, err := s.Views[name].parse(name)
		if err != nil {
			errs = append(errs, series.Errorf(series.ErrInvalid, "views.%.100s: %w", name, err))
			continue
		}
		views[name] = view
	}
	return views, errors.Join(errs...)
}

func (v View) parse(name string) (view tables.PromQLView, err error) {
	step := time.Duration(v.Step)
	since, sinceErr := time.Parse(time.DateOnly, strings.TrimSuffix(v.Since, "T00:00:00Z")) // YAML reads an unquoted date as a time.
	switch {
	case !viewName.MatchString(name):
		return view, errors.New("the name must have at most 63 lower-case letters, digits and underscores, and not start with a digit")
	case name == tables.Samples || name == tables.Exemplars:
		return view, errors.New("a built-in table has this name")
	case strings.TrimSpace(v.Expr) == "":
		return view, errors.New("expr is required")
	case step < minViewStep || time.Hour%step != 0:
		return view, fmt.Errorf("step is %v, but must divide one hour and be at least 5m, so that rows add up to local days; use 1h, 15m or 5m", v.Step)
	case sinceErr != nil || since.Unix() < 0:
		return view, fmt.Errorf("since is %.100q, but must be the view's first day, such as 2026-01-01, and not before 1970", v.Since)
	}
	taken := map[string]bool{"": true, "time": true, "value": true}
	for _, label := range v.Labels {
		if taken[syntax.Fold(label)] {
			return view, fmt.Errorf("labels has %.100q, but each label needs a name that differs from time, value and the others in more than case", label)
		}
		taken[syntax.Fold(label)] = true
	}
	return tables.PromQLView{Name: name, Expr: v.Expr, Step: step, Labels: v.Labels, Since: since}, nil
}
