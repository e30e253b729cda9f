package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/promql"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// viewCase is one view over generated samples, which cover a clock change and the end of a month.
type viewCase struct {
	viewNode
	rng *rand.Rand

	tenant     series.Tenant
	selectors  []string
	zone       *time.Location
	from, to   time.Time // Of the samples.
	since      time.Time
	clock      time.Time
	expr       string
	step       time.Duration
	resolution time.Duration // 0 without downsampling.
	drops      bool
}

var viewCalendars = []struct {
	zone, from string
	days       int
}{
	{"Europe/Berlin", "2026-03-28", 5}, {"America/New_York", "2025-10-30", 5}, {"Australia/Lord_Howe", "2025-09-30", 6},
	{"Africa/Cairo", "2025-10-29", 4}, {"Asia/Kathmandu", "2026-02-27", 3}, {"UTC", "2025-12-30", 3},
}

var viewExpressions = []string{
	`sum by (team) (increase(c[step()])) / 3600`,
	`increase(c[step()])`,
	`rate(c[step()]) / scalar(sum(rate(c{team!="c"}[step()])))`,
	`label_replace(sum by (pod) (rate(c[step()])), "team", "$1", "pod", "(.).*") * step()`,
	`sum by (team) (increase(c[step()]) * 0) / sum by (team) (increase(c[step()]) > bool 20)`,
	`sum by (team) (increase(c[step()] offset 1h)) or vector(0)`,
	`max by (team) (max_over_time(c[step()]))`,
	`c`,
	`sum_over_time(count by (team) (c)[step():5m])`,
	`time()`,
}

// A statement on a view returns the same as on a table that was built from one instant query per step, whatever its filter.
func TestViewsAgainstInstantQueries(t *testing.T) {
	tier.In(t, tier.Short, tier.Model)
	x, first := newViewNode(t), seed.For(t)
	for s := range uint64(tier.Size(2, 12, 200)) {
		t.Run(fmt.Sprint("SEED=", first+s), func(t *testing.T) {
			x.t = t
			c := newViewCase(x, first+s)
			t.Logf("%s every %v in %v, selectors %v, resolution %v, drops %v", c.expr, c.step, c.zone, c.selectors, c.resolution, c.drops)
			c.run()
		})
	}
}

func oneOf[T any](rng *rand.Rand, list ...T) T { return list[rng.IntN(len(list))] }

func newViewCase(x viewNode, s uint64) *viewCase {
	rng := rand.New(rand.NewPCG(s, 0))
	c := &viewCase{viewNode: x, rng: rng, tenant: series.Tenant(fmt.Sprint("t", s)), expr: oneOf(rng, viewExpressions...)}
	calendar := oneOf(rng, viewCalendars...)
	zone, zoneErr := time.LoadLocation(calendar.zone)
	from, fromErr := time.Parse(time.DateOnly, calendar.from)
	x.check(cmp.Or(zoneErr, fromErr))
	c.zone, c.from, c.to = zone, from, from.AddDate(0, 0, calendar.days)
	c.since = from.AddDate(0, 0, rng.IntN(3)-1)
	c.step = oneOf[time.Duration](rng, 60, 60, 60, 30, 20, 15, 15, 5) * time.Minute
	c.clock = c.to.Add(time.Duration(rng.IntN(16)-12)*c.step + time.Second)
	c.resolution = oneOf(rng, 0, 5*time.Minute, time.Hour)
	c.drops = c.resolution > 0 && rng.IntN(2) == 0
	c.selectors = oneOf(rng, nil, nil, []string{`{team=~"a|c"}`})
	return c
}

func (c *viewCase) run() {
	token, oracle := c.token(c.tenant, c.selectors...), c.token(c.tenant+"-expected")
	settings := map[string]any{"views": map[string]any{"v": map[string]any{
		"expr": c.expr, "step": c.step.String(), "labels": []string{"team", "pod"}, "since": c.since.Format(time.DateOnly),
	}}}
	c.writeCounters()
	c.writeExpected()
	if c.resolution > 0 { // For the first days, or for all.
		age := time.Since(c.from.AddDate(0, 0, 2+c.rng.IntN(6))).Truncate(time.Hour)
		settings["downsampling"] = []any{map[string]any{"resolution": c.resolution.String(), "after": age.String(), "keep_samples": !c.drops}}
	}
	c.set(c.tenant, settings)
	if c.resolution > 0 {
		c.downsample()
	}
	// Its LIMIT keeps all filters away from the stored rows.
	const expected = `WITH v AS MATERIALIZED (SELECT time, nullif(value, 'NaN') AS value, nullif(pod, '-') AS pod, nullif(team, '-') AS team
		FROM (FROM expected LIMIT 1000000) WHERE team <> 'placeholder') `
	var checks []func() // They run together, because an SQL worker is replaced when the tenant changes.
	for i := range 16 {
		text, params := "FROM v ORDER BY time, team, pod", url.Values{"time_zone": {c.zone.String()}}
		if i != 8 { // The statements after it find cached results.
			text = c.statement()
		}
		if strings.Contains(text, "$at") {
			params.Set("params", fmt.Sprintf(`{"at": %q}`, c.instant().Format(time.RFC3339Nano)))
		}
		want, err := c.rows(oracle, expected+text, params)
		c.check(err)
		checks = append(checks, func() { c.compare(token, text, params, want) })
	}
	for _, check := range checks {
		check()
	}
}

