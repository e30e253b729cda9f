package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/prometheus/prometheus/model/labels"
	"google.golang.org/grpc/credentials/insecure"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// Compaction could change which series the indexes have in a time range between two requests.
const withoutCompaction = "compaction: {enabled: false}\n"

// seriesComparison compares __series__ and series() with the forms that do not use them.
type seriesComparison struct {
	*sqlData
	reader    *runningNode
	ingesters []*runningNode
	rows      int // That were compared.
}

func TestSQLSeriesAgreeWithPlainForms(t *testing.T) {
	tier.In(t, tier.Short)
	t.Parallel()
	d := newSQLDataOn(t, withoutCompaction)
	(&seriesComparison{sqlData: d, reader: d.runningNode, ingesters: []*runningNode{d.runningNode}}).run(tier.Size(2, 4, 40))
}

func TestSQLSeriesAgreeOnTwoShards(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	c := newShardedCluster(t, storagetest.Database(t), 2, 2)
	for _, n := range c.nodes() {
		n.appendConfig(withoutCompaction)
	}
	c.start(adapterBinary)
	d := &sqlData{runningNode: c.shards[0][0], rng: rand.New(rand.NewPCG(seed.For(t), 1)), from: hoursAgo(t, sqlDays*24).UnixMilli()}
	(&seriesComparison{sqlData: d, reader: c.queryNode, ingesters: []*runningNode{c.shards[0][0], c.shards[1][0]}}).run(tier.Size(2, 2, 20))
}

// run compares after each round of writes, which overwrite each other and have staleness markers and series without a job.
func (c *seriesComparison) run(rounds int) {
	for _, metric := range slices.Sorted(maps.Keys(sqlTables)) { // Every caller sees these tables and columns, whatever is deleted.
		c.send([]sent{{labels: labels.FromStrings("__name__", metric, "host", "h0", "job", "a"), points: []point{floatPoint(c.from+1, 42)}}})
	}
	for round := range rounds {
		c.write()
		c.write()
		for _, n := range c.ingesters {
			n.flush()
		}
		c.write()
		from, to := c.timeRange()
		c.mustSQL(fmt.Sprintf("DELETE FROM samples WHERE host = 'h%d' AND time BETWEEN '%s' AND '%s'", 1+c.rng.IntN(3), from, to))

		var restriction []string
		if round%2 == 1 {
			restriction = []string{"extra_filters[]", c.pick(`{job="a"}`, `{job!="b"}`, `{host=~"h[012]"}`)}
		}
		for _, metric := range []string{"", c.pick("plain", "hist", "clash", "odd")} {
			for _, indexed := range []string{"false", "true"} {
				c.compareKeys(metric, append([]string{"indexed", indexed}, restriction...))
			}
		}
		c.compareSeries(restriction)
	}
	if c.rows == 0 {
		c.t.Error("no rows were compared")
	}
}

func (c *seriesComparison) pick(of ...string) string { return of[c.rng.IntN(len(of))] }

// timeRange returns a random range. It often starts in the first minutes, where most overwrites are.
func (c *seriesComparison) timeRange() (from, to string) {
	const all = sqlDays * 86_400_000
	start := c.from + c.rng.Int64N([]int64{1, 600_000, all / 2}[c.rng.IntN(3)])
	format := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano) }
	return format(start), format(start + c.rng.Int64N(all))
}

func sortedRows(rows [][]any) []string {
	list := make([]string, len(rows))
	for i, row := range rows {
		list[i] = fmt.Sprint(row)
	}
	slices.Sort(list)
	return list
}

// labelsOfRow returns the series of a row with all columns of a metric's table, or of samples if metric is empty.
func labelsOfRow(a sqlAnswer, row []any, metric string) labels.Labels {
	ls := map[string]string{"__name__": metric}
	for i, column := range a.Columns {
		if column.Type == "VARCHAR" && row[i] != nil {
			ls[cmp.Or(sqlTables["clash"][column.Name], column.Name)] = row[i].(string)
		}
	}
	return labels.FromMap(ls)
}

