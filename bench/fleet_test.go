package main

import (
	"strings"
	"testing"
	"time"
)

func TestCountSeries(t *testing.T) {
	for body, want := range map[string]int{
		`{"status":"success","data":{"resultType":"matrix","result":[]}}`:                             0,
		matrix(`[1,"NaN"],[2,"NaN"]`):                                                                 0,
		matrix(`[1,"NaN"],[2,"+Inf"]`):                                                                1,
		`{"data":{"result":[{"metric":{},"value":[1,"0"]},{"metric":{"a":"1"},"value":[1,"2e-3"]}]}}`: 2,
	} {
		if got := countSeries([]byte(body)); got != want {
			t.Errorf("%s has %d series, want %d", body, got, want)
		}
	}
}

func TestFleetFailsIfSeriesAreMissing(t *testing.T) {
	for _, tt := range []struct {
		query string
		a, b  int
		fewer string
	}{
		{"up", 3, 3, ""}, {"up", 2, 3, "a"}, {"up", 3, 0, "b"}, {"rate(x[5m]) > 1", 40, 50, ""}, {"rate(x[5m]) > 1", 39, 50, "a"},
	} {
		err := compareSeriesCounts([]question{instantQuery(tt.query, time.Now())}, map[string][]int{"a": {tt.a}, "b": {tt.b}}, 10)
		if (err == nil) != (tt.fewer == "") || err != nil && !strings.Contains(err.Error(), tt.fewer+" returned") {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