func (c *viewCase) compare(token, text string, params url.Values, want [][]any) {
	c.setClock(c.clock)
	got, err := c.rows(token, text, params)
	if err != nil && c.mayFailWith(err.Error()) {
		return
	}
	if err := cmp.Or(err, compareViewRows(got, want)); err != nil {
		c.t.Fatalf("%s %v: %v", text, params, err)
	}
}

func (c *viewCase) downsample() {
	c.check(c.store.Flush(c.t.Context()))
	c.ok(c.operator, "POST /-/compact", "")
	c.ok(c.operator, "POST /-/compact", "")
	const early = "SELECT count(*) FILTER (kind = 'samples') = 0, count(*) FILTER (kind <> 'samples') > 0 FROM system.files WHERE day = '%s'"
	got, err := c.rows(c.token(c.tenant), fmt.Sprintf(early, c.from.Format(time.DateOnly)), url.Values{})
	c.check(err)
	c.same("the first day is dropped and downsampled", fmt.Sprint(got), fmt.Sprintf("[[%v true]]", c.drops))
}

// mayFailWith reports whether the step fits neither the time zone nor the remaining aggregates, and the error says so.
func (c *viewCase) mayFailWith(message string) bool {
	for _, t := range []time.Time{c.from, c.to} {
		if _, offset := t.In(c.zone).Zone(); time.Duration(offset)*time.Second%c.step != 0 && strings.Contains(message, "a step of 15m") {
			return true
		}
	}
	finest := c.step
	if strings.Contains(c.expr, ":5m]") {
		finest = 5 * time.Minute
	}
	return c.drops && finest%c.resolution != 0 && strings.Contains(message, "downsampled")
}

// writeCounters writes counters with resets, gaps, churn and NaN, and flushes all but the last part.
func (c *viewCase) writeCounters() {
	const scrape, parts = 2 * time.Minute, 3
	var batches [parts]series.Batch
	length := c.to.Sub(c.from)
	for i := range 6 {
		team, from, to := string(rune('a'+i%3)), time.Duration(0), length
		if i > 1 {
			from = time.Duration(c.rng.Int64N(int64(length))).Truncate(scrape)
			to = min(length, from+time.Duration(c.rng.IntN(2000))*scrape)
		}
		ls := labels.FromStrings("__name__", "c", "team", team, "pod", fmt.Sprint(team, i))
		total := 0.0
		for at := from + oneOf(c.rng, 0, time.Duration(c.rng.IntN(120))*time.Second); at < to; at += scrape {
			total += c.rng.Float64() * 3
			value := total
			switch c.rng.IntN(400) {
			case 0:
				total = 0
			case 1:
				value = math.NaN()
			}
			addSample(&batches[at*parts/length], ls, c.from.Add(at), value)
			if c.rng.IntN(400) == 0 {
				at += time.Duration(c.rng.IntN(100)) * scrape
			}
		}
	}
	for i := range batches {
		c.check(c.store.Flush(c.t.Context()))
		c.write(c.tenant, &batches[i])
	}
}

// writeExpected stores the view's rows as a metric of another tenant. It evaluates raw samples, without the results cache.
func (c *viewCase) writeExpected() {
	api := promql.Restricted{API: c.promql.Load()}
	if c.selectors != nil {
		matchers, err := c.cfg.Query.Options().Parser().ParseMetricSelector(c.selectors[0])
		c.check(err)
		api.Filter = restrict.New(matchers)
	}
	expr := strings.ReplaceAll(c.expr, "step()", fmt.Sprint(c.step.Seconds()))
	var batch series.Batch
	add := func(ls labels.Labels, at time.Time, v float64) {
		addSample(&batch, labels.FromStrings("__name__", "expected", "team", cmp.Or(ls.Get("team"), "-"), "pod", cmp.Or(ls.Get("pod"), "-")), at, v)
	}
	add(labels.FromStrings("team", "placeholder"), c.from, 0)
	for at := c.since; !at.Add(c.step).After(c.clock); at = at.Add(c.step) {
		end := at.Add(c.step)
		c.check(api.Evaluate(c.t.Context(), c.tenant, expr, end, end, 0, func(v parser.Value, _ annotations.Annotations) error {
			if scalar, ok := v.(prom.Scalar); ok {
				v = prom.Vector{{F: scalar.V}}
			}
			for _, s := range v.(prom.Vector) {
				add(s.Metric, at, s.F)
			}
			return nil
		}))
	}
	c.write(c.tenant+"-expected", &batch)
}

