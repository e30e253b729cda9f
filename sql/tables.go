package sql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/budget"
	"herringbone/storage/manifest"
	"herringbone/storage/queries"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// This file tells which tables a tenant has and which of them a name means, and
// makes those that are not read from sample files: exemplars and the schema system.

// The schemas and tables that are not metrics.
const (
	main      = "main"
	metric    = "metric"
	system    = "system"
	Samples   = "samples"
	Exemplars = "exemplars"
)

// tableStore is what the tables are made of. All methods may be called from any
// goroutine.
type tableStore interface {
	series.Source
	series.ExemplarSource
	series.MetadataSource
	Snapshot() *manifest.Snapshot
	Tables(tenant series.Tenant) ([]manifest.Table, error)
	Table(tenant series.Tenant, metric string) (t manifest.Table, ok bool, err error)
	// SamplesColumns returns tables that together have the columns of the samples table.
	SamplesColumns(tenant series.Tenant) ([]manifest.Table, error)
}

// systemSchema are those of one tenant.
type systemSchema struct {
	Store   tableStore
	Tenant  series.Tenant
	Running *queries.Tracker
	Ended   *History
	Usage   func(ctx context.Context, from, to int64, fn func(*usage.Day) error) error
}

// schema is the schema that ref means, of those that hold metrics.
func schema(ref syntax.Table) string {
	if strings.EqualFold(ref.Schema, metric) {
		return metric
	}
	return main
}

// view is the name of ref in DuckDB, quoted.
func view(ref syntax.Table) string { return schema(ref) + "." + syntax.QuoteName(ref.Name) }

// Find describes the table that ref means, one that is read from files.
func (ts *systemSchema) Find(ref syntax.Table) (plan.Table, error) {
	if schema(ref) != metric && strings.EqualFold(ref.Name, Samples) {
		all, err := ts.Store.SamplesColumns(ts.Tenant)
		if err != nil {
			return plan.Table{}, fmt.Errorf("list tables: %w", err)
		}
		return plan.SamplesTable(all), nil
	}
	t, err := ts.metric(ref.Name)
	if errors.As(err, new(*syntax.Error)) {
		if table, ok, aggregateErr := ts.aggregates(ref.Name); ok || aggregateErr != nil {
			return table, aggregateErr
		}
	}
	return plan.MetricTable(t), err
}

// metric finds the metric of that name. If there is none it is the one of that name in
// small letters, or the only one that has it in another letter case.
func (ts *systemSchema) metric(name string) (manifest.Table, error) {
	t, ok, err := ts.Store.Table(ts.Tenant, name)
	if ok || err != nil {
		return t, err
	}
	all, err := ts.Store.Tables(ts.Tenant)
	if err != nil {
		return t, fmt.Errorf("list tables: %w", err)
	}
	var found []manifest.Table
	small := false
	for _, t := range all {
		switch visible := plan.Visible(t.Metric); {
		case visible == name:
			return t, nil
		case visible == syntax.Fold(name):
			found, small = []manifest.Table{t}, true
		case !small && syntax.Fold(visible) == syntax.Fold(name):
			found = append(found, t)
		}
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		return manifest.Table{}, syntax.ErrorAt(-1, "table %q does not exist; use SHOW TABLES to list the metrics", name)
	default:
		return manifest.Table{}, syntax.ErrorAt(-1, "table name %q is ambiguous: %d metrics differ only in case; use the exact spelling", name, len(found))
	}
}

// aggregates finds the table of aggregates of that name: metric@5m, if the tenant
// has any of that resolution.
func (ts *systemSchema) aggregates(name string) (t plan.Table, ok bool, err error) {
	at := strings.LastIndexByte(name, '@')
	if at < 0 {
		return t, false, nil
	}
	d, err := model.ParseDuration(name[at+1:])
	if err != nil {
		return t, false, nil
	}
	resolution := time.Duration(d).Milliseconds()
	if !slices.Contains(ts.resolutions(), resolution) {
		return t, false, nil
	}
	metric, err := ts.metric(name[:at])
	if errors.As(err, new(*syntax.Error)) {
		return t, false, nil
	}
	return plan.AggregateTable(metric, resolution), err == nil, err
}

