package sql

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"

	"herringbone/internal/human"
	"herringbone/sql/disk"
	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/sql/tables"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// relate finds the statement's tables, hands the child what is in memory of them,
// and takes the catalog's snapshot.
func (q *query) relate() error {
	if q.filter.Restricts() && q.statement.Definitions && len(q.samplesRefs()) > 0 {
		return errTenantWide("information_schema.views, in a statement that reads samples,")
	}
	for _, ref := range q.statement.Tables {
		if err := q.makeTable(ref); err != nil {
			return err
		}
	}
	if err := q.look(); err != nil {
		return err
	}
	for _, r := range q.relations {
		if !q.statement.Describe {
			q.engine.opts.Names.Asked(q.tenant, r.narrow)
			if err := q.admitted.CheckRange(covers(r.ref.Filter, time.Now())); err != nil {
				return err
			}
		}
		if err := q.loadMemory(r); err != nil {
			return err
		}
	}
	if q.statement.NeedsAll {
		return q.stubs()
	}
	return nil
}

// looks is how often look tries again.
const looks = 10

// look finds the columns, then the rows in memory, then the files. It looks again if a
// label came into use meanwhile, which may be in rows and not among the columns, or if
// rows were deleted meanwhile: memory may then hold what the files' tombstones hide.
//
// Errors: series.ErrOverload if something changes each time it looks.
func (q *query) look() error {
	if err := q.current(); err != nil {
		return err
	}
	found := false
	for i := 0; i < looks && !found; i++ {
		q.closeSets()
		deletes := q.engine.opts.Store.Snapshot().TombstonesVersion()
		known, err := q.resolve()
		if err != nil {
			return err
		}
		for _, r := range q.relations {
			if err := q.findUnflushed(r); err != nil {
				return fmt.Errorf("select rows in memory: %w", err)
			}
		}
		q.snapshot = q.engine.opts.Store.Snapshot()
		again, err := q.describe()
		if err != nil {
			return err
		}
		found = q.snapshot.TombstonesVersion() == deletes &&
			slices.EqualFunc(known, again, func(a, b plan.Table) bool { return reflect.DeepEqual(a, b) })
	}
	if !found {
		return series.Errorf(status.ErrDataChanged, "labels were added or rows were deleted during all %d attempts to plan the query; try again", looks)
	}
	q.engine.verified.Forget(q.snapshot)
	for _, r := range q.relations {
		q.prune(r)
	}
	return nil
}

// current makes the statement's one check that the node is current. It comes before tables are looked up, so that a lagging
// replica finds a new metric, and because aggregates are only in files, whose reads make no check.
func (q *query) current() error {
	needsCheck := func(ref syntax.Table) bool { return !q.statement.Describe || strings.Contains(ref.Name, "@") }
	if !slices.ContainsFunc(q.samplesRefs(), needsCheck) {
		return nil
	}
	set, err := q.engine.opts.Store.Unflushed(q.ctx, q.tenant, series.Query{MinT: math.MaxInt64, MaxT: math.MinInt64})
	if err != nil {
		return fmt.Errorf("check for new samples: %w", err)
	}
	return set.Close()
}

// Few rows in memory are handed over, more are read from files that the next statements find.
const (
	maxInlineRows = 20_000
	// maxCells bounds rows times columns: a column that no row has costs as much as others.
	maxCells = 1 << 20
)

