package sql

import (
	"errors"
	"strings"

	"herringbone/sql/duck"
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
