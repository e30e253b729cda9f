package e2e

import (
	"fmt"
	"math"
	"net/http"
	"net/url"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/storage"

	"herringbone/internal/tier"
	"herringbone/promql/querytest"
)

// restarts are counters that start anew every 17 minutes and are seen each minute.
// That of one value never falls: only its start timestamp tells.
func restarts(from int64) []sent {
	var list []sent
	for life := range int64(10) {
		start := from + life*17*60_000 + 1
		falls := sent{labels: labels.FromStrings("__name__", "c_total", "kind", "falls"), start: start}
		rises := sent{labels: labels.FromStrings("__name__", "c_total", "kind", "rises"), start: start}
		for i := int64(1); i <= 17; i++ {
			t := from + (life*17+i)*60_000
			falls.points = append(falls.points, floatPoint(t, float64(3*i)))
			rises.points = append(rises.points, floatPoint(t, float64(100*life+3*i)))
		}
		list = append(list, falls, rises)
	}
	return list
}

// judged is what Prometheus' engine over its own TSDB says.
type judged struct {
	t      *testing.T
	engine *prom.Engine
	tsdb   storage.Storage
}

func newJudged(t *testing.T, list []sent) *judged {
	t.Helper()
	j := &judged{t: t, engine: prom.NewEngine(querytest.Options()), tsdb: querytest.NewTSDB(t)}
	app := j.tsdb.AppenderV2(t.Context())
	for _, s := range list {
		for _, p := range s.points {
			if _, err := app.Append(0, s.labels, s.start, p.t, math.Float64frombits(p.bits), nil, nil, storage.AppendV2Options{}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := app.Commit(); err != nil {
		t.Fatal(err)
	}
	return j
}

func (j *judged) query(expr string, from, to time.Time, step time.Duration) matrix {
	j.t.Helper()
	q, err := j.engine.NewRangeQuery(j.t.Context(), j.tsdb, nil, expr, from, to, step)
	if err != nil {
		j.t.Fatal(err)
	}
	defer q.Close()
	found, err := q.Exec(j.t.Context()).Matrix()
	if err != nil {
		j.t.Fatal(err)
	}
	m := matrix{}
	for _, s := range found {
		for _, p := range s.Floats {
			m[s.Metric.String()] = append(m[s.Metric.String()], []string{strconv.FormatInt(p.T/1000, 10), fmt.Sprint(p.F)})
		}
	}
	return m
}

// TestStartTimestamps: with use-start-timestamps, counters that were written by
// remote-write 2.0 have their restarts counted as Prometheus counts them, whether
// their samples are in memory, in files or in both, or have aggregates.
func TestStartTimestamps(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, calmConfig+"downsampling: [{resolution: 5m, after: 1h}]\n")
	n.args = append(n.args, "--enable-feature=promql-delayed-name-removal,use-start-timestamps")
	n.startReady()
	from := daysAgo(t, 3)
	list := restarts(from.UnixMilli())
	j := newJudged(t, list)
	check := func(state string) {
		t.Helper()
		for _, f := range []string{"rate", "increase", "irate", "resets"} {
			for _, step := range []time.Duration{time.Minute, 10 * time.Minute} {
				expr, end := f+"(c_total[20m])", from.Add(170*time.Minute)
				data, err := n.call("query_range", url.Values{
					"query": {expr}, "start": {seconds(from)}, "end": {seconds(end)}, "step": {fmt.Sprint(step.Seconds())},
				})
				if err != nil {
					t.Fatal(err)
				}
				got, err := parseMatrix(data)
				if err != nil {
					t.Fatal(err)
				}
				want := j.query(expr, from, end, step)
				if err := compareMatrix(got, want, 1e-11); err != nil || len(want) != 2 {
					t.Errorf("%s: %s, step %v, %d series: %v", state, expr, step, len(want), err)
				}
			}
		}
	}
	n.mustSend(protocolTwo, list[:10])
	n.flush()
	n.mustSend(protocolTwo, list[10:])
	check("in memory and in a file")
	n.flush()
	check("in files")
	if _, err := n.do(http.MethodPost, "/-/compact", "", nil); err != nil {
		t.Fatal(err)
	}
	if a := n.mustSQL("SELECT count(*) FROM system.files WHERE kind = 'aggregates-5m'"); fmt.Sprint(a.Rows[0][0]) == "0" {
		t.Error("there are no aggregates")
	}
	check("with aggregates")
	n.process.stop()

	n.args = n.args[:len(n.args)-1]
	n.startReady()
	found, err := n.query(`max_over_time(resets(c_total{kind="rises"}[20m])[2h:5m])[1m:1m]`, from.Add(170*time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	if p := found[`{kind="rises"}`]; len(p) != 1 || p[0][1] != "0" {
		t.Errorf("without the feature there were resets: %v", found)
	}
}

// Every name that Prometheus' --enable-feature knows is known here, too, be it to say
// that it has no meaning.
func TestPrometheusFeatureNames(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	binary, err := findPrometheus()
	if err != nil {
		t.Fatal(err)
	}
	help, err := exec.CommandContext(t.Context(), binary, "--help").CombinedOutput()
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Join(strings.Fields(string(help)), " ")
	_, text, _ = strings.Cut(text, "Comma separated feature names to enable. Valid options: ")
	text, _, _ = strings.Cut(text, ". See")
	names := strings.Split(text, ", ")
	if len(names) < 20 {
		t.Fatalf("Prometheus lists %q", names)
	}
	for _, name := range names {
		out, err := exec.CommandContext(t.Context(), adapterBinary, "check-config", "--enable-feature="+name).CombinedOutput()
		if err != nil && !strings.Contains(string(out), "unsupported Prometheus feature") {
			t.Errorf("%s: %v %s", name, err, out)
		}
	}
}