// findUnflushed finds what is in memory of r: aggregates never are. Who only asks for columns needs
// none.
func (q *query) findUnflushed(r *relation) (err error) {
	if r.table.Resolution > 0 || q.statement.Describe {
		return nil
	}
	key := unflushedKey{q.tenant, r.metric()}
	// The files that statements share have all series of a metric, so a restricted statement must not get them. They also save
	// nothing if other shards send all of their rows each time.
	private := q.filter.Restricts() || q.engine.opts.Store.AsksOthers(q.tenant)
	// A statement that selects only some series may have few rows, and then must not pay for the files of the whole metric.
	if private || !r.selectsAll(key.metric) || !q.engine.unflushed.Known(key) {
		held := q.memory.Held()
		r.set, err = r.residual.Select(series.Query{Matchers: r.matchers, MinT: r.minT(), MaxT: r.maxT()}, func(s series.Query) (series.Set, error) {
			return q.engine.opts.Store.Unflushed(q.ctx, q.tenant, s)
		})
		if err != nil {
			return err
		}
		for r.set.Next() {
			r.list = append(r.list, r.set.At())
		}
		few, err := r.few()
		if err := errors.Join(err, r.set.Err()); few || err != nil {
			return err
		}
		if private {
			r.unflushed, err = q.engine.unflushed.LinkOnce(q.ctx, r.list, q.links.Add)
			r.list = nil
			return err
		}
		// Link selects the series again, so release this selection and its memory first.
		err = r.set.Close()
		r.set, r.list = nil, nil
		q.memory.Settle(held)
		if err != nil {
			return err
		}
	}
	r.unflushed, err = q.engine.unflushed.Link(q.ctx, key, q.links.Add)
	return err
}

// few reports whether r.list has so few rows that they are handed over.
func (r *relation) few() (bool, error) {
	most := min(maxInlineRows, maxCells/len(r.table.Columns))
	var samples series.Samples
	for _, s := range r.list {
		if err := s.Read(&samples); err != nil {
			return false, err
		}
		if most -= samples.Len(); most < 0 {
			return false, nil
		}
	}
	return true, nil
}

// metric is the only one of which r needs rows, or "".
func (r *relation) metric() string {
	for _, t := range r.tests {
		if t.Label == labels.MetricName && len(t.Values) == 1 {
			return t.Values[0]
		}
	}
	return r.table.Metric
}