// resolutions are those of which the tenant has aggregates.
func (ts *systemSchema) resolutions() []int64 {
	var list []int64
	for _, k := range ts.Store.Snapshot().Kinds(ts.Tenant) {
		if r := k.Resolution(); r > 0 {
			list = append(list, r)
		}
	}
	return list
}

// Made is a table that is not read from sample files: it is made for the query.
type Made struct {
	Name    string
	columns string // As SQL.
	write   func(ctx context.Context, ts *systemSchema, w io.Writer, f syntax.Filter) error
}

// systemTables are the tables of the schema system.
var systemTables = []Made{
	{"metrics", "name VARCHAR, type VARCHAR, help VARCHAR, unit VARCHAR, series BIGINT", writeMetrics},
	{"labels", "name VARCHAR, metrics BIGINT, \"values\" BIGINT", writeLabels},
	{"files", "id VARCHAR, kind VARCHAR, partition VARCHAR, day DATE, days BIGINT, level BIGINT, name VARCHAR, bytes BIGINT, rows BIGINT, series BIGINT, min_time TIMESTAMPTZ, max_time TIMESTAMPTZ, min_name VARCHAR, max_name VARCHAR, sequence BIGINT, writer VARCHAR, created TIMESTAMPTZ", writeFiles},
	{"partitions", "kind VARCHAR, partition VARCHAR, day DATE, days BIGINT, files BIGINT, max_level BIGINT, files_by_level MAP(VARCHAR, VARCHAR), bytes BIGINT, rows BIGINT, min_time TIMESTAMPTZ, max_time TIMESTAMPTZ", writePartitions},
	{"usage", "day DATE, tenant VARCHAR, metric VARCHAR, samples BIGINT, refused_samples BIGINT, active_series BIGINT, created_series BIGINT, received_bytes BIGINT, stored_bytes BIGINT, queries BIGINT, read_samples BIGINT, cpu_seconds DOUBLE, metric_reads BIGINT", writeUsage},
	{"queries", "id BIGINT, started TIMESTAMPTZ, seconds DOUBLE, state VARCHAR, sql VARCHAR, rows BIGINT, bytes BIGINT, error VARCHAR", writeQueries},
	{"columns", "table_name VARCHAR, table_id BIGINT, position BIGINT, name VARCHAR, type VARCHAR", writeColumns},
}

var exemplars = Made{Exemplars, "__name__ VARCHAR, time TIMESTAMPTZ, value DOUBLE, labels MAP(VARCHAR, VARCHAR), exemplar_labels MAP(VARCHAR, VARCHAR)", writeExemplars}

// isMade reports whether ref means a table that is not read from files. That is so for
// all of the schema system, whether it has the table or not.
func isMade(ref syntax.Table) bool {
	_, made, err := findMade(ref)
	return made || err != nil
}

// findMade finds the table that ref means, if it is one that is made. The error is
// that the schema system has no such table.
func findMade(ref syntax.Table) (t Made, ok bool, err error) {
	switch schema := strings.ToLower(ref.Schema); {
	case schema == system:
		names := make([]string, len(systemTables))
		for i, t := range systemTables {
			if strings.EqualFold(t.Name, ref.Name) {
				return t, true, nil
			}
			names[i] = t.Name
		}
		return t, false, syntax.ErrorAt(-1, "table system.%s does not exist; available tables: %s", ref.Name, strings.Join(names, ", "))
	case (schema == "" || schema == main) && strings.EqualFold(ref.Name, Exemplars):
		return exemplars, true, nil
	}
	return t, false, nil
}

// View returns the quoted name of t in DuckDB.
func (t *Made) View() string {
	if t.Name == Exemplars {
		return main + "." + syntax.QuoteName(t.Name)
	}
	return "memory." + system + "." + syntax.QuoteName(t.Name)
}

// Write writes the rows of t as an Arrow IPC stream. f may leave out some.
func (ts *systemSchema) Write(ctx context.Context, w io.Writer, t Made, f syntax.Filter) error {
	return t.write(ctx, ts, w, f)
}