func (c *seriesComparison) compareKeys(metric string, params []string) {
	from, to := c.timeRange()
	source := fmt.Sprintf("FROM %s WHERE %s AND %s", cmp.Or(metric, "samples"),
		c.pick("true", "true", "job IS NULL", "job = 'a'", "host NOT LIKE '%1'"), c.pick("true", fmt.Sprintf("time BETWEEN '%s' AND '%s'", from, to)))
	compare := func(statement string, want [][]any) {
		c.t.Helper()
		if got, want := sortedRows(c.reader.mustSQL(statement, params...).Rows), sortedRows(want); !slices.Equal(got, want) {
			c.t.Fatalf("%s %v:\n got %d rows, %.2000s\nwant %d rows, %.2000s", statement, params, len(got), fmt.Sprint(got), len(want), fmt.Sprint(want))
		}
		c.rows += len(want)
	}

	plain := c.reader.mustSQL("SELECT epoch_ms(time) AS ms, * "+source, params...)
	var keyed, times [][]any
	newest := map[int64]float64{}
	for _, row := range plain.Rows {
		key := int64(labels.StableHash(labelsOfRow(plain, row, metric)))
		keyed, times = append(keyed, append([]any{key}, row...)), append(times, []any{key, row[0]})
		newest[key] = max(newest[key], number(row[0]))
	}
	compare("SELECT __series__, epoch_ms(time), * EXCLUDE (__series__) "+source, keyed)

	// These use no label, and are evaluated in steps.
	var lastTimes [][]any
	for key, ms := range newest {
		lastTimes = append(lastTimes, []any{key, int64(ms)})
	}
	compare("SELECT k, epoch_ms(t) FROM (SELECT __series__ AS k, max(time) AS t "+source+" GROUP BY __series__)", lastTimes)
	slices.SortFunc(times, func(a, b []any) int {
		return cmp.Or(cmp.Compare(number(b[1]), number(a[1])), cmp.Compare(a[0].(int64), b[0].(int64)))
	})
	compare("SELECT __series__, epoch_ms(time) "+source+" ORDER BY time DESC, __series__ LIMIT 50", times[:min(50, len(times))])

	const window = "SELECT time, host, lag(time) OVER (PARTITION BY %s ORDER BY time) %s"
	const allLabels = "row(*COLUMNS(c -> c NOT IN ('time', 'value', 'count', 'sum', 'start_time')))"
	compare(fmt.Sprintf(window, "__series__", source), c.reader.mustSQL(fmt.Sprintf(window, allLabels, source), params...).Rows)
}

// compareSeries checks that series() equals the API, and includes every series that has a row.
func (c *seriesComparison) compareSeries(restriction []string) {
	for _, selection := range [][2]string{
		{`{__name__!=""}`, "true"},
		{`plain`, "__name__ = 'plain'"},
		{`{host=~"h[12]", job=""}`, "host IN ('h1', 'h2') AND job IS NULL"},
	} {
		from, to := c.timeRange()
		form := url.Values{"match[]": {selection[0]}, "start": {from}, "end": {to}}
		if restriction != nil {
			form.Set(restriction[0], restriction[1])
		}
		data, err := c.reader.call("series", form)
		var fromAPI []labels.Labels
		if err := cmp.Or(err, json.Unmarshal(data, &fromAPI)); err != nil {
			c.t.Fatal(err)
		}
		var got, want []string
		for _, ls := range fromAPI {
			want = append(want, ls.String())
		}
		call := fmt.Sprintf("series('%s', '%s', '%s')", selection[0], from, to)
		for _, row := range c.reader.mustSQL("SELECT to_json(labels)::text FROM "+call, restriction...).Rows {
			var ls labels.Labels
			if err := json.Unmarshal([]byte(row[0].(string)), &ls); err != nil {
				c.t.Fatal(err)
			}
			got = append(got, ls.String())
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			c.t.Fatalf("%s %v:\n got %v\nwant %v", call, restriction, got, want)
		}
		plain := c.reader.mustSQL(fmt.Sprintf("SELECT DISTINCT * EXCLUDE (time, value) FROM samples WHERE %s AND time BETWEEN '%s' AND '%s'", selection[1], from, to), restriction...)
		for _, row := range plain.Rows {
			if ls := labelsOfRow(plain, row, ""); !slices.Contains(got, ls.String()) {
				c.t.Fatalf("%s %v lacks %v", call, restriction, ls)
			}
		}
	}
}

