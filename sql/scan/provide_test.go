package scan

import "testing"

// The index of an extract is built in memory, so few rows do not justify one with very many series.
func TestExtractsAreBoundedInRowsAndSeries(t *testing.T) {
	const rowLimit, maxSeries = 10_000_000, extractMemory / extractSeriesBytes
	for name, c := range map[string]struct {
		selected selection
		fits     bool
	}{
		"one long series":                 {selection{series: 1, rows: rowLimit - 1}, true},
		"too many rows":                   {selection{series: 1, rows: rowLimit}, false},
		"the documented number of series": {selection{series: 55_000, rows: 55_000}, true},
		"as many series as fit in memory": {selection{series: maxSeries, rows: maxSeries}, true},
		"one more series":                 {selection{series: maxSeries + 1, rows: maxSeries + 1}, false},
	} {
		got := c.selected.fits(rowLimit)
		if got != c.fits {
			t.Errorf("%s: fits is %t, want %t", name, got, c.fits)
		}
	}
}
