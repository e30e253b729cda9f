package sqlrows

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/storage/manifest"
)

// Each statement must return the same rows as one whose condition only DuckDB can evaluate.
func TestLabelConditionsUseTheIndex(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	h := history{rng: seed.Rand(t), rig: newRig(t, nil)}
	write := func() {
		points := make([]point, 200)
		for i := range points {
			points[i] = h.point()
		}
		h.write(points...)
	}
	for range 3 {
		h.hide(h.tombstone())
		write()
	}
	h.flush() // The deletes can hide all earlier files, and then there is no index to use.
	write()
	statements := []string{
		"SELECT a.time, a.value, a.job FROM m0 a WHERE %s",
		"SELECT count(*), count(a.value) FROM m1 b LEFT JOIN m0 a ON a.time = b.time AND a.zone = b.zone WHERE %s",
		"SELECT count(*) FROM m0 a WHERE %s UNION ALL SELECT count(*) FROM m0 a WHERE a.job LIKE '_'",
	}
	for _, condition := range []string{
		"a.job LIKE 'a%'", "a.job NOT LIKE '_'", "a.job <> 'a'", "a.job NOT IN ('a', 'é')", "a.job IS NULL", "a.job IS NOT NULL",
		"a.job IS DISTINCT FROM 'b'", "(a.job = 'a' OR a.job IS NULL)", "a.job ~ 'a.*'", "NOT regexp_matches(a.job, 'b$')",
	} {
		for _, statement := range statements {
			want := h.mustAsk(sql.Request{SQL: fmt.Sprintf(statement, "coalesce("+condition+", false)")})
			slices.Sort(want)
			h.same(sql.Request{SQL: fmt.Sprintf(statement, condition), Scan: h.rng.IntN(3) == 0}, want)
		}
		plan := strings.Join(h.mustAsk(sql.Request{SQL: "EXPLAIN " + fmt.Sprintf(statements[0], condition)}), "\n")
		_, predicate, _ := strings.Cut(plan, "pruning_predicate=")
		if predicate, _, _ = strings.Cut(predicate, "\n"); !strings.Contains(predicate, "job") {
			t.Errorf("%s selects %s", condition, predicate)
		}
	}
}

func TestHiddenRowsDoNotReachExpressions(t *testing.T) {
	t.Parallel()
	h := history{rig: newRig(t, nil)}
	h.write(point{labels.FromStrings("__name__", "m", "pod", "xay", "host", "7"), start, 1},
		point{labels.FromStrings("__name__", "m", "pod", "xby", "host", "secret"), start, 2})
	h.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "pod", "xby")}, MinT: start, MaxT: start})
	h.same(sql.Request{SQL: "SELECT count(*) FROM m WHERE host::INT > value AND regexp_matches(pod, 'a.')", Scan: true}, []string{"1"})

	other := labels.FromStrings("__name__", "m", "pod", "xcy")
	h.write(point{labels.FromStrings("__name__", "m", "pod", "xaz"), start, 1}, point{other, start, 666})
	h.flush()
	h.write(point{other, start, 3})
	h.flush()
	h.same(sql.Request{SQL: "SELECT count(*) FROM m WHERE CASE WHEN value = 666 THEN error(pod) ELSE true END AND regexp_matches(pod, 'a.')", Scan: true}, []string{"2"})
}
