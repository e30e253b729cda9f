package remote

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"herringbone/internal/tier"
	"herringbone/remote/remotetest"
	"herringbone/storage/series"
)

// storedSeries are the samples that a sink got, as name{labels} time value.
func storedSeries(sink *recorder) (all []string) {
	for _, b := range sink.batches {
		all = append(all, b.Series...)
	}
	return all
}

func lineOf(labels string, t int64, v float64) string {
	return "{" + labels + "}" + remotetest.SampleText(series.Sample{T: t, V: v})
}

// TestFilesAsPeopleHaveThem: tables and texts of spreadsheets, scripts and other stores.
func TestFilesAsPeopleHaveThem(t *testing.T) {
	const noon = 1_675_166_400_000 // 2023-01-31T12:00:00Z.
	wide := new(bytes.Buffer)
	for _, u := range utf16.Encode([]rune("\ufeffDate\tCPU load\n2023-01-31 12:00:00\t0.5\n")) {
		wide.Write([]byte{byte(u), byte(u >> 8)})
	}
	for name, c := range map[string]struct {
		path, body string
		want       []string
		says       string // Of an error; "" if there is none.
	}{
		"VictoriaMetrics' example": {path: "csv?format=2:metric:ask,3:metric:bid,1:label:ticker,4:label:market&timestamp=5", body: "GOOG,1.23,4.56,NYSE\n",
			want: []string{lineOf(`__name__="ask", market="NYSE", ticker="GOOG"`, 5, 1.23), lineOf(`__name__="bid", market="NYSE", ticker="GOOG"`, 5, 4.56)}},
		"a German spreadsheet": {path: "csv", body: "\xef\xbb\xbfMesswerte 2026\r\n\r\nZeit;Ort;Temperatur (°C)\r\n31.01.2023 12:00;Ulm;1,5\r\n;;\r\n31.01.2023 12:01;Ulm;-1.002,25\r\n",
			want: []string{`{Ort="Ulm", __name__="Temperatur_C"}` + remotetest.SampleText(series.Sample{T: noon, V: 1.5}) + remotetest.SampleText(series.Sample{T: noon + 60_000, V: -1002.25})}},
		"Excel's Unicode text": {path: "csv", body: wide.String(), want: []string{lineOf(`__name__="CPU_load"`, noon, 0.5)}},
		"our own table": {path: "csv?extra_label=dc=eu&extra_label=job=b", body: "time,__name__,job,path,value\n2023-01-31T12:00:00.5Z,up,a,\"x\n,y\",NaN\n2023-01-31T12:00:01Z,down,a,,+Inf",
			want: []string{lineOf("__name__=\"up\", dc=\"eu\", job=\"b\", path=\"x\\n,y\"", noon+500, math.NaN()), lineOf(`__name__="down", dc="eu", job="b"`, noon+1000, math.Inf(1))}},
		"a word among numbers":     {path: "csv", body: "ts,v\n1675166400,1\n1675166401,broken\n1675166402,3\n", says: `line 3: column 2 ("v"): "broken" is not a number`, want: []string{`{__name__="v"}` + remotetest.SampleText(series.Sample{T: noon, V: 1}) + remotetest.SampleText(series.Sample{T: noon + 2000, V: 3})}},
		"a date of two readings":   {path: "csv", body: "date,v\n01/02/2026,1\n", says: "day or the month first"},
		"no names":                 {path: "csv", body: "1675166400,1\n", says: "no header row found"},
		"a format without a value": {path: "csv?format=1:time:unix_s", body: "1\n", says: "at least one metric column"},
		"a format of nonsense":     {path: "csv?format=x:time:unix_s", body: "1\n", says: "column number"},

		"empty input":      {path: "csv", body: "\n"},
		"only a header":    {path: "csv", body: "time,a\n", says: "nothing was stored"},
		"only empty cells": {path: "csv?value_column=a", body: "time,a\n1675166400,NA\n", says: "nothing was stored"},
		"only labels":      {path: "csv", body: "time,a,\n1675166400,2W,\n", says: "no numeric column"},
		"only comments":    {path: "prometheus", body: "# TYPE a gauge\n# EOF\n"},
		"CR in a comment":  {path: "prometheus", body: "# A comment.\ra 1 1675166400000\r\n", says: "nothing was stored"},
		"only DDL":         {path: "influx", body: "# DDL\nCREATE DATABASE a\n", says: "nothing was stored"},

		"seconds of promtool": {path: "prometheus", body: "up{job=\"a\"} 1 1675166400.5\n\nup{job=\"a\"} 0 1675166401\r\n# EOF\nup 1 1675166400\n# EOF\n",
			want: []string{`{__name__="up", job="a"}` + remotetest.SampleText(series.Sample{T: noon + 500, V: 1}) + remotetest.SampleText(series.Sample{T: noon + 1000, V: 0}), lineOf(`__name__="up"`, noon, 1)}},
		"two broken lines": {path: "prometheus?extra_label=job=b", body: "up 1 1675166400000\nup{ 2\nup 3 1675166401\n\nup x\nup 5 1675166402\n", says: "2 untranslated (for example line 2: ",
			want: []string{`{__name__="up", job="b"}` + remotetest.SampleText(series.Sample{T: noon, V: 1}) + remotetest.SampleText(series.Sample{T: noon + 1000, V: 3}) + remotetest.SampleText(series.Sample{T: noon + 2000, V: 5})}},
		"carriage returns":      {path: "prometheus", body: "# HELP a A.\ra 1 1675166400000\r", want: []string{lineOf(`__name__="a"`, noon, 1)}},
		"truncated OpenMetrics": {path: "prometheus", body: "a 1 1675166400.000\na 2 16751664", says: "line 2: the file is truncated", want: []string{lineOf(`__name__="a"`, noon, 1)}},
		"cut timestamp":         {path: "prometheus", body: "a 1 1675166400\na 2 16751664", says: "line 2: the file is truncated", want: []string{lineOf(`__name__="a"`, noon, 1)}},
		"cut value":             {path: "prometheus", body: "a 1 1675166400000\na 2", says: "line 2: the file is truncated", want: []string{lineOf(`__name__="a"`, noon, 1)}},
		"no last line break":    {path: "prometheus", body: "a 1 1675166400000\nb 2 1675166400000", want: []string{lineOf(`__name__="a"`, noon, 1), lineOf(`__name__="b"`, noon, 2)}},
		"cut line protocol":     {path: "influx", body: "m v=1 1675166400000000000\nm v=2", says: "line 2: the file is truncated", want: []string{lineOf(`__name__="m_v"`, noon, 1)}},
		"two units":             {path: "influx", body: "m v=1 1675166400000000000\nm v=2 16751664010000\n", says: "--precision", want: []string{lineOf(`__name__="m_v"`, noon, 1)}},
		"two values": {path: "prometheus?extra_label=i=", body: "a{i=\"1\"} 1 1675166400000\nb 1 1675166400000\na{i=\"2\"} 2 1675166400000\n", says: "1 untranslated (for example two values",
			want: []string{lineOf(`__name__="b"`, noon, 1), lineOf(`__name__="a"`, noon, 2)}},
		"influx_inspect": {path: "influx", body: "# DDL\nCREATE DATABASE a WITH NAME autogen\n# DML\n# CONTEXT-DATABASE:a\nm v=1 1675166400000000000\n# CONTEXT-DATABASE:b\nm v=2,s=\"x\" 1675166400000000000\n",
			says: `1 untranslated (for example field "s"`, want: []string{lineOf(`__name__="m_v", db="a"`, noon, 1), lineOf(`__name__="m_v", db="b"`, noon, 2)}},
		"retention policies": {path: "influx", body: "# CONTEXT-DATABASE:a\n# CONTEXT-RETENTION-POLICY:yearly\nm v=1 1675166400000000000\n# CONTEXT-RETENTION-POLICY:autogen\nm v=2 1675166400000000000\n",
			want: []string{lineOf(`__name__="m_v", db="a", rp="yearly"`, noon, 1), lineOf(`__name__="m_v", db="a"`, noon, 2)}},
		"a tag named rp": {path: "influx?rp=raw", body: "m,rp=x v=1 1675166400000000000\n# CONTEXT-RETENTION-POLICY:autogen\nm,rp=x v=2 1675166400000000000\n",
			want: []string{lineOf(`__name__="m_v", exported_rp="x", rp="raw"`, noon, 1), lineOf(`__name__="m_v", rp="x"`, noon, 2)}},
		"bare special floats": {body: `{"metric":{"__name__":"\",NaN,"},"values":[+Inf, -Infinity,1e+2,NaN],"timestamps":[1,2,3,4]}`,
			want: []string{lineOf(`__name__="\",NaN,"`, 1, math.Inf(1)) + remotetest.SampleText(series.Sample{T: 2, V: math.Inf(-1)}) + remotetest.SampleText(series.Sample{T: 3, V: 100}) + remotetest.SampleText(series.Sample{T: 4, V: math.NaN()})}},
		"JSON of 1970":         {path: "?precision=ms", body: `{"metric":{"__name__":"a"},"values":[1],"timestamps":[1675166400]}`, want: []string{lineOf(`__name__="a"`, 1675166400, 1)}},
		"JSON in another unit": {path: "?precision=s", body: "{}", says: "only ms"},
		"JSON in seconds":      {body: `{"metric":{"__name__":"a"},"values":[1,2],"timestamps":[1675166400,1675166401]}`, says: "2 untranslated (for example line 1: timestamp 1675166400 looks like seconds"},
	} {
		for _, coding := range []string{"", "gzip", "zstd"} { // Of files, of which the header says nothing.
			h, sink := testProtocols(t)
			w := sendTo(h, strings.Replace(strings.TrimSuffix("/api/v1/import/"+c.path, "/"), "/?", "?", 1), "application/x-www-form-urlencoded", "", compressed(t, coding, []byte(c.body)))
			if got := storedSeries(sink); !slices.Equal(got, c.want) {
				t.Errorf("%s, %q: stored\n%s\nwant\n%s", name, coding, strings.Join(got, "\n"), strings.Join(c.want, "\n"))
			}
			if status := map[bool]int{true: 204, false: 400}[c.says == ""]; w.Code != status || !strings.Contains(w.Body.String(), c.says) {
				t.Errorf("%s, %q: status %d: %s", name, coding, w.Code, w.Body)
			}
		}
	}
}

