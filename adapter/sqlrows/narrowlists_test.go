package sqlrows

import (
	"strings"
	"testing"

	"herringbone/sql"
)

// The later file has only pod b, which the join excludes. Without that file, the -1 that it overwrites must not reach ln.
func TestNarrowingShowsNoPartialSeries(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.write(point{podOf("info", "a", "team", "x"), start, 1}, point{podOf("m", "b"), start, -1})
	r.write(point{podOf("m", "a"), start, 1}, point{podOf("m", "a"), start + minute, 1})
	r.flush()
	const statement = "SELECT sum(l) FROM (SELECT pod, sum(ln(value)) l FROM m GROUP BY pod) JOIN info USING (pod) WHERE team = 'x'"
	r.write(point{podOf("m", "b"), start, 2})
	r.expectNarrowed(sql.Request{SQL: statement}, true, "0")
	r.flush()
	r.expectNarrowed(sql.Request{SQL: statement}, true, "0")
}

// Each value extends the prefix of the previous one, so a regular expression of all of them nests too deeply.
func TestListThatNoMatcherCanHold(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.write(point{podOf("m", "aa."), start, 1}, point{podOf("m", "other"), start, 2})
	r.flush()
	var values []string
	for i := range 600 {
		values = append(values, "'"+strings.Repeat("a", i+1)+".'")
	}
	list := "(" + strings.Join(values, ",") + ")"
	r.expect(sql.Request{SQL: "SELECT value FROM m WHERE pod IN " + list}, "1")
	r.expect(sql.Request{SQL: "SELECT count(*) FROM samples WHERE __name__ IN " + list}, "0")
}