// Stubs are the statements that make every table visible that a statement does not
// read: for SHOW TABLES and information_schema. read are the names, in small
// letters, of the tables of the schema main that it does read, made those of the
// tables that were made for it.
func (ts *systemSchema) Stubs(read, made []string) ([]string, error) {
	tables, err := ts.Store.Tables(ts.Tenant)
	if err != nil {
		return nil, fmt.Errorf("list tables: %w", err)
	}
	taken := map[string]bool{Exemplars: true}
	for _, name := range read {
		taken[name] = true
	}
	var statements []string
	for name, t := range ts.listed(tables, taken, syntax.Fold) {
		statements = append(statements, t.Stub(main+"."+syntax.QuoteName(name)))
	}
	if !slices.Contains(made, Exemplars) {
		statements = append(statements, "CREATE TABLE "+Exemplars+" ("+exemplars.columns+")")
	}
	for _, t := range systemTables {
		if !slices.Contains(made, t.Name) {
			statements = append(statements, "CREATE TABLE memory."+system+"."+t.Name+" ("+t.columns+")")
		}
	}
	return statements, nil
}

// listed yields the tables that are read from files, by name: samples, the metrics, and the downsampled data that may
// have rows according to the catalog. It skips the names whose key is in taken, and adds the keys of those it yields.
func (ts *systemSchema) listed(tables []manifest.Table, taken map[string]bool, key func(name string) string) iter.Seq2[string, plan.Table] {
	take := func(name string) bool {
		free := !taken[key(name)]
		taken[key(name)] = true
		return free
	}
	return func(yield func(string, plan.Table) bool) {
		if take(Samples) && !yield(Samples, plan.SamplesTable(tables)) {
			return
		}
		for _, t := range tables {
			if name := plan.Visible(t.Metric); take(name) && !yield(name, plan.MetricTable(t)) {
				return
			}
		}
		snapshot := ts.Store.Snapshot()
		for _, resolution := range ts.resolutions() {
			suffix := "@" + model.Duration(time.Duration(resolution)*time.Millisecond).String()
			for _, t := range tables {
				m := labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, t.Metric)
				if len(snapshot.Files(ts.Tenant, manifest.Aggregates(resolution), math.MinInt64, math.MaxInt64, m)) == 0 {
					continue
				}
				if name := plan.Visible(t.Metric) + suffix; take(name) && !yield(name, plan.AggregateTable(t, resolution)) {
					return
				}
			}
		}
	}
}

// exemplarRow is one row of exemplars.
type exemplarRow struct {
	labels labels.Labels
	series.Exemplar
}

// exemplarRowBytes is the estimated memory of an exemplar and its row, without the labels of its series.
const exemplarRowBytes = 192

func writeExemplars(ctx context.Context, ts *systemSchema, w io.Writer, f syntax.Filter) error {
	all := []*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, labels.MetricName, ".*")}
	for _, t := range f.Labels {
		if strings.EqualFold(t.Column, plan.NameColumn) {
			all = []*labels.Matcher{plan.Test{Label: labels.MetricName, Values: t.Values}.Matcher()}
		}
	}
	found, err := ts.Store.SelectExemplars(ctx, ts.Tenant, f.MinT, f.MaxT, all)
	if err != nil {
		return fmt.Errorf("select exemplars: %w", err)
	}
	var size int64
	for _, s := range found {
		size += int64(s.Labels.ByteSize()) + int64(len(s.Exemplars))*(exemplarRowBytes+int64(s.Labels.ByteSize()))
	}
	if err := budget.Reserve(ctx, size); err != nil {
		return fmt.Errorf("select exemplars: %w", err)
	}
	var list []exemplarRow
	for _, s := range found {
		for _, e := range s.Exemplars {
			list = append(list, exemplarRow{s.Labels, e})
		}
	}
	pairs := func(ls labels.Labels, add func(k, v string)) {
		ls.Range(func(l labels.Label) {
			if l.Name != labels.MetricName {
				add(l.Name, l.Value)
			}
		})
	}
	return plan.WriteRows(w, []plan.ArrowColumn[exemplarRow]{
		plan.TextColumn("__name__", func(r exemplarRow) string { return r.labels.Get(labels.MetricName) }),
		plan.MillisColumn("time", func(r exemplarRow) int64 { return r.T }),
		plan.FloatColumn("value", func(r exemplarRow) float64 { return r.V }),
		plan.MapColumn("labels", func(r exemplarRow, add func(k, v string)) { pairs(r.labels, add) }),
		plan.MapColumn("exemplar_labels", func(r exemplarRow, add func(k, v string)) { pairs(r.Exemplar.Labels, add) }),
	}, list)
}

