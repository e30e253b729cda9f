package sqlrows

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/storage/series"
)

// sqlExample matches an SQL code block, or a quoted statement in a command or program.
var sqlExample = regexp.MustCompile("(?s:```sql\n(.*?)```)" + `|"(?:query=)?(SELECT [^"\n]+)"|'(SELECT [^'\n]+)'`)

// statementsIn returns the statements that some pages send to a node. All their parameters are job names.
func statementsIn(t *testing.T, pages ...string) (statements []string) {
	bind := strings.NewReplacer("$1", "'node'", "$job", "'node'", "= ?", "= 'node'")
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range sqlExample.FindAllStringSubmatch(string(text), -1) {
			statements = append(statements, strings.Split(strings.TrimSpace(bind.Replace(m[1]+m[2]+m[3])), ";\n")...)
		}
	}
	return statements
}

// webUIStatements returns the examples of the web UI, and its previews of some tables.
func webUIStatements(t *testing.T) (statements []string) {
	source, err := os.ReadFile("../page/src/sql/view.tsx")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(?m)^  \['.*', ['"](SELECT .*)['"]\],$`).FindAllStringSubmatch(string(source), -1) {
		statements = append(statements, strings.ReplaceAll(m[1], `\n`, "\n"))
	}
	for _, table := range []string{"up", "samples", `"up@5m"`} {
		statements = append(statements, "SELECT * FROM "+table+" ORDER BY time DESC LIMIT 100")
	}
	return statements
}

var manualMetrics = []string{
	"up", "go_goroutines", "herringbone_http_requests_total",
	"process_cpu_seconds_total", "process_max_fds", "process_open_fds", "process_resident_memory_bytes",
}

// fillManualMetrics gives each of the manual's metrics more rows than are read by index: in a recent file of its own, and in older
// files that they share.
func (r *rig) fillManualMetrics(rng *rand.Rand, days int64) {
	const samples = 21_000 // About 160 kB.
	now := time.Now().UnixMilli()
	labelsOf := func(name string) labels.Labels {
		return labels.FromStrings("__name__", name, "job", "node", "instance", "a", "handler", "/", "code", "200")
	}
	for age := range days {
		for _, name := range manualMetrics {
			b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, labelsOf(name)), Samples: samples}}}
			for i := range int64(samples) {
				b.Samples = append(b.Samples, series.Sample{T: now - age*day - samples + i, V: rng.Float64()})
			}
			if w, err := r.store.Append(r.t.Context(), tenant, b); err != nil || len(w.Rejected) > 0 {
				r.t.Fatal(err, w.Rejected)
			}
			if age == 0 {
				r.flush()
			}
		}
		r.flush()
	}
	for _, name := range manualMetrics {
		r.write(point{labelsOf(name), start + 1, 1})
	}
	r.flush()
}

// Every file of samples is larger than the cache, and the rows of a metric in it exceed sql.max_temp. The oldest samples are dropped.
func TestManualOnABucketLargerThanTheCache(t *testing.T) {
	t.Parallel()
	r := newRemoteRig(t, 100<<10, 100<<10)
	r.fillManualMetrics(seed.Rand(t), tier.Size[int64](1, 3, 10))
	check := func(statements []string, least int) {
		if len(statements) < least {
			t.Errorf("found only %d statements", len(statements))
		}
		for _, statement := range statements {
			if rows, err := r.ask(sql.Request{SQL: statement}); err != nil || len(rows) == 0 {
				t.Errorf("%s: got %d rows: %v", statement, len(rows), err)
			}
		}
	}
	check(statementsIn(t, "../../README.md"), 1) // They are for a new installation.
	r.downsample(0, 5*minute, true)
	top, _ := filepath.Glob("../../docs/*.md")
	pages, _ := filepath.Glob("../../docs/*/*.md")
	check(statementsIn(t, append(pages, top...)...), 20)
	check(webUIStatements(t), 6)
}
