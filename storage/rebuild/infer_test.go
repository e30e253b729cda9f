package rebuild

import (
	"slices"
	"strings"
	"testing"
)

func TestInferOnlyCopies(t *testing.T) {
	const fine, coarse = 300_000, 3_600_000
	// Each case returns the downsampled files that are the only copy of their data, and the uncertain files.
	for name, write := range map[string]func(r *rig) (only, uncertain []string){
		"interleaved series": func(r *rig) (_, _ []string) {
			r.samples("k=1", 2, 1, 1, 1000, "b")
			only := r.downsampled("k=1", fine, 2, 1000, "a", "c")
			r.downsampled("k=1", fine, 3, 1000, "b")
			return []string{only}, nil
		},
		"a finer file has some series": func(r *rig) (_, _ []string) {
			return []string{r.downsampled("k=1", fine, 1, 1000, "a"), r.downsampled("k=1", coarse, 2, 1000, "a", "b")}, nil
		},
		"a finer file has all series": func(r *rig) (_, _ []string) {
			r.downsampled("k=1", coarse, 2, 1000, "a", "b")
			return []string{r.downsampled("k=1", fine, 1, 1000, "a", "b")}, nil
		},
		"most series were sent again": func(r *rig) (_, _ []string) {
			only := []string{r.downsampled("k=1", fine, 1, 1000, "a", "b", "c")}
			r.samples("k=1", 0, 2, 0, 1000, "a", "b")
			return only, only
		},
		"most samples were sent again twice": func(r *rig) (_, _ []string) {
			only := []string{r.downsampled("k=1", fine, 1, 1000, "a")}
			r.samples("k=1", 0, 2, 0, 999, "a")
			r.samples("k=1", 0, 3, 0, 999, "a")
			return only, only
		},
		"a merged file replaces its input": func(r *rig) (_, _ []string) {
			r.downsampled("k=1", fine, 1, 500, "a")
			return []string{r.downsampled("k=1", fine, 2, 1000, "a", "b")}, nil
		},
		"a replaced downsampled file has more series": func(r *rig) (_, _ []string) {
			replaced := r.downsampled("k=1", fine, 1, 1000, "a", "b")
			return []string{r.downsampled("k=1", fine, 2, 1000, "a")}, []string{replaced}
		},
		"a replaced raw file has more series": func(r *rig) (_, _ []string) {
			replaced := r.samples("k=1", 2, 1, 1, 5, "a", "b", "c")
			r.samples("k=1", 2, 2, 2, 5, "a", "b")
			return nil, []string{replaced}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			wantOnly, wantUncertain := write(r)
			report, _, files := r.run()
			var only, uncertain []string
			for _, f := range files {
				if f.SamplesDropped {
					only = append(only, f.Name)
					continue
				}
				for _, raw := range files {
					if f.Kind.Resolution() > 0 && raw.Kind != f.Kind && f.MayReplace(&raw) {
						t.Errorf("%s counts as up to date", f.Name)
					}
				}
			}
			for _, line := range report.Uncertain {
				uncertain = append(uncertain, strings.Fields(line)[0])
			}
			slices.Sort(only)
			slices.Sort(wantOnly)
			if !slices.Equal(only, wantOnly) || !slices.Equal(uncertain, wantUncertain) || report.Kept != (len(uncertain) > 0) {
				t.Errorf("only copies %q, want %q; uncertain files %q, want %q; kept: %t", only, wantOnly, uncertain, wantUncertain, report.Kept)
			}
		})
	}
}
