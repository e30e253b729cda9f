package duck

import (
	"errors"
	"strings"
	"testing"
)

func TestLongIntervalsAreErrors(t *testing.T) {
	i := open(t, Options{})
	for _, shape := range []string{
		"@", "-@", "[NULL, @]", "[[@]]", "array_value(@, NULL)", "{'a': 1, 'b': [@]}", "(1, @)", "MAP {'k': @}", "MAP {@: 1}",
		"union_value(b := @)::UNION(a INTEGER, b INTERVAL)",
	} {
		for micros, want := range map[string]error{"9223372036854775": nil, "9223372036854776": errLongInterval} {
			for _, value := range []string{micros, "CASE WHEN n = 2500 THEN " + micros + " ELSE n END"} { // A constant, and a row of the second chunk.
				sql := "SELECT n, " + strings.ReplaceAll(shape, "@", "to_microseconds("+value+")") + " FROM range(3000) t(n) WHERE n % 5 = 0"
				if _, err := query(i, sql, Params{}); !errors.Is(err, want) {
					t.Errorf("%s: got %v, want %v", sql, err, want)
				}
			}
		}
	}
	// These have a long interval in their vectors, but not in their results.
	const source = " FROM (SELECT n, [to_hours(n * 3000000), to_hours(1)] AS l FROM range(2) t(n))"
	for _, sql := range []string{"SELECT l[2:]" + source, "SELECT l" + source + " WHERE len(l) > n + 1", "SELECT nullif(l[1], to_hours(3000000))" + source} {
		rows(t, i, sql)
	}
}
