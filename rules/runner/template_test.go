package runner

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
)

func TestMeteredTemplates(t *testing.T) {
	expand := func(text string, meter bool) string {
		s := settingsWith(t, fmt.Sprintf("{name: g, rules: [{alert: A, expr: up, annotations: {a: %q}}]}", text))
		d := &s.Files[0].ParsedRules[0]
		if !meter {
			d.Metered = nil
		}
		sample := promql.Sample{Metric: labels.FromStrings("instance", "host:80"), F: 1234.5}
		_, notes, err := (&templates{evaluation: &evaluation{Settings: &s, yield: func() {}, query: constant(slices.Repeat(promql.Vector{sample}, 3))}}).apply(t.Context(), d, sample)
		if err != nil {
			t.Fatal(err)
		}
		return notes.Get("a")
	}
	for _, text := range []string{
		`{{ $labels.instance | stripPort }} "is" {{ $value | printf "%.2f" }}{{ $labels.missing }} { {{- humanize $value }} {{ $labels }}`,
		`{{ range $i, $s := query "up" }}{{ if eq $i 1 }}{{ continue }}{{ else if gt $s.Value 2.0 }}{{ .Labels.instance }}{{ end }}{{ end }}`,
		`{{ define "x" }}{{ .arg0 }}{{ end }}{{ template "x" (args (query "up" | first).Value) }}{{/* comment */}}`,
		`{{ printf "*%.1f%%* %s%%3E%%201000" $value "a" }}{{ define "x" }}{{ end }}{{ range 5000 }}{{ template "x" }}{{ end }}`,
		`{{ match "^h.*:[0-9]{2}$" $labels.instance }} {{ match "x" $labels.instance }}`,
		`{{ $a := "x" }}{{ with $labels.instance }}{{ $a = reReplaceAll "(.*):.*" "$1" . }}{{ end }}{{ $a }} {{ ($value | toTime).Format "2006" }}`,
	} {
		if want, got := expand(text, false), expand(text, true); got != want || strings.Contains(got, "error") {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
	for _, text := range []string{`{{ printf "%900000d" 1 }}`, `{{ printf "%5%%900000d" 1 }}`, `{{ printf "%*d" 5 1 }}`} {
		if got := expand(text, true); !strings.Contains(got, "the width and precision in a printf format must be constants below 1000") {
			t.Errorf("%s: got %.200q", text, got)
		}
	}
	for _, text := range []string{
		`{{ range 1000000 }}{{ end }}`,
		`{{ $a := "x" }}{{ range 24 }}{{ $a = print $a $a }}{{ end }}`,
		`{{ $a := 1 }}{{ range 20 }}{{ $a = args $a $a }}{{ end }}`,
		`{{ define "x" }}{{ template "x" . }}{{ end }}{{ template "x" 1 }}`,
		`{{ define "x" }}{{ template "x" }}{{ end }}{{ template "x" }}`,
		`{{ $a := printf "%999d" 1 }}{{ match "` + strings.Repeat(".{1000}", 100) + `" $a }}`,
		`{{ $a := printf "%999d" 1 }}{{ reReplaceAll "` + strings.Repeat(".{1000}", 100) + `" "" $a }}`,
		`{{ $a := printf "%999d%999d%999d%999d" 1 1 1 1 }}{{ reReplaceAll ".*x|." "" $a }}`,
		`{{ $a := printf "%999d%999d%999d" 1 1 1 }}{{ reReplaceAll "" $a $a }}`,
	} {
		if got := expand(text, true); !strings.Contains(got, "the template exceeds its limit of 4 MiB of intermediate results") {
			t.Errorf("%s: got %.200q", text, got)
		}
	}
}
