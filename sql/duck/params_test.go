package duck

import "testing"

func TestCastsSetParameterTypes(t *testing.T) {
	i := open(t, Options{})
	rows(t, i, "CREATE TABLE m(time TIMESTAMPTZ, value DOUBLE, n INTEGER)")
	for sql, want := range map[string][2]string{
		"SELECT max(value) FROM m WHERE value <= $1::int AND time > $2::date":               {"INTEGER", "DATE"},
		"FROM m WHERE time > now() - $1::interval AND time < CAST($2 AS timestamp)":         {"INTERVAL", "TIMESTAMP"},
		"FROM m WHERE n = $1::bigint AND n < $2":                                            {"BIGINT", "INTEGER"},
		"SELECT date_trunc('day', $1::date), $2::int":                                       {"DATE", "INTEGER"},
		"WITH c AS (FROM m WHERE value > $1::double) SELECT count(*) > $2::int AS x FROM c": {"DOUBLE", "INTEGER"},
	} {
		types, err := i.ParamTypes(t.Context(), sql)
		if got := [2]string{types["1"], types["2"]}; err != nil || got != want {
			t.Errorf("%s: got %v, %v, want %v", sql, got, err, want)
		}
	}
}