func TestSQLSeries(t *testing.T) {
	tier.In(t, tier.Short)
	t.Parallel()
	n := newClientNode(t, "", withoutCompaction+"limits: {concurrent_queries: 1, series_per_query: 500}") // A second admission would wait forever.
	n.startReady()
	n.writeCPU()
	t.Run("protocols", func(t *testing.T) { checkSeriesProtocols(t, n) })
	t.Run("keys", func(t *testing.T) { checkSeriesKeys(t, n) })

	const always = "'-infinity', 'infinity'"
	for statement, message := range map[string]string{
		"FROM series('cpu')":                                "status 400: expected series('selector', start, end)",
		"FROM cpu, series('cpu', cpu.time, cpu.time)":       "status 400: do not refer to columns",
		"FROM series('rate(cpu[1m])', " + always + ")":      "status 400: parse error",
		`FROM series('{job=""}', ` + always + ")":           "status 400: at least one non-empty matcher",
		"FROM series('cpu', 'yesterday?', now())":           "status 400: must be timestamps",
		"FROM series('cpu', now(), '2020-01-01')":           "status 400: before start",
		`FROM series('{host!=""}', ` + always + ")":         "status 422: more than 500 series",
		"DELETE FROM cpu WHERE __series__ = '1'":            "status 400: not found",
		"SELECT cpu.__series__ FROM cpu, labelled LIMIT 10": "status 400: __series__",
	} {
		status, text, _ := strings.Cut(message, ": ")
		if _, err := n.sql(statement); err == nil || !strings.Contains(err.Error(), status) || !strings.Contains(err.Error(), text) {
			t.Errorf("%s: got %v, want %s with %q", statement, err, status, text)
		}
	}
}

// checkSeriesProtocols checks that prepared statements announce the columns that they return.
func checkSeriesProtocols(t *testing.T, n *clientNode) {
	const hosts = "SELECT labels['host'] AS host, labels FROM series($1, $2, $3) ORDER BY host"
	const keys = "SELECT __series__, count(*) FROM cpu WHERE host = $1 GROUP BY __series__"
	key := int64(labels.StableHash(labels.FromStrings("__name__", "cpu", "host", "b")))

	c := connectPgx(t, n.dsn("", ""))
	for text, want := range map[string][2][]uint32{
		hosts: {{pgtype.TextOID, pgtype.TimestamptzOID, pgtype.TimestamptzOID}, {pgtype.TextOID, pgtype.JSONOID}},
		keys:  {{pgtype.TextOID}, {pgtype.Int8OID, pgtype.Int8OID}},
	} {
		d, err := c.Prepare(t.Context(), "", text)
		if err != nil {
			t.Fatal(err)
		}
		var columns []uint32
		for _, f := range d.Fields {
			columns = append(columns, f.DataTypeOID)
		}
		if !slices.Equal(d.ParamOIDs, want[0]) || !slices.Equal(columns, want[1]) {
			t.Errorf("%s has the parameters %v and the columns %v, want %v", text, d.ParamOIDs, columns, want)
		}
	}
	wantRows(t, c, "b|map[__name__:cpu host:b]", hosts, `cpu{dc=""}`, firstSample, firstSample)
	wantRows(t, c, "", hosts, "cpu", firstSample.AddDate(0, 0, -2), firstSample.AddDate(0, 0, -1))
	wantRows(t, c, fmt.Sprint(key, "|8"), keys, "b")
	wantRows(t, c, "a;b", "SELECT series.labels['host'] FROM series('cpu', '-infinity', 'infinity') ORDER BY 1")

	f := connectFlight(t, n, insecure.NewCredentials())
	for text, want := range map[string]arrow.Type{hosts: arrow.MAP, "SELECT host, __series__ FROM cpu WHERE host = $1": arrow.INT64} {
		p, err := f.Prepare(t.Context(), text)
		if err != nil {
			t.Fatal(err)
		}
		if schema := p.DatasetSchema(); schema.NumFields() != 2 || schema.Field(1).Type.ID() != want {
			t.Errorf("%s has the schema %v", text, schema)
		}
	}
	f.want(fmt.Sprint(key, "|8"))(f.Execute(t.Context(), strings.Replace(keys, "$1", "'b'", 1)))
	f.want("2")(f.Execute(t.Context(), "SELECT count(labels) FROM series('cpu', '2026-01-02', '2026-01-03')"))
}

