package duck

import "testing"

func TestColumnsAreThoseOfTheResult(t *testing.T) {
	i := open(t, Options{})
	rows(t, i, "CREATE TABLE up AS SELECT now() AS time, 'a' AS job, 1::DOUBLE AS value")
	for _, settings := range []Settings{{}, {Zone: "Asia/Tokyo", PostgreSQL: true}} {
		if err := i.Configure(settings); err != nil {
			t.Fatal(err)
		}
		for _, sql := range []string{
			"SELECT time_bucket('1h', time), date_trunc('day', time), avg(value), count(*) / 2 FROM up GROUP BY ALL",
			"FROM up a, up b",
			"SELECT NULL, [NULL], {'NULL': NULL}, [], MAP {}, row(1, 'a'), [row(NULL, 2)]",
			"SELECT sum(4), 1.5, uuid(), '1'::BIT, '{}'::JSON, INTERVAL 1 DAY, now()::TIMETZ, [1, 2]::INT[2], union_value(a := 1)",
			"PIVOT up ON job IN ('a', 'b') USING count(*)",
			"DESCRIBE up", "SUMMARIZE up", "SHOW TABLES",
		} {
			got, err := i.Columns(t.Context(), sql)
			if err != nil {
				t.Fatalf("%s: %v", sql, err)
			}
			result, err := i.Query(t.Context(), sql, Params{})
			if err != nil {
				t.Fatalf("%s: %v", sql, err)
			}
			if want := result.Schema(); !got.Equal(want) {
				t.Errorf("%s with %+v: got %v, want %v", sql, settings, got, want)
			}
			result.Close()
		}
	}
}

func TestColumnsDoesNotRunTheStatement(t *testing.T) {
	i := open(t, Options{})
	if _, err := i.Columns(t.Context(), "SELECT error('it ran')"); err != nil {
		t.Error(err)
	}
	if _, err := i.Columns(t.Context(), "SELECT $1"); ClassOf(err) != Parameter {
		t.Errorf("got %v, want an error about the parameter", err)
	}
}
