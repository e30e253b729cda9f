package sql

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"herringbone/sql/duck"
	"herringbone/sql/plan"
	"herringbone/sql/scan"
	"herringbone/sql/syntax"
)

// suggestColumns adds candidates to the binder's error for an unknown column such as up.nope. If the table is a view, DuckDB
// suggests columns only for a name without a qualifier, so the text is bound again without it.
func (q *query) suggestColumns(text string, err error) {
	const heading = "\nCandidate bindings:"
	var qualified, plain *duck.Error
	if !errors.As(err, &qualified) || !strings.Contains(qualified.Message, "does not have a column named") || strings.Contains(qualified.Message, heading) {
		return
	}
	text, ok := syntax.WithoutQualifier(text, qualified.Position)
	if !ok {
		return
	}
	_, err = q.session.ParamTypes(q.ctx, text) // It does not run the statement.
	if !errors.As(err, &plain) || plain.Position != qualified.Position {
		return
	}
	if _, candidates, found := strings.Cut(plain.Message, heading); found {
		qualified.Message += heading + candidates
	}
}

// explainIncrease replaces the binder's error for the column increase of a table of intervals. DuckDB would suggest increase_within,
// whose sum is not what the caller wants.
func (q *query) explainIncrease(d *duck.Error) {
	i := slices.IndexFunc(q.relations, func(r *scan.Table) bool { return r.Resolution() > 0 })
	firstLine, _, _ := strings.Cut(d.Message, "\n")
	if d.Class != duck.Binder || i < 0 || !unknownIncrease.MatchString(firstLine) {
		return
	}
	d.Message = fmt.Sprintf("table %q does not have a column named increase. For the total growth of a counter, use "+
		"SELECT sum(value) FROM promql(%s, now(), now(), '1m'). The column %s has only the growth from the first to the last sample of each interval",
		q.relations[i].Name(), syntax.QuoteText("increase("+q.relations[i].Selector()+"[30d])"), plan.IncreaseColumn)
}

var unknownIncrease = regexp.MustCompile(`(?i)column (named )?"increase"`)
