package sqlrows

import (
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql"
	"herringbone/sql/duck"
	"herringbone/sql/syntax"
)

// The bounds of time are turned into text again and run. A parameter's name must stay a name there.
func TestParameterNamesStayNames(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(r *rig, o *sql.EngineOptions) { o.Delete = r.store.Delete })
	r.write(point{labels.FromStrings("__name__", "m"), start, 1})
	const denied = "(FROM range(current_setting('temp_directory')::int))"
	for _, name := range []string{"since", "größe", "a b", "a-b", "1e3", "select", "a + " + denied, `a" + ` + denied + ` --`} {
		for _, where := range []string{
			"time < $N",
			"time < try('2000-01-01'::date ORDER BY $N)", // The parser drops these clauses, but keeps their parameters.
			"time < '2000-01-01' WINDOW w AS (ORDER BY $N)",
		} {
			text := "EXPLAIN DELETE FROM m WHERE " + strings.ReplaceAll(where, "$N", "$"+syntax.QuoteName(name))
			params := duck.Params{Named: map[string]any{name: "2000-01-01"}}
			if _, err := r.ask(sql.Request{SQL: text, Params: params, Writes: true}); err != nil {
				t.Errorf("%s: %v", text, err)
			}
		}
	}
}
