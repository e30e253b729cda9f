package sql

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"herringbone/storage/aggregate"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// exemptStore is a store in which none of the selected series has dropped samples.
type exemptStore struct {
	Store
	files    []*manifest.File
	selected []string
}

func (exemptStore) Resolutions(context.Context, series.Tenant, series.Query) ([]aggregate.Resolution, error) {
	return nil, nil
}

func (s exemptStore) Snapshot() *manifest.Snapshot {
	return new(manifest.Snapshot).Apply(manifest.Change{Version: 9, Add: s.files})
}

func (s exemptStore) LabelValues(context.Context, series.Tenant, string, series.Query) ([]string, error) {
	return s.selected, nil
}

func TestDownsampledTableWarnsAboutGaps(t *testing.T) {
	const fine, coarse = 300_000, 3_600_000
	type files = []*manifest.File
	file := func(kind manifest.Kind, dropped bool, day, seq int64) *manifest.File {
		return &manifest.File{
			ID: fmt.Sprint(kind, dropped, day, seq), Tenant: "a", Kind: kind, SamplesDropped: dropped, Seq: seq, Clean: seq,
			Day: day, Days: 1, MinT: day * series.DayMillis, MaxT: day*series.DayMillis + coarse,
		}
	}
	raw := func(day, seq int64) *manifest.File { return file(manifest.Samples, false, day, seq) }
	dropped := func(resolution int64) *manifest.File { return file(manifest.Aggregates(resolution), true, 1, 2) }
	derived := func(resolution, seq int64) *manifest.File {
		return file(manifest.Aggregates(resolution), false, 1, seq)
	}
	for name, c := range map[string]struct {
		table int64
		files files
		gaps  bool
	}{
		"finer rows were removed":    {fine, files{raw(1, 2), dropped(coarse)}, true},
		"finer rows are complete":    {fine, files{raw(1, 2), dropped(coarse), derived(fine, 2)}, false},
		"rows were not refreshed":    {fine, files{raw(1, 3), dropped(coarse), derived(fine, 2)}, true},
		"coarser rows are missing":   {coarse, files{dropped(fine)}, true},
		"coarser rows are complete":  {coarse, files{dropped(fine), derived(coarse, 2)}, false},
		"rows may repeat":            {coarse, files{dropped(coarse), derived(coarse, 1)}, true},
		"no rule selects the series": {coarse, files{raw(1, 2), dropped(coarse)}, false},
		"every series stays raw":     {fine, files{raw(1, 2), derived(coarse, 2)}, true},
		"both resolutions are kept":  {fine, files{raw(1, 2), derived(coarse, 2), derived(fine, 2)}, false},
		"a later import has no rows": {coarse, files{raw(1, 3), dropped(coarse)}, true},
		"a day without drops":        {fine, files{raw(2, 3), dropped(coarse)}, false},
	} {
		for _, selected := range [][]string{{"m"}, nil} {
			ctx, cancel := context.WithTimeout(series.WithLack(t.Context()), time.Hour)
			q := queryOf(ctx, t, exemptStore{files: c.files, selected: selected}, c.table, 1)
			q.warnAboutDownsampling()
			cancel()
			got := fmt.Sprint(series.PartialOf(ctx).Lack())
			if want := c.gaps && selected != nil; strings.Contains(got, "may lack rows") != want {
				t.Errorf("%s, with the series %v: got the warnings %s", name, selected, got)
			}
		}
	}
}
