package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"
	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// This file tells what tenants use. Samples are counted as they are written to files, and the count is committed with those,
// whichever node flushes. A sample that is in two flushes therefore counts twice: one that a client sends again, and one of a
// write that Store.appendPart repeats in the next generation. Queries still return it once.
//
// Samples in memory are counted when somebody asks. Series are counted in the files. The rest comes from a usage.Meter.

// samplesByDay counts samples by tenant, day and metric. The zero value has none.
type samplesByDay struct {
	days map[tenantDay]*usage.Day
	run  struct { // Neighbours mostly are of one metric and day.
		tenantDay
		metric string
		n      int
	}
}

type tenantDay struct {
	tenant series.Tenant
	day    int64
}

// add counts the samples that a series has in a unit of days. Their times are sorted.
func (c *samplesByDay) add(t series.Tenant, metric string, u series.Unit, times []int64) {
	if u.Days == 1 {
		c.count(t, metric, u.Day, len(times))
		return
	}
	for len(times) > 0 {
		day := series.Day(times[0])
		n, _ := slices.BinarySearch(times, (day+1)*series.DayMillis)
		c.count(t, metric, day, n)
		times = times[n:]
	}
}

func (c *samplesByDay) count(t series.Tenant, metric string, day int64, n int) {
	if metric == series.RuleResultMetric {
		return
	}
	if at := (tenantDay{t, day}); c.run.tenantDay != at || c.run.metric != metric {
		c.endRun()
		c.run.tenantDay, c.run.metric = at, metric
	}
	c.run.n += n
}

// endRun adds the run to the others.
func (c *samplesByDay) endRun() {
	if c.run.n == 0 {
		return
	}
	d := c.days[c.run.tenantDay]
	if d == nil {
		if c.days == nil {
			c.days = map[tenantDay]*usage.Day{}
		}
		d = &usage.Day{Tenant: c.run.tenant, Day: c.run.day}
		c.days[c.run.tenantDay] = d
	}
	f := usage.Figures{usage.Samples: int64(c.run.n)}
	d.All.Add(&f, 1)
	d.AddMetric(c.run.metric, &f)
	c.run.n = 0
}

// merge adds what another one has counted. That one must not be used afterwards.
func (c *samplesByDay) merge(o *samplesByDay) {
	o.endRun()
	if c.days == nil {
		c.days = map[tenantDay]*usage.Day{}
	}
	for at, d := range o.days {
		if own := c.days[at]; own != nil {
			own.Add(d)
		} else {
			c.days[at] = d
		}
	}
}

func (c *samplesByDay) list() []usage.Day {
	c.endRun()
	list := make([]usage.Day, 0, len(c.days))
	for _, d := range c.days {
		list = append(list, *d)
	}
	return list
}

// unflushedCounts are the samples of a generation that may not be in files.
type unflushedCounts struct {
	segment uint64
	samplesByDay
}

// countUnflushed counts the samples in memory, of the selected tenants that may have some on the days from … to. Those
// that are only in the log are not among them.
func (s *Store) countUnflushed(of catalog.UsageSelection, from, to int64) []*unflushedCounts {
	s.mu.RLock()
	var list []*unflushedCounts
	var generations []*head.Generation
	for _, g := range slices.Concat(s.frozen, []*generation{s.active}) {
		if g != nil && !g.logOnly.Load() {
			list, generations = append(list, &unflushedCounts{segment: g.seq}), append(generations, g.Generation)
		}
	}
	view := head.NewView(generations)
	s.mu.RUnlock()
	defer view.Close()
	for i, g := range view.Generations {
		for _, m := range g.Tenants() {
			selected := of.Tenants == nil || slices.Contains(of.Tenants, m.ID)
			if !selected || !m.Meets(from*series.DayMillis, (to+1)*series.DayMillis-1) {
				continue
			}
			for _, ms := range m.All() {
				metric := ms.Labels().Get(promlabels.MetricName)
				if of.Detail != usage.ByMetric && metric != series.RuleResultMetric {
					metric = ""
				}
				ms.CountDays(func(day int64, n int) { list[i].count(m.ID, metric, day, n) })
			}
		}
		list[i].endRun()
	}
	return list
}

// Usage tells what tenants have used.
type Usage struct {
	// Registered reports whether a tenant was created explicitly. It may be nil.
	Registered func(series.Tenant) bool
	// ConfirmDeletions returns nil once the meter has retired the usage of all deleted tenants. It may be nil.
	ConfirmDeletions func(context.Context) error

	store    *Store
	meter    *usage.Meter
	isLeader func() bool
	log      *slog.Logger

	token     string // Of the meter's unsaved figures; of Run alone.
	recounted int64  // The day on which the series of all days were looked at; of Run alone.
}

// Usage returns what tells it. isLeader reports whether this node counts series for all.
func (s *Store) Usage(m *usage.Meter, isLeader func() bool) *Usage {
	return &Usage{store: s, meter: m, isLeader: isLeader, log: s.log}
}

