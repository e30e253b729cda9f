package rebuild

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

func TestInferOnlyCopies(t *testing.T) {
	const fine, coarse = 300_000, 3_600_000
	// Each case returns the downsampled files that are the only copy of their data, and the uncertain files.
	for name, write := range map[string]func(r *rig) (only, uncertain []string){
		"interleaved series": func(r *rig) (_, _ []string) {
			r.samples("k=1", 2, 1, 2, 1000, "b")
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
		"a coarser file includes late samples": func(r *rig) (_, _ []string) {
			only := []string{r.downsampled("k=1", fine, 1, 500, "a")}
			r.put(manifest.Samples, "k=1", 0, 2, func(w io.Writer) error {
				b, err := block.NewWriter(w, block.Options{})
				if err != nil {
					return err
				}
				var late series.Samples
				late.AppendRange(some(1000), 500, 1000)
				err = b.Append(labels.FromStrings("__name__", "a", "job", "x"), &late)
				_, closeErr := b.Close()
				return errors.Join(err, closeErr)
			})
			r.downsampled("k=1", coarse, 3, 1000, "a")
			return only, nil
		},
		"a finer file is outdated": func(r *rig) (_, _ []string) {
			outdated, newer := r.downsampled("k=1", fine, 1, 1001, "a"), r.downsampled("k=1", coarse, 2, 1000, "a")
			return []string{outdated, newer}, []string{newer}
		},
		"samples were overwritten after a finer file was made": func(r *rig) (_, _ []string) {
			outdated := r.downsampled("k=1", fine, 1, 1000, "a")
			r.flushes++
			newer := r.downsampled("k=1", coarse, 2, 1000, "a")
			return []string{outdated, newer}, []string{newer}
		},
		"a finer resolution does not divide the coarser": func(r *rig) (_, _ []string) {
			only := []string{r.downsampled("k=1", 2*fine, 1, 2000, "a"), r.downsampled("k=1", 3*fine, 2, 2000, "a")}
			return only, only[1:]
		},
		"resolutions that do not divide have equal intervals": func(r *rig) (_, _ []string) {
			only := []string{r.downsampled("k=1", 2*fine, 1, 1, "a"), r.downsampled("k=1", 3*fine, 2, 1, "a")}
			return only, only[1:]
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
					if f.Kind.Resolution() > 0 && raw.Kind == manifest.Samples && f.MayReplace(&raw) {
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

func TestReplacedFileOfOneMetricIsLeftOut(t *testing.T) {
	r := newRig(t)
	r.samples("k=1", 1, 1, 1, 5, "a")
	merged := r.samples("k=1", 1, 2, 2, 9, "a")
	if _, _, files := r.run(); !slices.Equal(names(files), []string{merged}) {
		t.Errorf("live files: %q", names(files))
	}
}

// flush writes a level-0 file that records a catalog version.
func (r *rig) flush(minute int, version int64) string {
	r.t.Helper()
	return r.put(manifest.Samples, "k=1", 0, minute, func(w io.Writer) error {
		b, err := block.NewWriter(w, block.Options{CatalogVersion: version})
		if err != nil {
			return err
		}
		if err := b.Append(labels.FromStrings("__name__", "a", "job", "x"), some(5)); err != nil {
			return err
		}
		_, err = b.Close()
		return err
	})
}

// A file that was converted after a flush keeps its place before that flush.
func TestFlushFollowsConvertedFile(t *testing.T) {
	r := newRig(t)
	overwrite, converted := r.flush(1, 7), r.samples("k=1", 0, 2, 7, 5, "a")
	if _, _, files := r.run(); !slices.Equal(names(files), []string{converted, overwrite}) {
		t.Errorf("order of writes: %q", names(files))
	}
}

// The same applies to a flush that was committed after the conversion and the snapshot.
func TestUnlistedFlushFollowsConvertedFile(t *testing.T) {
	h, first := newHistory(t, false)
	h.must(h.bucket.Delete(t.Context(), first.Name))
	overwrite, converted := h.flush(1, 1), first
	converted.ID, converted.Name = id(2), h.samples("k=1", 0, 2, first.Seq, 5, "a")
	h.edit(manifest.Edit{Token: "convert", Add: []manifest.File{converted}, Remove: []string{first.ID}})
	catalogtest.SaveCopy(t, h.catalog, h.bucket)
	_, c, _ := h.run()
	if files := c.Snapshot().Files("t", manifest.Samples, first.MinT, first.MaxT); len(files) != 2 || files[1].Name != overwrite {
		t.Errorf("order of writes: %v", files)
	}
}

// Raw samples at other timestamps do not make an interval redundant, however many there are.
func TestCoverageNeedsTheSameTimestamps(t *testing.T) {
	var c coverage
	raw := []span{{first: 11, last: 11, count: 1}, {first: 12, last: 12, count: 1}, {first: 13, last: 13, count: 1}}
	c.add(span{first: 10, last: 20, count: 2}, 300_000, map[manifest.Kind][]span{manifest.Samples: raw}, nil)
	if want := (coverage{unique: true}); c != want {
		t.Errorf("coverage %+v, want %+v", c, want)
	}
}

// A file that is compacted after one rebuild does not overtake later flushes in the next rebuild.
func TestOrderSurvivesASecondRebuild(t *testing.T) {
	r := newRig(t)
	input, overwrite := r.flush(1, 7), r.flush(2, 8)
	_, _, files := r.run()
	merged := r.samples("k=1", 1, 3, files[0].Seq, 5, "a")
	for _, name := range append(storagetest.List(t, r.bucket, "_catalog/"), input) {
		if err := r.bucket.Delete(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	if report, _, files := r.run(); !report.Copy.IsZero() || !slices.Equal(names(files), []string{merged, overwrite}) {
		t.Errorf("order of writes: %q, report %+v", names(files), report)
	}
}

// A file of late samples can fill a gap in an older one, which it does not replace.
func TestAggregatesInTheGapOfOthers(t *testing.T) {
	r := newRig(t)
	for minute, hours := range [][]int64{{1, 3}, {2}} {
		r.put(manifest.Aggregates(300_000), "k", 2, minute+1, func(w io.Writer) error {
			b, err := block.NewAggregateWriter(w, block.AggregateOptions{Resolution: 300_000, Options: block.Options{Level: 2, Sequence: 1}})
			if err != nil {
				return err
			}
			var samples series.Samples
			for _, hour := range hours {
				samples.AppendFloat(day*series.DayMillis+hour*3_600_000, 1, 0)
			}
			var rows aggregate.Buckets
			aggregate.Append(&rows, &samples, 300_000)
			err = b.Append(labels.FromStrings("__name__", "a"), &rows)
			_, closeErr := b.Close()
			return errors.Join(err, closeErr)
		})
	}
	if report, _, files := r.run(); len(files) != 2 || !files[0].SamplesDropped || !files[1].SamplesDropped || len(report.Uncertain) > 0 {
		t.Errorf("%v, %+v", names(files), report)
	}
}