// resolve makes the relations of the statement's tables.
func (q *query) resolve() ([]plan.Table, error) {
	found, err := q.describe()
	if err != nil {
		return nil, err
	}
	q.statement.Resolve(columnTypes(q.samplesRefs(), found))
	q.relations = nil
	names := map[string]*relation{}
	for i, ref := range q.samplesRefs() {
		r := &relation{ref: ref, schema: tables.SchemaOf(ref), view: tables.View(ref), table: found[i], opened: map[string]*plan.Source{}}
		r.ranges = sampleRanges(ref.Filter, r.table.Resolution)
		if err := q.addRelation(r, names); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// columnTypes returns the schema of the tables that refs name.
func columnTypes(refs []syntax.Table, found []plan.Table) syntax.Schema {
	byName := map[[2]string]*plan.Table{}
	for i, ref := range refs {
		byName[[2]string{ref.Schema, ref.Name}] = &found[i]
	}
	return func(ref *syntax.Table, column string) (kind string, known bool) {
		t := byName[[2]string{ref.Schema, ref.Name}]
		if t == nil {
			return "", false
		}
		if c, ok := t.Find(column); ok {
			return c.Type(), true
		}
		return "", true
	}
}

// samplesRefs are the statement's tables that are read from samples.
func (q *query) samplesRefs() []syntax.Table {
	var refs []syntax.Table
	for _, ref := range q.statement.Tables {
		if !tables.IsMade(ref) {
			refs = append(refs, ref)
		}
	}
	return refs
}

// describe returns the columns of those tables, in their order.
func (q *query) describe() ([]plan.Table, error) {
	var out []plan.Table
	for _, ref := range q.samplesRefs() {
		t, err := q.describeTable(ref)
		if err != nil {
			return nil, err
		}
		out = append(out, t)
	}
	return out, nil
}

// addRelation refuses two names that DuckDB cannot tell apart.
func (q *query) addRelation(r *relation, names map[string]*relation) error {
	key := r.schema + "." + syntax.Fold(r.ref.Name)
	if other := names[key]; other != nil {
		if other.table.Metric != r.table.Metric {
			return series.Errorf(series.ErrInvalid, "tables %q and %q differ only in case and cannot be used in the same statement: query the samples table with __name__ = '…' instead", other.ref.Name, r.ref.Name)
		}
		return series.Errorf(series.ErrInvalid, "table %q is also spelled %q: use the same spelling throughout the statement", other.ref.Name, r.ref.Name)
	}
	names[key] = r
	r.restrict(q.filter)
	q.relations = append(q.relations, r)
	return nil
}

// loadMemory hands the child the unflushed rows of r, if they are few.
func (q *query) loadMemory(r *relation) error {
	if len(r.list) == 0 {
		return nil
	}
	if err := q.memory.Grow(q.ctx, loadedBytes(&r.table, r.list)); err != nil {
		return fmt.Errorf("load in-memory rows: %w", err)
	}
	name := fmt.Sprintf("__memory_%d", len(q.report.loaded))
	err := q.session.Load(q.ctx, name, func(w io.Writer) (err error) {
		r.loaded, err = plan.WriteMemory(w, r.table, r.list)
		return err
	})
	if err != nil {
		return fmt.Errorf("load in-memory rows: %w", err)
	}
	q.report.loaded = append(q.report.loaded, name)
	if r.loaded.Rows > 0 {
		r.memory = memorySource(name, &r.loaded)
	}
	return nil
}

// unflushedRows is how many rows in memory r was given.
func (r *relation) unflushedRows() int64 {
	n := r.loaded.Rows
	for _, p := range r.unflushed {
		n += p.file.Rows
	}
	return n
}

func memorySource(name string, m *plan.Memory) *plan.Source {
	s := &plan.Source{Path: name, Rows: m.Rows, Stale: m.Stale, MinT: plan.MaxTime, MaxT: plan.MinTime}
	for _, ref := range m.Refs {
		s.MinT, s.MaxT = min(s.MinT, ref.MinT), max(s.MaxT, ref.MaxT)
	}
	s.Each = func(minT, maxT int64, fn func(block.Ref) bool) error {
		for _, r := range m.Refs {
			if r.MinT <= maxT && r.MaxT >= minT && !fn(r) {
				break
			}
		}
		return nil
	}
	return s
}

// prune asks the catalog for the files of r.
func (q *query) prune(r *relation) {
	minT, maxT := r.times()
	spanned := q.snapshot.Files(q.tenant, r.kind(), minT, maxT, r.matchers...)
	r.files = slices.DeleteFunc(slices.Clone(spanned), r.skips)
	inGaps := len(spanned) - len(r.files)
	for _, p := range r.unflushed { // Written last.
		if !r.skips(&p.file) {
			r.files = append(r.files, &p.file)
		}
	}
	if q.command.Explain {
		r.pruned.Pruning = q.snapshot.Explain(q.tenant, r.kind(), minT, maxT, r.matchers...)
		r.pruned.Time += inGaps
	}
}

// makeTable makes the table that ref means, if it is one that is not read from
// sample files.
func (q *query) makeTable(ref syntax.Table) error {
	t, ok, err := tables.FindMade(ref)
	if !ok || slices.Contains(q.made, t.Name) {
		return err
	}
	if q.filter.Restricts() && !t.Filterable() {
		return errTenantWide(tables.System + "." + t.Name)
	}
	if t.Name == tables.Exemplars && q.statement.Describe {
		ref.Filter.MinT, ref.Filter.MaxT = math.MaxInt64, math.MinInt64 // Only the columns are needed.
	} else if t.Name == tables.Exemplars {
		if err := q.admitted.CheckRange(covers(ref.Filter, time.Now())); err != nil {
			return err
		}
	}
	name := fmt.Sprintf("__made_%d", len(q.report.loaded))
	q.made = append(q.made, t.Name)
	q.report.loaded = append(q.report.loaded, name)
	if err := q.session.Load(q.ctx, name, func(w io.Writer) error { return q.schema.Write(q.ctx, w, t, ref.Filter) }); err != nil {
		return fmt.Errorf("create table %s: %w", t.Name, err)
	}
	if err := q.session.Exec(q.ctx, "CREATE VIEW "+t.View()+" AS SELECT * FROM "+name); err != nil {
		return fmt.Errorf("create view for table %s: %w", t.Name, err)
	}
	return nil
}

// stubs make every table visible that the statement does not read.
func (q *query) stubs() error {
	var read []string
	for _, r := range q.relations {
		if r.schema == tables.Main {
			read = append(read, syntax.Fold(r.ref.Name))
		}
	}
	statements, err := q.schema.Stubs(read, q.made)
	if err != nil {
		return err
	}
	if err := q.session.Exec(q.ctx, statements...); err != nil {
		return fmt.Errorf("list tables: %w", err)
	}
	return nil
}

// restrict turns what the statement asks of label columns, and its filter, into matchers.
func (r *relation) restrict(filter restrict.Filter) {
	if r.table.Metric != "" {
		r.matchers = append(r.matchers, labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, r.table.Metric))
	}
	for _, t := range r.ref.Filter.Labels {
		if label := r.labelOf(t.Column); label != "" {
			test := plan.Test{Label: label, Values: t.Values}
			r.tests = append(r.tests, test)
			r.matchers = append(r.matchers, test.Matcher())
		}
	}
	if selectors := filter.Alternatives(); len(selectors) == 1 {
		r.matchers = append(r.matchers, selectors[0]...)
	} else {
		r.residual = filter
	}
	r.narrow = slices.Clone(r.matchers)
	for _, m := range r.ref.OtherMatchers() {
		if m.Name = r.labelOf(m.Name); m.Name != "" {
			r.narrow = append(r.narrow, m)
		}
	}
}

// labelOf returns the label that a column shows, or "".
func (r *relation) labelOf(column string) string {
	c, ok := r.table.Find(column)
	if ok && c.Kind == plan.Name {
		return labels.MetricName
	}
	return c.Label
}

// selectsAll reports whether r has no matcher except the one for the metric. An empty name stands for all metrics.
func (r *relation) selectsAll(metric string) bool {
	return !r.residual.Restricts() && (len(r.matchers) == 0 || metric != "" && len(r.matchers) == 1)
}

// allows reports whether a series that satisfies r.matchers passes the statement's filter.
func (r *relation) allows(e block.Entry) bool {
	return !r.residual.Restricts() || r.residual.Allows(e.TemporaryLabels())
}

// pruning counts files by what excluded them.
type pruning struct {
	manifest.Pruning // Set only for EXPLAIN, because counting examines every file.

	bySeries int
	masked   int // Opened files that tombstones hide something of.
	opened   int64
	bytes    int64 // Of the opened files.
}

// relation is one table of the statement and what is read for it.
type relation struct {
	ref      syntax.Table
	schema   string
	view     string // Its name in DuckDB, quoted.
	table    plan.Table
	matchers []*labels.Matcher
	residual restrict.Filter // The statement's filter, unless matchers include it.
	tests    []plan.Test
	ranges   []series.TimeRange // The parts of times that are needed.
	// narrow adds conditions such as LIKE to matchers, for reading by index and for extracts. Views apply only the tests, so
	// they must find deleted and overwritten rows by matchers. Otherwise those would reach the statement's expressions.
	narrow []*labels.Matcher

	set       series.Set      // What is in memory; nil once it is handed over.
	list      []series.Series // Of set, if these are few rows.
	memory    *plan.Source    // These, handed over. nil: nothing.
	loaded    plan.Memory
	unflushed []*linkedPart    // The samples in memory, unless they were loaded into the worker.
	files     []*manifest.File // The files that remain after pruning, in the order of writing, and those of unflushed.
	pruned    pruning
	opened    map[string]*plan.Source // By file ID; nil: no series matches.
	sources   []*plan.Source          // Of the newest view.
	indexed   *indexed                // What was read by index; nil: nothing.
	direct    bool                    // Those rows are a table of the name, not a view.
	viewed    bool                    // There is a view of the name.
	groups    []plan.Group
}

func (r *relation) minT() int64 { return r.ref.Filter.MinT }

func (r *relation) maxT() int64 { return r.ref.Filter.MaxT }

// covers is the time of which rows are wanted; without a condition on its end, that is now.
func covers(f syntax.Filter, now time.Time) time.Duration {
	millis := float64(min(f.MaxT, now.UnixMilli())) - float64(f.MinT)
	return time.Duration(min(millis, math.MaxInt64/float64(time.Millisecond)/2)) * time.Millisecond
}

// kind is the kind of files that r is read from.
func (r *relation) kind() manifest.Kind {
	if r.table.Resolution > 0 {
		return manifest.Aggregates(r.table.Resolution)
	}
	return manifest.Samples
}

// times are those of the samples that r asks for: a bucket in its range may be of
// samples before it.
func (r *relation) times() (minT, maxT int64) { return widened(r.minT(), r.maxT(), r.table.Resolution) }

func widened(minT, maxT, by int64) (int64, int64) {
	if minT > math.MinInt64+by {
		minT -= by
	}
	if maxT < math.MaxInt64-by {
		maxT += by
	}
	return minT, maxT
}

// aggregated reports whether one of the relations is a table of aggregates.
func aggregated(relations []*relation) bool {
	return slices.ContainsFunc(relations, func(r *relation) bool { return r.table.Resolution > 0 })
}

// indexed is what was read by index.
type indexed struct {
	plan.Memory
	trace *series.Trace // nil: nobody asked for a plan.
}

// index opens the index of a file of r.
func (q *query) index(ctx context.Context, r *relation, f *manifest.File) (*block.File, func(), error) {
	if p := r.linked(f); p != nil {
		return &p.index.File, func() {}, nil
	}
	if r.table.Resolution > 0 {
		reader, release, err := q.engine.opts.Store.OpenAggregates(ctx, f)
		if err != nil {
			return nil, nil, err
		}
		return &reader.File, release, nil
	}
	reader, release, err := q.engine.opts.Store.OpenFile(ctx, f)
	if err != nil {
		return nil, nil, err
	}
	return &reader.File, release, nil
}

// linked returns the file of unflushed rows that f is, or nil.
func (r *relation) linked(f *manifest.File) *linkedPart {
	for _, p := range r.unflushed {
		if &p.file == f {
			return p
		}
	}
	return nil
}

// How many files of one query are opened, checked or extracted at a time. Reads from an object store mostly wait.
const (
	localOpeners  = 4
	remoteOpeners = 16
)

func (e *Engine) openers() int {
	if e.opts.Cache != nil {
		return remoteOpeners
	}
	return localOpeners
}

// isLocal reports whether all of a file is on the local disk.
func (e *Engine) isLocal(f *manifest.File) bool {
	return e.opts.Cache == nil || e.opts.Cache.Has(f.Name)
}

// live are the opened files among list that have a matching series.
func (r *relation) live(list []*manifest.File) []*plan.Source {
	var out []*plan.Source
	for _, f := range list {
		if s := r.opened[f.ID]; s != nil {
			out = append(out, s)
		}
	}
	return out
}

// open opens those of files that are not open yet and asks their series indexes.
func (q *query) open(r *relation, files []*manifest.File) error {
	var todo []*manifest.File
	for _, f := range files {
		if _, ok := r.opened[f.ID]; !ok {
			todo = append(todo, f)
		}
	}
	q.report.files += len(todo)
	if most := q.limits.MaxFiles; most > 0 && q.report.files > most {
		q.engine.metrics.limit("files")
		return series.Errorf(series.ErrLimit, "the query reads more than %s (sql.max_files): %s", human.Count(most, "file"), disk.ReadLessAdvice)
	}
	var mu sync.Mutex // Guards the fields of q and r that the goroutines change.
	g, ctx := errgroup.WithContext(q.ctx)
	g.SetLimit(q.engine.openers())
	for _, f := range todo {
		g.Go(func() error {
			index, release, err := q.index(ctx, r, f)
			if err != nil {
				return err
			}
			s, err := q.newSource(f, index, r)
			mu.Lock()
			defer mu.Unlock()
			q.releases = append(q.releases, release)
			if err != nil {
				return err // The file stays unopened: whoever tries again meets the error again.
			}
			r.opened[f.ID] = s
			switch {
			case s == nil:
				r.pruned.bySeries++
			case s.Masked != nil:
				r.pruned.masked++
			}
			return nil
		})
	}
	return g.Wait()
}

// link checks the bytes of sources and gives them names in the child's directory.
func (q *query) link(r *relation, sources []*plan.Source) error {
	var mu sync.Mutex // Guards the fields of q and r that the goroutines change.
	g, ctx := errgroup.WithContext(series.WithReads(q.ctx, &q.fetched))
	g.SetLimit(localOpeners) // A download makes several requests at a time.
	for _, s := range sources {
		g.Go(func() error {
			if !q.engine.isLocal(s.File) {
				if err := q.disk.CheckDownloads(); err != nil {
					return err
				}
			}
			hashed, err := q.engine.verified.Link(ctx, s.File, func(path string) (err error) {
				mu.Lock()
				defer mu.Unlock()
				s.Path, err = q.links.Add(s.File, path)
				return err
			})
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			q.report.hashed += hashed
			r.pruned.opened++
			r.pruned.bytes += s.File.Size
			return nil
		})
	}
	return g.Wait()
}

// newSource describes an open file to the planner; nil if no series matches, or
// if tombstones hide all that do.
func (q *query) newSource(f *manifest.File, index *block.File, r *relation) (*plan.Source, error) {
	var masked *plan.Masked
	each := func(minT, maxT int64, fn func(block.Ref) bool) error {
		minT, maxT = widened(minT, maxT, r.table.Resolution)
		return index.Match(q.ctx, &series.Query{Matchers: r.matchers, MinT: minT, MaxT: maxT}, func(e block.Entry) bool {
			ref := e.Ref()
			return !r.allows(e) || !masked.Shows(ref, minT, maxT) || fn(ref)
		})
	}
	linked := r.linked(f)
	var mask manifest.Mask
	if linked == nil {
		var err error
		if mask, err = index.NarrowMask(q.ctx, q.snapshot.Mask(f)); err != nil {
			return nil, err
		}
	}
	if mask != nil {
		var err error
		found := plan.NewMasked(mask, func(yield func(block.Ref) bool) { err = each(r.minT(), r.maxT(), yield) })
		if err != nil {
			return nil, err
		}
		masked = found
	}
	none := true
	if err := each(r.minT(), r.maxT(), func(block.Ref) bool { none = false; return false }); err != nil || none {
		return nil, err
	}
	layout, err := index.Layout(q.ctx)
	if err != nil {
		return nil, err
	}
	s := &plan.Source{
		File: f, Index: index, MinT: max(f.MinT, r.minT()), MaxT: min(f.MaxT, r.maxT()), Rows: f.Rows,
		Columns: layout.Labels, Names: layout.Columns, Mapped: layout.MapLabels, Stale: layout.Stale, Masked: masked, Each: each,
	}
	if linked != nil {
		s.Path, s.Unflushed, s.Except = linked.path, true, linked.except
	}
	return s, nil
}

// execView makes the view of r with the columns of t.
func (q *query) execView(r *relation, t plan.Table, minT, maxT int64) error {
	r.viewed = true
	v := plan.View{Table: t, Sources: r.sources, Groups: r.groups, MinT: minT, MaxT: maxT, Ranges: r.ranges, Tests: r.tests}
	if t.Resolution == 0 {
		v.Unused = q.unusedLabels(r)
	}
	if err := q.session.Exec(q.ctx, v.SQL(r.view)); err != nil {
		return fmt.Errorf("create view for table %q: %w", r.ref.Name, err)
	}
	return nil
}

// prepare makes the views of all tables over all that they need. Who only asks
// for columns is not made to wait for files.
func (q *query) prepare() error {
	for _, r := range q.relations {
		var err error
		if q.statement.Describe {
			err = q.session.Exec(q.ctx, r.table.Stub(r.view))
		} else {
			err = q.prepareWhole(r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// prepareWhole makes the view of r over all that it needs.
func (q *query) prepareWhole(r *relation) error {
	sources, err := q.openAll(r)
	if err != nil {
		return err
	}
	return q.makeView(r, sources, r.minT(), r.maxT())
}

// openAll opens the indexes of r's files, and returns the sources that have a matching series, in the order of writing.
func (q *query) openAll(r *relation) ([]*plan.Source, error) {
	if err := q.open(r, r.files); err != nil {
		return nil, err
	}
	sources := r.live(r.files)
	if r.memory != nil {
		sources = append(sources, r.memory)
	}
	return sources, nil
}

// manyColumns is the number from which a table is made without the columns that the statement does not
// need: each takes DuckDB some tenths of a millisecond.
const manyColumns = 64

// unusedLabels returns the labels of a wide table that the statement does not refer to.
func (q *query) unusedLabels(r *relation) map[string]bool {
	if r.ref.Columns == nil || len(r.table.Columns) < manyColumns || q.statement.NeedsAll {
		return nil
	}
	unused := map[string]bool{}
	for _, c := range r.table.Columns {
		if c.Kind == plan.Label && !slices.Contains(r.ref.Columns, syntax.Fold(c.Name)) {
			unused[c.Label] = true
		}
	}
	return unused
}

// needed is the table of r with the columns that the statement may need.
func (q *query) needed(r *relation) plan.Table {
	t, unused := r.table, q.unusedLabels(r)
	t.Columns = slices.DeleteFunc(slices.Clone(t.Columns), func(c plan.Column) bool { return unused[c.Label] })
	return t
}

// makeView makes, or makes anew, the view of r over sources, of which only rows
// in minT … maxT are wanted.
func (q *query) makeView(r *relation, sources []*plan.Source, minT, maxT int64) error {
	if r.direct { // By a step before.
		if err := q.session.Exec(q.ctx, "DROP TABLE "+r.view); err != nil {
			return fmt.Errorf("recreate table %q: %w", r.ref.Name, err)
		}
		r.direct = false
	}
	r.indexed = nil
	if r.table.Resolution == 0 && !q.request.Scan {
		if few, err := q.fewRows(r, sources, minT, maxT); err != nil {
			return err
		} else if few {
			return q.makeIndexed(r, minT, maxT)
		}
	}
	return q.makeScan(r, sources, minT, maxT)
}

// makeScan makes the view of r as a scan of sources, however few rows they have.
func (q *query) makeScan(r *relation, sources []*plan.Source, minT, maxT int64) error {
	sources, err := q.provide(r, sources)
	if err != nil {
		return err
	}
	r.sources = sources
	if r.table.Resolution > 0 {
		return q.execView(r, r.table, minT, maxT)
	}
	if r.groups, err = q.overlapGroups(r, sources); err != nil {
		return err
	}
	return q.execView(r, r.table, minT, maxT)
}

// overlapGroups returns the groups of sources that have to be deduplicated.
func (q *query) overlapGroups(r *relation, sources []*plan.Source) (groups []plan.Group, err error) {
	all := r.selectsAll(r.table.Metric) && r.minT() == plan.MinTime && r.maxT() == plan.MaxTime
	groups = plan.Groups(sources, func(i, j int) (o plan.Overlap) {
		if err == nil {
			o, err = q.engine.overlaps.Of(q.ctx, r.table.Metric, all, sources[i], sources[j])
		}
		return o
	})
	return groups, err
}

// Few rows are read by the series index of the files, page by page and each page
// with its checksum, and handed over like rows in memory: DuckDB would decode the
// label columns of whole row groups to find them, after we had read whole files
// for their checksum.
const (
	alwaysIndexed = 20_000  // Rows that are always read so.
	mostIndexed   = 200_000 // Rows that are, if they are a small share:
	indexedShare  = 16      // of one in so many.
)

// maxRepeatedSeries bounds the extra memory for reading by index, which selects each series again for every further time range.
const maxRepeatedSeries = 256

// fewRows estimates what sources hold of r in minT … maxT, and whether
// that is little enough to be read by index.
func (q *query) fewRows(r *relation, sources []*plan.Source, minT, maxT int64) (bool, error) {
	most := min(mostIndexed, maxCells/int64(len(q.needed(r).Columns)))
	ranges := syntax.Clip(r.ranges, minT, maxT)
	var wanted, all int64
	repeated := 0
	fits := func() bool { return wanted <= most && repeated <= maxRepeatedSeries }
	for _, s := range sources {
		if s.Memory() {
			wanted += s.Rows
			continue
		}
		all += s.File.Rows
		err := s.Index.Match(q.ctx, &series.Query{Matchers: r.narrow, MinT: minT, MaxT: maxT}, func(e block.Entry) bool {
			if ref := e.Ref(); r.allows(e) && s.Masked.Shows(ref, minT, maxT) {
				wanted += rowsIn(ref, ranges)
				repeated += len(ranges) - 1
			}
			return fits()
		})
		if err != nil || !fits() {
			return false, err
		}
	}
	return all > 0 && wanted <= most && (wanted <= alwaysIndexed || wanted <= all/indexedShare), nil
}

// share estimates how many samples of a series lie in minT … maxT.
func share(ref block.Ref, minT, maxT int64) int64 {
	from, to := max(ref.MinT, minT), min(ref.MaxT, maxT)
	if from <= ref.MinT && to >= ref.MaxT {
		return ref.Rows
	}
	return 1 + int64(float64(ref.Rows)*float64(to-from)/float64(ref.MaxT-ref.MinT))
}

// makeIndexed makes the table of r of its rows in minT … maxT, from memory and
// files, deduplicated: if it can, as a table of that name, which saves a view.
func (q *query) makeIndexed(r *relation, minT, maxT int64) error {
	list, done, err := q.selectIndexed(r, minT, maxT)
	if err != nil {
		return fmt.Errorf("select rows by index: %w", err)
	}
	defer done()
	table := q.needed(r)
	if err := q.memory.Grow(q.ctx, loadedBytes(&table, list)); err != nil {
		return fmt.Errorf("load rows selected by index: %w", err)
	}
	if top := q.statement.Top; top != nil && top.Nearest && len(q.relations) == 1 && !q.request.Whole {
		list = plan.Nearest(list, top.Rows, top.Desc)
	}
	name, write := r.ref.Name, plan.WriteTable
	direct := r.schema == tables.Main && r.table.Metric != "" && !r.viewed
	if !direct {
		name, write = fmt.Sprintf("__indexed_%d", len(q.report.loaded)), plan.WriteMemory
	}
	text := ""
	if direct {
		if text, r.indexed.Memory, err = plan.MemoryValues(table, list); err != nil {
			return fmt.Errorf("write rows selected by index: %w", err)
		}
	}
	if text != "" {
		err = q.session.Exec(q.ctx, "CREATE TABLE "+r.view+" AS "+text)
	} else {
		err = q.session.Load(q.ctx, name, func(w io.Writer) (err error) {
			r.indexed.Memory, err = write(w, table, list)
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("load rows selected by index: %w", err)
	}
	q.report.loaded = append(q.report.loaded, name)
	r.sources, r.groups = []*plan.Source{memorySource(name, &r.indexed.Memory)}, nil
	if direct {
		r.direct = true
		return nil
	}
	return q.execView(r, table, minT, maxT)
}

// selectIndexed finds the series, once for each time range. done ends their use.
func (q *query) selectIndexed(r *relation, minT, maxT int64) (list []series.Series, done func() error, err error) {
	ctx := q.ctx
	r.indexed = &indexed{}
	if q.command.Explain {
		r.indexed.trace = &series.Trace{}
		ctx = series.WithTrace(ctx, r.indexed.trace)
	}
	var sets []series.Set
	closeAll := func() (err error) {
		for _, set := range sets {
			err = errors.Join(err, set.Close())
		}
		return err
	}
	for _, t := range syntax.Clip(r.ranges, minT, maxT) {
		set, err := r.residual.Select(series.Query{Matchers: r.narrow, MinT: t.MinT, MaxT: t.MaxT}, func(s series.Query) (series.Set, error) {
			return q.engine.opts.Store.Select(ctx, q.tenant, s)
		})
		if err != nil {
			return nil, nil, errors.Join(err, closeAll())
		}
		sets = append(sets, set)
		for set.Next() {
			// A series with a label that is no column came into being after the columns
			// were looked up.
			if s := set.At(); r.knows(s.Labels()) {
				list = append(list, s)
			}
		}
		if err := set.Err(); err != nil {
			return nil, nil, errors.Join(err, closeAll())
		}
	}
	return list, closeAll, nil
}

// knows reports whether all labels are columns of r.
func (r *relation) knows(ls labels.Labels) bool {
	known := true
	ls.Range(func(l labels.Label) {
		known = known && (l.Name == labels.MetricName || slices.ContainsFunc(r.table.Columns, func(c plan.Column) bool {
			return c.Kind == plan.Label && c.Label == l.Name
		}))
	})
	return known
}
