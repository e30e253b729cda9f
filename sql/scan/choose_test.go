package scan

import "testing"

func TestChooseUnflushed(t *testing.T) {
	for name, c := range map[string]struct {
		facts unflushedFacts
		want  delivery
	}{
		"few rows":                     {unflushedFacts{rows: 20_000, columns: 10, restricted: true}, arrowTable},
		"few rows of too many columns": {unflushedFacts{rows: 20_000, columns: 100, metrics: 1}, metricFiles},
		"one more row":                 {unflushedFacts{rows: 20_001, columns: 10, metrics: 1}, metricFiles},
		"16 metrics":                   {unflushedFacts{rows: 20_001, columns: 10, metrics: 16}, metricFiles},
		"17 metrics":                   {unflushedFacts{rows: 20_001, columns: 10, metrics: 17}, tenantFiles},
		"any metric":                   {unflushedFacts{rows: 20_001, columns: 10}, tenantFiles},
		"restricted":                   {unflushedFacts{rows: 20_001, columns: 10, metrics: 1, restricted: true}, privateFile},
		"other shards":                 {unflushedFacts{rows: 20_001, columns: 10, metrics: 1, otherShards: true}, privateFile},
	} {
		if got := chooseUnflushed(c.facts); got != c.want {
			t.Errorf("%s: got delivery %d, want %d", name, got, c.want)
		}
	}
}

func TestChooseStep(t *testing.T) {
	for name, c := range map[string]struct {
		facts stepFacts
		want  delivery
	}{
		"few rows":                {stepFacts{rows: 20_000, columns: 3, scanRows: 20_000}, readByIndex},
		"one more row":            {stepFacts{rows: 20_001, columns: 3, scanRows: 20_001}, scanned},
		"a sixteenth":             {stepFacts{rows: 200_000, columns: 3, scanRows: 3_200_000}, readByIndex},
		"over a sixteenth":        {stepFacts{rows: 200_000, columns: 3, scanRows: 3_199_999}, scanned},
		"too many rows":           {stepFacts{rows: 200_001, columns: 3, scanRows: 1e9}, scanned},
		"too many cells":          {stepFacts{rows: 200_000, columns: 6, scanRows: 1e9}, scanned},
		"too many time ranges":    {stepFacts{rows: 1, columns: 3, scanRows: 1e9, repeatedSeries: 257}, scanned},
		"half of the memory":      {stepFacts{rows: 1, columns: 3, scanRows: 1e9, memory: 500, memoryLeft: 1000}, readByIndex},
		"more memory":             {stepFacts{rows: 1, columns: 3, scanRows: 1e9, memory: 501, memoryLeft: 1000}, scanned},
		"a probe of long series":  {stepFacts{rows: 10, columns: 3, scanRows: 5_000, probedSeries: 10}, readByIndex},
		"a probe of short series": {stepFacts{rows: 10, columns: 3, scanRows: 4_999, probedSeries: 10}, scanned},
		"no files":                {stepFacts{rows: 1, columns: 3, noFiles: true}, scanned},
		"downsampled":             {stepFacts{rows: 1, columns: 3, scanRows: 1e9, downsampled: true}, scanned},
		"indexed=false":           {stepFacts{rows: 1, columns: 3, scanRows: 1e9, noIndex: true}, scanned},
	} {
		if got := chooseStep(c.facts); got != c.want {
			t.Errorf("%s: got delivery %d, want %d", name, got, c.want)
		}
	}
}

func TestChooseFile(t *testing.T) {
	for name, c := range map[string]struct {
		facts fileFacts
		want  delivery
	}{
		"a hidden series, whatever else": {fileFacts{hidden: true, noExtracts: true, local: true, series: 1e6}, requiredExtracts},
		"under half of a remote file":    {fileFacts{fileRows: 1000, rows: 499, series: 1}, cachedExtract},
		"half of a remote file":          {fileFacts{fileRows: 1000, rows: 500, series: 1}, wholeFile},
		"extracts are off":               {fileFacts{fileRows: 1000, rows: 1, series: 1, noExtracts: true}, wholeFile},
		"under 1/64 of a local metric":   {fileFacts{local: true, byLabels: true, fileRows: 1e9, metricRows: 6400, scanRows: 6400, rows: 99}, localExtract},
		"1/64 of a local metric":         {fileFacts{local: true, byLabels: true, fileRows: 1e9, metricRows: 6400, scanRows: 6400, rows: 100}, wholeFile},
		"1/32 of its row groups":         {fileFacts{local: true, byLabels: true, fileRows: 1e9, metricRows: 1e9, scanRows: 3200, rows: 100}, wholeFile},
		"a short time of a local metric": {fileFacts{local: true, fileRows: 1e9, metricRows: 6400, scanRows: 6400, rows: 1}, wholeFile},

		// The index of an extract is built in memory, so few rows do not justify one with very many series.
		"the documented number of series": {fileFacts{fileRows: 1e9, rows: 55_000, series: 55_000}, cachedExtract},
		"as many series as fit in memory": {fileFacts{fileRows: 1e9, rows: 60_000, series: extractMemory / extractSeriesBytes}, cachedExtract},
		"one more series":                 {fileFacts{fileRows: 1e9, rows: 60_000, series: extractMemory/extractSeriesBytes + 1}, wholeFile},
	} {
		if got := chooseFile(c.facts); got != c.want {
			t.Errorf("%s: got delivery %d, want %d", name, got, c.want)
		}
	}
}
