package sqlrows

import (
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql"
)

// A small selection is loaded into a table with the metric's own name. Unlike a generated name, it must stay in error messages.
func TestErrorsKeepTheNamesOfMetrics(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	for _, name := range []string{"up", "load1"} {
		r.write(point{labels.FromStrings("__name__", name, "job", "api"), start, 1})
	}
	r.flush()
	for statement, want := range map[string]string{
		"SELECT upper(value) FROM up":                  "upper(DOUBLE)",
		"SELECT value FROM up JOIN load1 USING (time)": `load1."value"`,
	} {
		if _, err := r.ask(sql.Request{SQL: statement}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %s", statement, err, want)
		}
	}
}
