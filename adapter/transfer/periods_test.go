package transfer

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
)

func TestImportNamesPeriodsWithoutRawBlocks(t *testing.T) {
	t.Parallel()
	const newYear = from + day
	dir := t.TempDir()
	for i, b := range []struct {
		replica                    string
		firstDay, days, resolution int64
	}{
		{"a", 0, 5, 3_600_000}, {"a", 5, 15, 3_600_000}, {"a", 3, 17, 300_000},
		{"a", 10, 2, 0}, {"a", 14, 9, 0},
		{"b", 0, 12, 300_000},
	} {
		block := filepath.Join(dir, fmt.Sprintf("%026d", i+1))
		meta := fmt.Appendf(nil, `{"version": 1, "minTime": %d, "maxTime": %d, "thanos": {"labels": {"replica": %q}, "downsample": {"resolution": %d}}}`,
			newYear+b.firstDay*day, newYear+(b.firstDay+b.days)*day, b.replica, b.resolution)
		if err := os.Mkdir(block, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(block, metaFile), meta, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const a = `{replica="a"} from 2026-01-01 until 2026-01-11, and from 2026-01-13 until 2026-01-15`
	for name, c := range map[string]struct {
		minT      int64
		selectors [][]*labels.Matcher
		want      []string
	}{
		"everything":         {want: []string{a, `{replica="b"} from 2026-01-01 until 2026-01-13`}},
		"one replica":        {selectors: [][]*labels.Matcher{{labels.MustNewMatcher(labels.MatchNotEqual, "replica", "b")}}, want: []string{a}},
		"start within a gap": {minT: newYear + 13*day, want: []string{`{replica="a"} from 2026-01-14 until 2026-01-15`}},
		"start after it":     {minT: newYear + 14*day},
	} {
		run := newImport(t, dir, nil)
		run.MinT, run.Selectors = c.minT, c.selectors
		var got []string
		run.Logf = func(format string, args ...any) {
			if _, text, found := strings.Cut(fmt.Sprintf(format, args...), "only downsampled blocks for "); found {
				got = append(got, strings.ReplaceAll(text, "T00:00:00Z", ""))
			}
		}
		blocks, err := run.Source.Blocks(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		run.importable(blocks)
		if !slices.Equal(got, c.want) || (run.Lost > 0) != (len(c.want) > 0) {
			t.Errorf("%s: %d blocks lost, periods %q, want %q", name, run.Lost, got, c.want)
		}
	}
}