// instant returns a time that is often at or next to a step.
func (c *viewCase) instant() time.Time {
	steps := int(c.to.Sub(c.from) / c.step)
	at := c.from.Add(time.Duration(c.rng.IntN(steps+8)-4) * c.step)
	return at.Add(oneOf(c.rng, 0, 0, 0, time.Millisecond, -time.Millisecond, time.Microsecond, -time.Microsecond, c.step/2)).In(c.zone)
}

// condition returns a condition on the table with an alias.
func (c *viewCase) condition(alias string, depth int) string {
	if depth > 0 && c.rng.IntN(3) > 0 {
		form := oneOf(c.rng, "(%s AND %s)", "(%s AND %s)", "(%s OR %s)", "(%s AND NOT %s)", "NOT (%s OR %s)")
		return fmt.Sprintf(form, c.condition(alias, depth-1), c.condition(alias, depth-1))
	}
	at := c.instant()
	return strings.NewReplacer(
		"@", alias+".", "OP", oneOf(c.rng, "<", "<=", "=", ">=", ">", "<", ">=", "<>"),
		"INSTANT", at.Format("'2006-01-02 15:04:05.999999-07:00'"), "LOCAL", at.Format("'2006-01-02 15:04:05'"),
		"TODAY", at.Format("'2006-01-02'"), "FIRST", at.Format("'2006-01-01'")[:9]+"01'", "NUMBER", strconv.Itoa(at.Day()),
	).Replace(oneOf(c.rng,
		"(@time OP INSTANT)", "(@time OP INSTANT)", "(INSTANT OP @time)", "(@time OP LOCAL)", "(@time OP $at::TIMESTAMPTZ)",
		"(@time BETWEEN INSTANT AND TIMESTAMPTZ INSTANT + INTERVAL 1 DAY)", "(@time + INTERVAL 1 HOUR OP INSTANT)",
		"(@time::date OP TODAY)", "(date_trunc('day', @time) OP TODAY)", "(date_trunc('month', @time) OP FIRST)",
		"(date_trunc('hour', @time) OP INSTANT)", "(extract(day FROM @time) OP NUMBER)", "(extract(year FROM @time) = 2026)",
		"(@team = 'a')", "(@team IS NULL)", "(@value IS NULL)", "(@value > 0.1234567)",
	))
}

func (c *viewCase) statement() string {
	return strings.NewReplacer(
		"{a}", c.condition("a", 2), "{b}", c.condition("b", 1), "{n}", strconv.Itoa(oneOf(c.rng, 1, 7, 60, 400, 5000)),
	).Replace(oneOf(c.rng,
		"FROM v a WHERE {a} ORDER BY time, team, pod",
		"SELECT time::date, team, count(*), count(value), sum(value) FROM v a WHERE {a} GROUP BY ALL ORDER BY 1, 2",
		"SELECT date_trunc('month', time), min(time), max(time), max(value) FROM v a WHERE {a} GROUP BY 1 ORDER BY 1",
		"SELECT count(*), sum(value) FROM (FROM v b WHERE {b}) a WHERE {a}",
		"SELECT count(*), sum(value) FROM v a WHERE {a} AND time IN (SELECT time FROM v b WHERE {b})",
		"FROM v a WHERE time = (SELECT max(time) FROM v b WHERE {b}) ORDER BY team, pod",
		"SELECT count(*), sum(a.value), sum(b.value) FROM v a JOIN v b ON a.time = b.time WHERE {a}",
		"SELECT count(*), count(b.time), sum(b.value) FROM v a LEFT JOIN v b ON a.time = b.time + INTERVAL 1 DAY AND {b} WHERE {a}",
		"SELECT count(*), sum(before) FROM (SELECT *, lag(value) OVER (PARTITION BY team, pod ORDER BY time) AS before FROM v) a WHERE {a}",
		"FROM v a WHERE {a} ORDER BY time DESC, team, pod LIMIT {n}",
		"FROM v ORDER BY time DESC, team, pod LIMIT {n}",
		"FROM v ORDER BY time DESC, team, pod LIMIT 5 OFFSET {n}",
		"FROM v ORDER BY time, team, pod LIMIT {n}",
		"FROM (FROM v ORDER BY time DESC, team, pod LIMIT {n}) a WHERE {a} ORDER BY time, team, pod",
		"SELECT 1 FROM v LIMIT {n}",
		"SELECT count(*) FROM (FROM v LIMIT {n} OFFSET 30)",
	))
}

// compareViewRows allows for rounding.
func compareViewRows(got, want [][]any) error {
	if len(got) != len(want) {
		return fmt.Errorf("got %d rows, want %d", len(got), len(want))
	}
	for i, row := range want {
		for j, cell := range row {
			a, isNumber := got[i][j].(float64)
			b, wantsNumber := cell.(float64)
			near := isNumber && wantsNumber && math.Abs(a-b) <= 1e-11*max(1, math.Abs(b))
			if !near && got[i][j] != cell {
				text, _ := json.Marshal([][]any{got[i], row})
				return fmt.Errorf("row %d differs from the expected one: %s", i, text)
			}
		}
	}
	return nil
}