// Each calls fn with what was used on the days from … to, by day and tenant: of some tenants or, with nil, of all.
//
// It has all samples of this node, and those that other shards have written to files: an hour later at the latest.
// What nodes have counted of queries and refusals is a minute old.
func (u *Usage) Each(ctx context.Context, tenants []series.Tenant, from, to int64, fn func(*usage.Day) error) error {
	return u.EachSelected(ctx, catalog.UsageSelection{Tenants: tenants}, from, to, fn)
}

// EachSelected is Each for any selection.
func (u *Usage) EachSelected(ctx context.Context, of catalog.UsageSelection, from, to int64, fn func(*usage.Day) error) error {
	if u.store.mayMissDeletes() {
		if err := u.store.current(ctx, AllTenants); err != nil {
			return err
		}
	}
	today := series.Day(u.store.now().UnixMilli())
	from, to = max(from, today-catalog.UsageDays), min(to, today+1)
	memory := u.store.countUnflushed(of, from, to) // First: what is flushed meanwhile is told by the catalog, too.
	for day := from; day <= to; day++ {
		list, err := u.dayUsage(ctx, of, day, memory)
		if err != nil {
			return err
		}
		for i := range list {
			if err := fn(&list[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (u *Usage) dayUsage(ctx context.Context, of catalog.UsageSelection, day int64, memory []*unflushedCounts) ([]usage.Day, error) {
	list, flushed, err := u.store.catalog.Usage(ctx, of, day, u.store.logName())
	if err != nil {
		return nil, err
	}
	index := make(map[series.Tenant]int, len(list))
	for i := range list {
		index[list[i].Tenant] = i
	}
	for _, g := range memory {
		if g.segment <= flushed {
			continue
		}
		for at, d := range g.days {
			if at.day != day {
				continue
			}
			if i, known := index[at.tenant]; known {
				list[i].Add(d)
				continue
			}
			index[at.tenant] = len(list)
			list = append(list, usage.Day{Tenant: at.tenant, Day: day})
			list[len(list)-1].Add(d)
		}
	}
	slices.SortFunc(list, func(a, b usage.Day) int { return strings.Compare(string(a.Tenant), string(b.Tenant)) })
	return list, nil
}

const (
	// usageSaveInterval is how often what was counted goes to the catalog: so much is lost of it when the node is killed.
	usageSaveInterval = time.Minute
	// countPauseFactor is the pause after counting series, as a multiple of the time that counting took.
	countPauseFactor = 500
)

// Run writes to the catalog what no file tells, and counts the series of each day, until ctx ends.
func (u *Usage) Run(ctx context.Context) error {
	tick := time.NewTicker(usageSaveInterval)
	defer tick.Stop()
	var next time.Time
	for {
		select {
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			u.logError(u.Store(last))
			return nil
		case <-tick.C:
		}
		err := u.Store(ctx)
		if began := time.Now(); began.After(next) && u.isLeader() {
			err = errors.Join(err, u.CountSeries(ctx))
			next = time.Now().Add(countPauseFactor * time.Since(began))
		}
		if ctx.Err() == nil {
			u.logError(err)
		}
	}
}

func (u *Usage) logError(err error) {
	if err != nil {
		u.log.Warn("failed to save tenant usage; will retry", "err", err)
	}
}

// Store writes to the catalog what the meter has. It is not called while Run runs.
func (u *Usage) Store(ctx context.Context) error {
	if u.ConfirmDeletions != nil {
		if err := u.ConfirmDeletions(ctx); err != nil {
			return err
		}
	}
	list, retry := u.meter.Unsaved()
	if !retry {
		u.token = ulid.Make().String()
	}
	if list = slices.DeleteFunc(slices.Clone(list), u.ofUnknownTenant); len(list) > 0 {
		if err := u.store.catalog.AddUsage(ctx, u.store.opts.Node, u.token, list); err != nil {
			return err
		}
	}
	u.meter.Saved()
	return nil
}

// ofUnknownTenant reports whether d has only queries that found nothing, for a tenant that does not exist. Saving those
// would let any name in a request header add rows to the catalog.
func (u *Usage) ofUnknownTenant(d usage.Day) bool {
	return !d.Deleted && d.All[usage.ReceivedBytes]+d.All[usage.Refused]+d.All[usage.ReadSamples] == 0 && !u.Exists(d.Tenant)
}

// Exists reports whether a tenant has data or was created explicitly.
func (u *Usage) Exists(t series.Tenant) bool {
	return t == series.DefaultTenant || u.store.KnownSeriesIn(t) > 0 || len(u.store.catalog.Snapshot().Tables(t)) > 0 ||
		u.Registered != nil && u.Registered(t)
}

// CountSeries counts the series of today and yesterday, and once a day those of all days that have got samples since.
// It is not called while Run runs.
func (u *Usage) CountSeries(ctx context.Context) error {
	today := series.Day(u.store.now().UnixMilli())
	first := today - 1
	if u.recounted != today {
		first = today - catalog.UsageDays
	}
	stored := u.store.tenants.ofFiles()
	memory := u.store.countUnflushed(catalog.UsageSelection{}, first, today)
	for day := first; day <= today; day++ {
		retired, err := u.store.catalog.RetiredUsage(ctx, day)
		if err != nil {
			return err
		}
		list, err := u.dayUsage(ctx, catalog.UsageSelection{}, day, memory)
		if err != nil {
			return err
		}
		if day == today { // Who only has files uses something, too.
			sorted := list
			for t := range stored {
				if _, found := slices.BinarySearchFunc(sorted, t, func(d usage.Day, t series.Tenant) int { return cmp.Compare(d.Tenant, t) }); !found {
					list = append(list, usage.Day{Tenant: t, Day: day})
				}
			}
		}
		var counted []usage.Day
		for i := range list {
			d := &list[i]
			bytes := d.All[usage.StoredBytes]
			if day == today {
				bytes = stored[d.Tenant].bytes
			}
			if d.Counted == d.All[usage.Samples] && bytes == d.All[usage.StoredBytes] {
				continue
			}
			now, err := u.seriesOf(ctx, d)
			if err != nil {
				return fmt.Errorf("count series for tenant %s: %w", d.Tenant, err)
			}
			now.All[usage.StoredBytes] = bytes
			counted = append(counted, now)
		}
		if len(counted) > 0 || day == first {
			if err := u.store.catalog.SetUsage(ctx, retired, counted, today-catalog.UsageDays); err != nil {
				return err
			}
		}
	}
	u.recounted = today
	return nil
}

// seriesOf counts the active and created series of a day.
func (u *Usage) seriesOf(ctx context.Context, of *usage.Day) (usage.Day, error) {
	d := usage.Day{Tenant: of.Tenant, Day: of.Day, Counted: of.All[usage.Samples]}
	if d.Counted == 0 {
		return d, nil
	}
	matchers, err := u.store.usageBatches(ctx, d.Tenant, max(int64(u.store.KnownSeriesIn(d.Tenant)), of.All[usage.ActiveSeries]))
	if err != nil {
		return d, err
	}
	for _, m := range matchers {
		if err := u.countMatching(ctx, &d, m); err != nil {
			return d, err
		}
	}
	return d, u.estimateBytes(ctx, &d, of)
}

// estimateBytes finds how many bytes the samples of a day take in files: as many as there are, of the size that those of their
// metric have there. Those of metrics that are in memory only do not count as counted, so that this is done again.
func (u *Usage) estimateBytes(ctx context.Context, d, of *usage.Day) error {
	type size struct{ rows, bytes int64 }
	sizes, all := map[string]size{}, size{}
	for _, f := range u.store.catalog.Snapshot().Files(d.Tenant, manifest.Samples, d.Day*series.DayMillis, (d.Day+1)*series.DayMillis-1) {
		r, release, err := u.store.files.Samples(ctx, f)
		if err != nil {
			return err
		}
		summary, err := r.Summary(ctx)
		release()
		if err != nil {
			return err
		}
		for _, m := range summary.Metrics {
			s := sizes[m.Name]
			sizes[m.Name] = size{s.rows + m.Rows, s.bytes + m.Bytes}
			all.rows, all.bytes = all.rows+m.Rows, all.bytes+m.Bytes
		}
	}
	known := int64(0)
	for metric, f := range of.Metric {
		if s := sizes[metric]; s.rows > 0 {
			bytes := usage.Figures{usage.DayBytes: f[usage.Samples] * s.bytes / s.rows}
			d.All.Add(&bytes, 1)
			d.AddMetric(metric, &bytes)
		} else {
			d.Counted -= f[usage.Samples]
		}
		known += f[usage.Samples]
	}
	if all.rows > 0 { // Metrics beyond those that are told one by one.
		d.All[usage.DayBytes] += (of.All[usage.Samples] - known) * all.bytes / all.rows
	}
	return nil
}

// countMatching counts the series of a day, and those of them that the day before did not have. It keeps only their identities,
// because one metric can have millions of series in dozens of files.
func (u *Usage) countMatching(ctx context.Context, d *usage.Day, m *promlabels.Matcher) error {
	each := func(day int64, fn func(read.Occurrence)) error {
		q := series.Query{Matchers: []*promlabels.Matcher{m}, MinT: day * series.DayMillis, MaxT: (day+1)*series.DayMillis - 1}
		return u.store.EachOccurrence(ctx, d.Tenant, q, fn)
	}
	counted := map[series.Identity]bool{} // It is false for a series that was seen only on the day before.
	if err := each(d.Day-1, func(s read.Occurrence) { counted[s.Identity()] = false }); err != nil {
		return err
	}
	return each(d.Day, func(s read.Occurrence) {
		id := s.Identity()
		done, existed := counted[id]
		if done || s.Metric() == series.RuleResultMetric {
			return
		}
		counted[id] = true
		f := usage.Figures{usage.ActiveSeries: 1}
		if !existed {
			f[usage.CreatedSeries] = 1
		}
		d.All.Add(&f, 1)
		d.AddMetric(s.Metric(), &f)
	})
}
