package sqlrows

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql"
)

// A star in the subquery keeps all labels in the view, so it shows what the statement must return without them.
func TestUnusedLabelsChangeNoResult(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	write := func(at int64, v float64) {
		for i := range 6 {
			r.write(point{labels.FromStrings("__name__", "m", "host", fmt.Sprint("h", i%2), "rack", fmt.Sprint("r", i/2)), at, v + float64(i)})
		}
	}
	write(start, 10)
	r.flush()
	write(start+day, 20)
	r.flush()
	write(start+2*day, 30)
	// The first step of the newest rows does not reach the file that this overwrites.
	r.write(point{labels.FromStrings("__name__", "m", "host", "h0", "rack", "r1"), start, 99})
	for _, statement := range []string{
		"SELECT host, count(*), sum(value) FROM %s GROUP BY ALL ORDER BY ALL",
		"SELECT value FROM %s ORDER BY time DESC, value LIMIT 17",
		"SELECT count(DISTINCT m) FROM %s",
		"SELECT count(DISTINCT __series__) FROM %s WHERE time >= '2026-01-03'",
		"SELECT count(*) FROM %s NATURAL JOIN (SELECT 'r1' AS RACK)",
		"SELECT value FROM %s ORDER BY COLUMNS('^r'), value",
		"SELECT max(#4) FROM %s",
		"SELECT count(*), sum(h0) FROM %s PIVOT (sum(value) FOR host IN ('h0'))",
		"SELECT max((SELECT len(to_json(m)))) FROM %s",
		"SELECT max(j::VARCHAR) FROM (%s CROSS JOIN (SELECT 1 AS one)) j",
	} {
		want := r.mustAsk(sql.Request{SQL: fmt.Sprintf(statement, "(SELECT * FROM m) m")})
		for _, scan := range []bool{false, true} {
			if got := r.mustAsk(sql.Request{SQL: fmt.Sprintf(statement, "m"), Scan: scan}); !slices.Equal(got, want) {
				t.Errorf("%s, scan %t: got %v, want %v", statement, scan, got, want)
			}
		}
	}
}

func TestErrorSuggestsAnUnusedLabel(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	for d := range int64(2) {
		r.write(point{labels.FromStrings("__name__", "m", "instance", "a"), start + d*day, 1})
		r.flush()
	}
	for _, statement := range []string{
		"SELECT instnace FROM m",
		"SELECT instnace FROM samples ORDER BY time DESC LIMIT 1",
		"SELECT count(*) FROM (SELECT instnace FROM m ORDER BY time DESC LIMIT 1)",
		"EXPLAIN SELECT instnace FROM m",
		"SELECT m.instnace FROM m",
		`SELECT count(*) FROM m AS "an alias" WHERE "an alias".instnace = 'a'`,
	} {
		for _, scan := range []bool{false, true} {
			if _, err := r.ask(sql.Request{SQL: statement, Scan: scan}); err == nil || !strings.Contains(err.Error(), `"instance"`) {
				t.Errorf("%s, scan %t: got %v", statement, scan, err)
			}
		}
	}
}
