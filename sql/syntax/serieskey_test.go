package syntax

import "testing"

func TestNeedsSeriesKey(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"SELECT __series__ FROM m":                                              true,
		`SELECT count(*) FROM m GROUP BY m."__SERIES__"`:                        true,
		"SELECT lag(value) OVER w FROM m WINDOW w AS (PARTITION BY __series__)": true,
		"SELECT count(*) FROM m a JOIN m b USING (__series__)":                  true,
		"FROM m PIVOT (sum(value) FOR job IN ('a') GROUP BY __series__)":        true,
		"SELECT m.__series__ AS __series__ FROM m ORDER BY __series__":          true,
		"SELECT __series__::text AS __series__ FROM m":                          true,
		"SELECT * FROM m":            false,
		"SELECT '__series__' FROM m": false,
		"SELECT job AS __series__, count(*) FROM m GROUP BY __series__":           false,
		"SELECT __series__ AS __series__ FROM (SELECT *, 1 AS __series__ FROM m)": false,
		"SELECT __series__ FROM (SELECT * RENAME (job AS __series__) FROM m)":     false,
		"SELECT __series__ FROM m AS t(__series__)":                               false,
		"SELECT __series__ FROM m AS __series__":                                  false,
		"WITH w(__series__) AS (SELECT 1) SELECT __series__ FROM w, m":            false,
		"SELECT __series__ FROM m UNPIVOT (v FOR __series__ IN (job))":            false,
		"SELECT __series__ FROM m UNPIVOT (__series__ FOR k IN (job))":            false,
	} {
		if got := mustParse(t, text, nil).NeedsSeriesKey(); got != want {
			t.Errorf("%s: got %t", text, got)
		}
	}
}