// remembered is the number of ended queries that system.queries shows, over all
// tenants.
const remembered = 200

// History is the last queries that ended. Those that run are known to the node's
// queries.Tracker.
type History struct {
	mu    sync.Mutex
	ended []endedQuery // Oldest first.
}

type endedQuery struct {
	tenant series.Tenant
	historyRow
}

// historyRow is one row of system.queries.
type historyRow struct {
	ID                  int64
	Began               int64 // Milliseconds.
	Seconds             float64
	State, SQL, Message string
	Rows, Bytes         int64
}

func shown(r *queries.Running, state string) historyRow {
	return historyRow{
		ID: r.ID, Began: r.Began.UnixMilli(), Seconds: time.Since(r.Began).Seconds(), State: state, SQL: r.Text,
		Rows: r.Rows(), Bytes: r.Bytes(),
	}
}

// Add adds a query that ended with err, and its state.
func (h *History) Add(r *queries.Running, state string, err error) {
	q := endedQuery{r.Tenants[0], shown(r, state)} // An SQL statement has one tenant.
	q.SQL = queries.TruncateText(q.SQL)
	if err != nil {
		q.Message = queries.TruncateText(err.Error())
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ended = append(h.ended, q)
	if len(h.ended) > remembered {
		h.ended = h.ended[len(h.ended)-remembered:]
	}
}

// ForgetTenant drops a deleted tenant's query history and cached columns.
func (e *Engine) ForgetTenant(t series.Tenant) {
	e.visible.forget(t)
	h := &e.history
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ended = slices.DeleteFunc(h.ended, func(q endedQuery) bool { return q.tenant == t })
}

// of returns one tenant's queries: nobody sees another tenant's text.
func (h *History) of(tenant series.Tenant) []historyRow {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []historyRow
	for _, q := range h.ended {
		if q.tenant == tenant {
			out = append(out, q.historyRow)
		}
	}
	return out
}

// metricRow is one row of system.metrics.
type metricRow struct {
	series.Metadata
	name   string
	series int64
}

func writeMetrics(ctx context.Context, ts *systemSchema, w io.Writer, _ syntax.Filter) error {
	list, err := ts.metricRows(ctx)
	if err != nil {
		return err
	}
	return plan.WriteRows(w, []plan.ArrowColumn[metricRow]{
		plan.TextColumn("name", func(r metricRow) string { return r.name }),
		plan.OptionalTextColumn("type", func(r metricRow) string { return r.Type }),
		plan.OptionalTextColumn("help", func(r metricRow) string { return r.Help }),
		plan.OptionalTextColumn("unit", func(r metricRow) string { return r.Unit }),
		plan.IntColumn("series", func(r metricRow) int64 { return r.series }),
	}, list)
}

func (ts *systemSchema) metricRows(ctx context.Context) ([]metricRow, error) {
	byName := map[string]*metricRow{}
	row := func(name string) *metricRow {
		if byName[name] == nil {
			byName[name] = &metricRow{name: name}
		}
		return byName[name]
	}
	tables, err := ts.Store.Tables(ts.Tenant)
	if err != nil {
		return nil, fmt.Errorf("list tables: %w", err)
	}
	for _, t := range tables {
		row(t.Metric)
	}
	metadata, err := ts.Store.Metadata(ctx, ts.Tenant, "")
	if err != nil {
		return nil, fmt.Errorf("read metadata: %w", err)
	}
	for _, m := range metadata {
		row(m.Metric).Metadata = m
	}
	err = ts.eachSeries(ctx, func(ls labels.Labels) { row(ls.Get(labels.MetricName)).series++ })
	if err != nil {
		return nil, err
	}
	list := make([]metricRow, 0, len(byName))
	for _, r := range byName {
		list = append(list, *r)
	}
	slices.SortFunc(list, func(a, b metricRow) int { return cmp.Compare(a.name, b.name) })
	return list, nil
}

// eachSeries visits every series that the tenant has, in any order.
func (ts *systemSchema) eachSeries(ctx context.Context, fn func(labels.Labels)) error {
	set, err := ts.Store.Select(ctx, ts.Tenant, series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64, NoSamples: true, Unsorted: true})
	if err != nil {
		return fmt.Errorf("select all series: %w", err)
	}
	defer set.Close()
	for set.Next() {
		fn(set.At().Labels())
	}
	return set.Err()
}