// TestImportOfAnySize: a body that is larger than what a request may have is stored piece by piece, and errors name
// its lines.
func TestImportOfAnySize(t *testing.T) {
	tier.In(t, tier.Normal)
	tier.WithoutRace(t, "its input is very large")
	for path, line := range map[string]func(i int) string{
		"": func(i int) string {
			return fmt.Sprintf(`{"metric":{"__name__":"m","i":"%d"},"values":[1],"timestamps":[%d]}`, i%10, 1_600_000_000_000+i)
		},
		"/prometheus": func(i int) string { return fmt.Sprintf(`m{i="%d"} 1 %d`, i%10, 1_600_000_000_000+i) },
		"/csv?format=1:time:unix_ms,2:label:i,3:metric:m": func(i int) string { return fmt.Sprintf(`%d,"%d",1`, 1_600_000_000_000+i, i%10) },
	} {
		sink := &recorder{}
		o := testOptions(sink)
		o.MaxBodyBytes, o.MaxDecodedBytes = 1<<20, 5<<20
		h := testHandler(t, o)
		var body bytes.Buffer
		n := 0
		for ; body.Len() < 9<<20; n++ {
			if n == 300_000 || n == 100_000 && path == "" {
				body.WriteString("{broken\n")
				continue
			}
			body.WriteString(line(n) + "\n")
		}
		w := sendTo(h, "/api/v1/import"+path, "", "", body.Bytes())
		samples := 0
		for _, b := range sink.batches {
			for _, s := range b.Series {
				samples += strings.Count(s, " sample(")
			}
		}
		at := map[bool]int{true: 100_001, false: 300_001}[path == ""]
		if w.Code != 400 || !strings.Contains(w.Body.String(), fmt.Sprintf("1 untranslated (for example line %d: ", at)) || samples != n-1 {
			t.Errorf("%q: status %d, %d of %d samples: %s", path, w.Code, samples, n-1, w.Body)
		}
		w = sendTo(h, "/api/v1/import"+path, "", "gzip", compressed(t, "gzip", bytes.Repeat([]byte("x"), 11<<20)))
		if w.Code != 413 || !strings.Contains(w.Body.String(), "line 1 is longer") {
			t.Errorf("%q, a line without an end: status %d: %s", path, w.Code, w.Body)
		}
	}
}