func checkSeriesKeys(t *testing.T, n *clientNode) {
	one := []point{floatPoint(firstSample.UnixMilli(), 1)}
	list := []sent{
		{labels: labels.FromStrings("__name__", "bare"), points: one},
		{labels: labels.FromStrings("__name__", "labelled", "__series__", "mine"), points: one},
	}
	for i := range 400 {
		for _, format := range []string{"shard-%02d-node-%02d", "rack-%03d-node-%02d"} {
			list = append(list, sent{labels: labels.FromStrings("__name__", "colliding", "host", fmt.Sprintf(format, i/20, i%20)), points: one})
		}
	}
	n.mustSend(protocolTwo, list)
	check := func() {
		for statement, want := range map[string]string{
			"SELECT count(*), count(DISTINCT __series__), count(DISTINCT hash(host)) < 800 FROM colliding": "[[800 800 true]]",
			"SELECT count(*) FROM colliding JOIN samples USING (__series__)":                               "[[800]]",
			"SELECT __series__ FROM bare":                                                   "[[" + fmt.Sprint(int64(labels.StableHash(list[0].labels))) + "]]",
			"SELECT __series__ FROM labelled":                                               "[[mine]]",
			"SELECT count(*) FROM (DESCRIBE FROM bare)":                                     "[[2]]",
			"SELECT dc AS __series__ FROM cpu WHERE host = 'a' GROUP BY __series__":         "[[eu]]",
			"SELECT count(*) FROM cpu WHERE __series__ = (SELECT min(__series__) FROM cpu)": "[[8]]",
		} {
			for _, indexed := range []string{"false", "true"} {
				params := []string{"indexed", indexed}
				if strings.Contains(statement, "samples") { // It would otherwise have the label __series__.
					params = append(params, "extra_filters[]", `{__name__!="labelled"}`)
				}
				if got, err := n.sqlRows(statement, params...); err != nil || fmt.Sprint(got.Rows) != want {
					t.Errorf("%s, indexed=%s: got %v, %v, want %s", statement, indexed, got.Rows, err, want)
				}
			}
		}
	}
	check()
	n.flush()
	check()

	plan, err := n.sql("EXPLAIN SELECT __series__, last(value, time) FROM cpu GROUP BY __series__")
	if err != nil || !strings.Contains(string(plan), "last value per series") {
		t.Errorf("last values by __series__ are not read progressively: %s, %v", plan, err)
	}
}

// The manual's window recipes fit in the default limits for a day of 1,000 containers with cAdvisor's labels.
func TestSQLWindowRecipesOnSixMillionRows(t *testing.T) {
	tier.In(t, tier.Load)
	t.Parallel()
	n := newNode(t, withoutCompaction)
	n.startReady()
	n.client.Timeout = 10 * time.Minute // As for the statements, so that a busy machine does not decide.
	const containers, samples, instances, seconds = 1000, 6000, 2, 14
	end := time.Date(2026, 4, 30, 22, 0, 0, 0, time.UTC) // What recipeChecker uses for now().
	for half := range 2 {
		var points []point
		for k := half * samples / 2; k < (half+1)*samples/2; k++ {
			points = append(points, floatPoint(end.UnixMilli()-int64(samples-k)*seconds*1000, float64(k)))
		}
		for first := 0; first < containers; first += 25 {
			var list []sent
			for i := first; i < first+25; i++ {
				id := fmt.Sprintf("%064d", i)
				list = append(list, sent{points: points, labels: labels.FromStrings(
					"__name__", "process_cpu_seconds_total", "cluster", "prod", "container", "app", "job", "kubelet", "metrics_path", "/metrics/cadvisor",
					"id", "/kubepods/burstable/pod"+id[28:]+"/"+id, "name", id, "image", fmt.Sprintf("images.example/app-%d:v1", i/10),
					"instance", fmt.Sprint("node-", i%instances), "namespace", fmt.Sprint("team-", i/50), "pod", "app-"+id[48:])})
			}
			n.mustSend(protocolTwo, list)
		}
		n.flush()
	}
	r := recipeChecker{n, docBlocks(t)}
	const increase = float64(containers / instances * (samples - 1))
	r.check(r.find("END) AS cpu_seconds")+" ORDER BY instance", [][]any{{"node-0", increase}, {"node-1", increase}}, "timeout", "10m")
	gaps := strings.Replace(r.find("longest_gap_seconds"), "FROM up", "FROM process_cpu_seconds_total", 1)
	r.check(gaps+", instance", [][]any{{"kubelet", "node-0", float64(seconds)}, {"kubelet", "node-1", float64(seconds)}}, "timeout", "10m")

	// A sorted result is streamed in time windows, each of which gets its own table of series.
	keys := map[any]int{}
	for _, row := range n.mustSQL("SELECT __series__ FROM process_cpu_seconds_total WHERE value % 3000 = 0 ORDER BY time", "timeout", "10m").Rows {
		keys[row[0]]++
	}
	if counts := slices.Compact(slices.Collect(maps.Values(keys))); len(keys) != containers || !slices.Equal(counts, []int{2}) {
		t.Errorf("got %d keys with %v rows each, want %d with 2", len(keys), counts, containers)
	}
}