// labelRow is one row of system.labels.
type labelRow struct {
	name            string
	metrics, values map[string]struct{}
}

func writeLabels(ctx context.Context, ts *systemSchema, w io.Writer, _ syntax.Filter) error {
	byName := map[string]*labelRow{}
	err := ts.eachSeries(ctx, func(ls labels.Labels) {
		metric := ls.Get(labels.MetricName)
		ls.Range(func(l labels.Label) {
			r := byName[l.Name]
			if r == nil {
				r = &labelRow{l.Name, map[string]struct{}{}, map[string]struct{}{}}
				byName[l.Name] = r
			}
			r.metrics[metric], r.values[l.Value] = struct{}{}, struct{}{}
		})
	})
	if err != nil {
		return err
	}
	list := make([]*labelRow, 0, len(byName))
	for _, r := range byName {
		list = append(list, r)
	}
	slices.SortFunc(list, func(a, b *labelRow) int { return cmp.Compare(a.name, b.name) })
	return plan.WriteRows(w, []plan.ArrowColumn[*labelRow]{
		plan.TextColumn("name", func(r *labelRow) string { return r.name }),
		plan.IntColumn("metrics", func(r *labelRow) int64 { return int64(len(r.metrics)) }),
		plan.IntColumn("values", func(r *labelRow) int64 { return int64(len(r.values)) }),
	}, list)
}

// liveFiles are the tenant's files of all kinds.
func (ts *systemSchema) liveFiles() []*manifest.File {
	snapshot := ts.Store.Snapshot()
	var list []*manifest.File
	for _, kind := range snapshot.Kinds(ts.Tenant) {
		list = append(list, snapshot.Files(ts.Tenant, kind, math.MinInt64, math.MaxInt64)...)
	}
	return list
}

func writeFiles(ctx context.Context, ts *systemSchema, w io.Writer, _ syntax.Filter) error {
	type file = *manifest.File
	return plan.WriteRows(w, []plan.ArrowColumn[file]{
		plan.TextColumn("id", func(f file) string { return f.ID }),
		plan.TextColumn("kind", func(f file) string { return string(f.Kind) }),
		plan.TextColumn("partition", func(f file) string { return f.Partition }),
		plan.DaysColumn("day", func(f file) int64 { return f.Day }),
		plan.IntColumn("days", func(f file) int64 { return int64(f.Days) }),
		plan.IntColumn("level", func(f file) int64 { return int64(f.Level) }),
		plan.TextColumn("name", func(f file) string { return f.Name }),
		plan.IntColumn("bytes", func(f file) int64 { return f.Size }),
		plan.IntColumn("rows", func(f file) int64 { return f.Rows }),
		plan.IntColumn("series", func(f file) int64 { return f.Series }),
		plan.MillisColumn("min_time", func(f file) int64 { return f.MinT }),
		plan.MillisColumn("max_time", func(f file) int64 { return f.MaxT }),
		plan.OptionalTextColumn("min_name", func(f file) string { return f.MinName }),
		plan.OptionalTextColumn("max_name", func(f file) string { return f.MaxName }),
		plan.IntColumn("sequence", func(f file) int64 { return f.Seq }),
		plan.TextColumn("writer", func(f file) string { return f.Writer }),
		plan.MillisColumn("created", func(f file) int64 { return f.Created }),
	}, ts.liveFiles())
}

// partition sums up the files of one partition.
type partition struct {
	first       *manifest.File
	files       int64
	level       int
	byLevel     map[int]int // Files.
	bytes, rows int64
	minT, maxT  int64
}

