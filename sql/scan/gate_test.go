package scan

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/restrict"
)

const fiveMinutes = 300_000

func jobs(pattern string) restrict.Filter {
	return restrict.New([]*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, "job", pattern)})
}

// gateCase selects the jobs shop and web of the metric m, which have the same number of rows.
type gateCase struct {
	rows, otherRows int // Of each of these, and of a third job.
	unflushed       bool
	remote          bool
	cached          bool // An earlier statement has left its extract in the cache.
	restricted      bool // The selection applies a filter for the two jobs.
	downsampled     bool // It reads the table m@5m, which has one row for each job.
	computed        bool // No file has those rows.
	goal            *Goal
	table           string // The default is m.

	// What shows that the case has the intended delivery.
	operator string
	files    int
	text     bool
}

var gateCases = map[string]gateCase{
	"unflushed rows as a table":       {rows: 10, unflushed: true, operator: "RecordBatchesExec"},
	"a private unflushed file":        {rows: 11_000, otherRows: 1, unflushed: true, restricted: true, operator: "unflushed rows=22000,", files: 1},
	"a metric's unflushed files":      {rows: 11_000, unflushed: true, operator: "unflushed rows=22000,", files: 1},
	"the tenant's unflushed files":    {rows: 11_000, unflushed: true, table: "samples", operator: "unflushed rows=22000,", files: 1},
	"rows by index, as text":          {rows: 1, operator: "SeriesIndexExec", text: true},
	"rows by index, as the table":     {rows: 100, operator: "SeriesIndexExec"},
	"rows by index, behind a view":    {rows: 100, table: "samples", operator: "SeriesIndexExec"},
	"a whole local file":              {rows: 11_000, operator: "ParquetExec: level=0", files: 1},
	"a whole remote file":             {rows: 11_000, remote: true, operator: "ParquetExec: level=0", files: 1},
	"a whole file that is permitted":  {rows: 11_000, restricted: true, operator: "ParquetExec: level=0", files: 1},
	"an extract of a local file":      {rows: 1, otherRows: 25_000, goal: &Goal{Unsorted: true}, operator: "ExtractExec", files: 1},
	"an extract of a remote file":     {rows: 11_000, otherRows: 30_000, remote: true, operator: "ExtractExec", files: 1},
	"an extract from the cache":       {rows: 11_000, otherRows: 30_000, remote: true, cached: true, operator: "ExtractExec", files: 1},
	"a required extract":              {rows: 11_000, otherRows: 1, restricted: true, operator: "ExtractExec", files: 1},
	"a required extract from a cache": {rows: 11_000, otherRows: 1, restricted: true, remote: true, cached: true, operator: "ExtractExec", files: 1},
	"a whole downsampled file":        {rows: 1, downsampled: true, operator: "ParquetExec: level=2", files: 1},
	"an extract of downsampled rows":  {rows: 1, otherRows: 1, downsampled: true, restricted: true, operator: "ExtractExec", files: 1},
	"computed intervals":              {rows: 1, otherRows: 1, downsampled: true, computed: true, restricted: true, operator: "ComputeExec", files: 1},
	"the first series of a file":      {rows: 60_000, otherRows: 1, restricted: true, goal: &Goal{Unsorted: true}, operator: "ExtractExec", files: 1},
}

// A bug in the selection is simulated by giving the gate a narrower filter than the rest of the statement has.
func TestGateRefusesAHiddenSeries(t *testing.T) {
	t.Parallel()
	for name, c := range gateCases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			cache := c.fill(r)
			run := func(gate restrict.Filter) (string, *recorder, error) {
				var env Env
				if c.restricted {
					env.Filter = jobs("shop|web")
				}
				st, session := r.begin(env)
				st.gate.filter = gate
				ref := r.ref(cmp.Or(c.table, "m"), in("job", "shop", "web"))
				if c.downsampled {
					ref.Definition = plan.AggregateTable(manifest.Table{Metric: "m", Labels: []string{"job"}}, fiveMinutes)
				}
				operators, err := show(st, ref, c.goal)
				return operators, session, err
			}
			if c.cached {
				_, _, err := run(restrict.Filter{})
				r.must(err)
			}

			_, session, err := run(jobs("shop"))
			if !errors.Is(err, errHiddenSeries) || strings.Contains(err.Error(), "web") {
				t.Errorf("got the error %v", err)
			}
			if len(session.statements)+len(session.tables)+len(session.files()) > 0 {
				t.Errorf("the worker got %+v and the files %v", session, session.files())
			}
			if staged, _ := filepath.Glob(filepath.Join(r.opts.Dir, "extracts", "*")); len(staged) > 0 {
				t.Errorf("%v was left behind", staged)
			}

			operators, session, err := run(jobs("shop|web"))
			r.must(err)
			text := strings.Contains(strings.Join(session.statements, "\n"), "VALUES")
			if !strings.Contains(operators, c.operator) || len(session.files()) != c.files || text != c.text {
				t.Errorf("permitted series were delivered in %d files, as text %t, for:\n%s", len(session.files()), text, operators)
			}
			if c.cached && cache.puts != 1 {
				t.Errorf("the extract was written %d times", cache.puts)
			}
		})
	}
}

func (c gateCase) fill(r *rig) (cache *derivedOnly) {
	if c.remote {
		cache = r.remote()
	}
	r.write(c.rows, "__name__", "m", "job", "shop")
	r.write(c.rows, "__name__", "m", "job", "web")
	if c.otherRows > 0 {
		r.write(c.otherRows, "__name__", "m", "job", "other")
	}
	if !c.unflushed {
		r.flush()
	}
	if stored := c.downsampled && !c.computed; stored && c.otherRows > 0 {
		r.addAggregates(fiveMinutes, "other", "shop", "web")
	} else if stored {
		r.addAggregates(fiveMinutes, "shop", "web")
	}
	if c.goal != nil && !c.restricted { // A second file, so that there are steps and too many rows to read by index.
		r.write(25_000, "__name__", "m", "job", "shop", "later", "yes")
		r.flush()
	}
	return cache
}

// The gate is only worth having if nothing goes around it.
func TestOnlyTheGateUsesTheSession(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("*.go")
	if err != nil || !slices.Contains(files, "gate.go") {
		t.Fatal(files, err)
	}
	for _, name := range files {
		if name == "gate.go" || strings.HasSuffix(name, "_test.go") {
			continue
		}
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if use := regexp.MustCompile(`\.session\b|\.Session\.|\.send\(`).Find(source); use != nil {
			t.Errorf("%s has %s: use gate.deliver", name, use)
		}
	}
}