func writePartitions(ctx context.Context, ts *systemSchema, w io.Writer, _ syntax.Filter) error {
	type key struct {
		kind      manifest.Kind
		partition string
		day       int64
		days      int
	}
	known := map[key]*partition{}
	var list []*partition
	for _, f := range ts.liveFiles() {
		k := key{f.Kind, f.Partition, f.Day, f.Days}
		p := known[k]
		if p == nil {
			p = &partition{first: f, byLevel: map[int]int{}, minT: f.MinT, maxT: f.MaxT}
			known[k] = p
			list = append(list, p)
		}
		p.files++
		p.byLevel[f.Level]++
		p.level = max(p.level, f.Level)
		p.bytes, p.rows = p.bytes+f.Size, p.rows+f.Rows
		p.minT, p.maxT = min(p.minT, f.MinT), max(p.maxT, f.MaxT)
	}
	return plan.WriteRows(w, []plan.ArrowColumn[*partition]{
		plan.TextColumn("kind", func(p *partition) string { return string(p.first.Kind) }),
		plan.TextColumn("partition", func(p *partition) string { return p.first.Partition }),
		plan.DaysColumn("day", func(p *partition) int64 { return p.first.Day }),
		plan.IntColumn("days", func(p *partition) int64 { return int64(p.first.Days) }),
		plan.IntColumn("files", func(p *partition) int64 { return p.files }),
		plan.IntColumn("max_level", func(p *partition) int64 { return int64(p.level) }),
		plan.MapColumn("files_by_level", func(p *partition, add func(level, files string)) {
			for _, level := range slices.Sorted(maps.Keys(p.byLevel)) {
				add(strconv.Itoa(level), strconv.Itoa(p.byLevel[level]))
			}
		}),
		plan.IntColumn("bytes", func(p *partition) int64 { return p.bytes }),
		plan.IntColumn("rows", func(p *partition) int64 { return p.rows }),
		plan.MillisColumn("min_time", func(p *partition) int64 { return p.minT }),
		plan.MillisColumn("max_time", func(p *partition) int64 { return p.maxT }),
	}, list)
}

// queries are the tenant's statements, those that run at the end.
func (ts *systemSchema) queries() []historyRow {
	running := ts.Running.Active(queries.ViewerOf(ts.Tenant)) // First: what ends meanwhile is seen twice, not never.
	out := ts.Ended.of(ts.Tenant)
	ended := make(map[int64]bool, len(out))
	for _, q := range out {
		ended[q.ID] = true
	}
	for _, r := range running {
		if r.Kind == queries.SQL && !ended[r.ID] {
			out = append(out, shown(r, "running"))
		}
	}
	return out
}

func writeQueries(ctx context.Context, ts *systemSchema, w io.Writer, _ syntax.Filter) error {
	type row = historyRow
	return plan.WriteRows(w, []plan.ArrowColumn[row]{
		plan.IntColumn("id", func(r row) int64 { return r.ID }),
		plan.MillisColumn("started", func(r row) int64 { return r.Began }),
		plan.FloatColumn("seconds", func(r row) float64 { return r.Seconds }),
		plan.TextColumn("state", func(r row) string { return r.State }),
		plan.TextColumn("sql", func(r row) string { return r.SQL }),
		plan.IntColumn("rows", func(r row) int64 { return r.Rows }),
		plan.IntColumn("bytes", func(r row) int64 { return r.Bytes }),
		plan.OptionalTextColumn("error", func(r row) string { return r.Message }),
	}, ts.queries())
}

// usageRow is one row of system.usage. Those of a day and tenant add up to what it has used: one has no metric, and
// what is not known by metric.
type usageRow struct {
	day            int64
	tenant, metric string
	usage.Figures
}

// usageRowBytes is the memory of one, with what is made of it.
const usageRowBytes = 400

func writeUsage(ctx context.Context, ts *systemSchema, w io.Writer, _ syntax.Filter) error {
	var list []usageRow
	if ts.Usage != nil {
		err := ts.Usage(ctx, 0, math.MaxInt32, func(d *usage.Day) error {
			d.Each(func(metric string, f *usage.Figures) {
				list = append(list, usageRow{d.Day, string(d.Tenant), metric, *f})
			})
			return budget.Reserve(ctx, int64(len(d.Metric)+1)*usageRowBytes)
		})
		if err != nil {
			return err
		}
	}
	columns := []plan.ArrowColumn[usageRow]{
		plan.DaysColumn("day", func(r usageRow) int64 { return r.day }),
		plan.TextColumn("tenant", func(r usageRow) string { return r.tenant }),
		plan.OptionalTextColumn("metric", func(r usageRow) string { return r.metric }),
	}
	for i, name := range usage.Names {
		if usage.Figure(i) == usage.CPU {
			columns = append(columns, plan.FloatColumn(name, func(r usageRow) float64 { return r.Seconds() }))
			continue
		}
		columns = append(columns, plan.IntColumn(name, func(r usageRow) int64 { return r.Figures[i] }))
	}
	return plan.WriteRows(w, columns, list)
}
