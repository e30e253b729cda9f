package compactor

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/value"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/storage"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// oldMonth is a store whose samples are over a year old. Its times are relative to the start of a month.
type oldMonth struct {
	*testNode
	r     *rand.Rand
	store *storage.Store
	first int64
}

func newOldMonth(t *testing.T, rules ...plan.Rule) *oldMonth {
	t.Parallel()
	y, _ := newLimitedNode(t)
	m := &oldMonth{testNode: y, r: seed.Rand(t), store: y.openStore(), first: time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()}
	m.setRules(rules...)
	return m
}

// restartWithRealJobs is rebuild with the real planner and executor.
func (y *testNode) restartWithRealJobs(change func(*Options)) {
	y.rebuild(func(o *Options) {
		o.DutyUnderLoad = 1
		change(o)
	})
	y.executor, y.plan = y.merger, plan.Make
}

func (m *oldMonth) setRules(rules ...plan.Rule) {
	m.restartWithRealJobs(func(o *Options) { o.Rules = rules })
}

// write flushes a sample a minute. Names that start with h have histograms.
func (m *oldMonth) write(name string, from, to time.Duration) {
	m.writeAs(name, name, series.UnitDay, from, to)
}

func (m *oldMonth) writeAs(name, like string, unit series.UnitSize, from, to time.Duration) {
	minT, end := m.first+from.Milliseconds(), m.first+to.Milliseconds()
	s := lateSamples(m.r, like, minT, end, 60_000)
	s.Labels = compacttest.ParseLabels(name)
	m.importAs(unit, 1, []compacttest.Series{s}, series.Day(minT), series.Day(end)+1)
}

// compact runs maintenance, which must change no result, and checks how many samples stay raw and why.
func (m *oldMonth) compact(wantRaw int64, wantReasons ...plan.RawReason) {
	m.t.Helper()
	results := func() any { return queried(m.t, m.store, m.first-hourMillis, m.first+90*series.DayMillis, hourMillis) }
	before := results()
	m.maintain(5)
	if after := results(); !reflect.DeepEqual(before, after) {
		m.t.Fatalf("the results were\n%v\nand are\n%v", before, after)
	}
	var reasons []plan.RawReason
	for _, o := range m.Status().Overdue {
		reasons = append(reasons, o.Reason)
		if o.Bytes == 0 || o.Explanation == "" || len(o.Days) == 0 {
			m.t.Errorf("incomplete record %+v", o)
		}
	}
	if raw := totalRows(m.rig.Live(manifest.Samples)); raw != wantRaw || !slices.Equal(reasons, wantReasons) {
		m.t.Fatalf("%d samples stay raw because of %v, want %d because of %v", raw, reasons, wantRaw, wantReasons)
	}
}

func (m *oldMonth) rows(resolution time.Duration) int64 {
	return totalRows(m.rig.Live(manifest.Aggregates(resolution.Milliseconds())))
}

func TestOnlySamplesInsideAggregatesStayRaw(t *testing.T) {
	m := newOldMonth(t, dropRule(time.Hour, nil))
	write := func(from, count int64) {
		s := scrape(m.r, []string{"m"}, m.first+from*60_000, 60_000, count)
		clear(s[0].Samples.Values) // Sums are then exact.
		m.importAs(series.UnitDay, 1, s, series.Day(m.first), series.Day(m.first)+1)
	}
	write(20, 10)
	m.compact(0)
	write(0, 200)
	m.compact(10, plan.RawLate)
}

func TestWidenedRuleRewritesOnlyAffectedRawFiles(t *testing.T) {
	m := newOldMonth(t, dropRule(time.Hour, compacttest.Selector(t, "__name__", "m")))
	m.writeAs("m", "m", series.UnitMonth, 0, time.Hour)
	m.compact(0)
	m.write("n", 0, time.Hour)
	m.write("h", 48*time.Hour, 49*time.Hour)
	histograms := slices.MaxFunc(m.rig.Live(manifest.Samples), func(a, b *manifest.File) int { return int(a.Day - b.Day) })
	m.restartWithRealJobs(func(o *Options) {
		o.Rules, o.Levels.Week, o.Levels.Month = []plan.Rule{dropRule(time.Hour, nil)}, false, false
	})
	m.compact(60, plan.RawHistograms)
	if !m.catalog.Snapshot().Has(histograms) {
		t.Error("the day of the histograms was rewritten")
	}
}

func TestNodeThatOwnsNothingKnowsWhatStaysRaw(t *testing.T) {
	m := newOldMonth(t, dropRule(time.Hour, nil))
	m.write("m", 0, time.Hour)
	m.write("h", 0, time.Hour)
	m.compact(60, plan.RawHistograms)
	m.restartWithRealJobs(func(o *Options) {
		o.Rules, o.Owns = []plan.Rule{dropRule(time.Hour, nil)}, func(series.Tenant, string) bool { return false }
	})
	m.write("m", 1000*time.Hour, 1001*time.Hour)
	m.compact(120, plan.RawHistograms)
	if backlog := m.Status().Backlog; backlog.Jobs != 1 {
		t.Errorf("the backlog is %+v, want only the owner's job for February", backlog)
	}
}

func TestRowsAreNotJoinedAcrossAHistogramAtMidnight(t *testing.T) {
	const midnight = 24 * time.Hour
	m := newOldMonth(t)
	m.restartWithRealJobs(func(o *Options) {
		o.Rules, o.Levels.Week, o.Levels.Month = []plan.Rule{dropRule(time.Hour, nil)}, false, false
	})
	m.write("m", midnight-time.Hour, midnight-10*time.Minute)
	m.write("m", midnight, midnight+time.Hour)
	m.compact(0)
	m.writeAs("m", "h", series.UnitDay, midnight-5*time.Minute, midnight-4*time.Minute)
	m.write("n", 0, time.Hour)
	m.compact(1, plan.RawHistograms)
	m.setRules(dropRule(time.Hour, nil)) // The days could now be merged.
	m.compact(1, plan.RawHistograms)
	m.writeAs("o", "o", series.UnitMonth, 0, time.Hour)
	m.compact(61, plan.RawInterleaved)
}

func TestFinerAggregatesAreReplacedOnlyWhenAccepted(t *testing.T) {
	without := threeResolutions()
	without[1].DropFiner = false
	m := newOldMonth(t, without...)
	m.write("m", time.Minute, time.Hour)
	m.write("mixed", time.Minute, 5*time.Minute)
	m.write("mixed", 31*time.Minute, 35*time.Minute)
	m.compact(0)
	m.write("second", time.Minute, time.Hour)
	m.compact(0)
	if fine, coarse := m.rows(5*time.Minute), m.rows(time.Hour); fine != 26 || coarse != 3 {
		t.Fatalf("%d fine and %d coarse rows without the key", fine, coarse)
	}
	if record, err := m.catalog.BucketProperty(t.Context(), catalog.RetentionAppliedProperty); err != nil || strings.Contains(record, "DropFiner") {
		t.Errorf("the accepted settings are %s, error %v", record, err)
	}
	m.writeAs("mixed", "h", series.UnitDay, 20*time.Minute, 21*time.Minute)
	m.restartWithRealJobs(func(o *Options) { o.Rules, o.RetentionDelay = threeResolutions(), 24*time.Hour })
	m.compact(1)
	if fine := m.rows(5 * time.Minute); fine != 26 {
		t.Fatalf("%d fine rows while the change waits", fine)
	}
	m.runUntil(m.now.Add(24 * time.Hour))
	m.compact(1, plan.RawInterleaved, plan.RawHistograms)
	if fine, coarse := m.rows(5*time.Minute), m.rows(time.Hour); fine != 2 || coarse != 2 {
		t.Errorf("%d fine and %d coarse rows, want fine ones only around the histogram", fine, coarse)
	}
}

func TestDerivedFinerAggregatesStayUntilDropFiner(t *testing.T) {
	rules := threeResolutions()
	rules[0].KeepSamples, rules[1].DropFiner = true, false
	m := newOldMonth(t, rules...)
	m.write("m", time.Minute, time.Hour)
	m.compact(0)
	m.setRules(dropRule(5*time.Minute, nil))
	m.write("n", time.Minute, time.Hour)
	m.compact(0)
	if fine := m.rows(5 * time.Minute); fine != 24 {
		t.Fatalf("%d fine rows, want 12 for each series", fine)
	}
	m.write("m", 61*time.Minute, 62*time.Minute)
	rules[1].DropFiner = true
	m.setRules(rules...)
	m.compact(0)
	if fine := m.rows(5 * time.Minute); fine != 0 {
		t.Errorf("%d fine rows are left", fine)
	}
}

func TestPeriodsThatAnEarlierReleaseLeftRawNeedAConfirmation(t *testing.T) {
	const february = 1000 * time.Hour
	m := newOldMonth(t, threeResolutions()[0])
	m.write("m", 0, time.Hour)
	m.write("m", february, february+time.Hour)
	m.compact(0)
	m.write("n", 0, time.Hour)
	_, err := m.catalog.UpdateBucketProperty(t.Context(), catalog.RetentionAppliedProperty, func(record string) string {
		return strings.Replace(record, `,"protected":{}`, "", 1) // As 0.7.0 writes it.
	})
	m.must(err)
	m.compact(60, plan.RawUnconfirmed)

	m.write("n", february, february+time.Hour)
	m.setRules(threeResolutions()...)
	m.must(m.RunOnce(t.Context(), OnceOptions{Expire: true, EndWaits: true}))
	m.compact(60, plan.RawUnconfirmed)
	if fine := m.rows(5 * time.Minute); fine != 0 {
		t.Errorf("the protection has kept %d fine rows", fine)
	}
	m.must(m.RunOnce(t.Context(), OnceOptions{Expire: true, Confirm: m.Status().Overdue[0].ID}))
	m.compact(0)
}

// A year of aggregates, as earlier releases wrote it, gets a second source and a coarser resolution.
func TestYearOfAggregatesIsRewrittenWhole(t *testing.T) {
	m := newOldMonth(t)
	m.writeAs("m", "m", series.UnitYear, 743*time.Hour, 745*time.Hour)
	year := plan.Job{
		Kind: plan.DropSamples, Tenant: "default", Rows: manifest.Samples, Level: plan.LevelOf(year2025), Unit: year2025,
		Inputs: []plan.Input{{File: m.rig.Live(manifest.Samples)[0], Remove: true}}, Rules: []*plan.Rule{&threeResolutions()[0]},
	}
	year.Partition = year.Inputs[0].Partition
	m.must(m.work(t.Context(), m.catalog.Snapshot(), year))
	m.compact(0)
	m.setRules(threeResolutions()...)
	m.writeAs("h", "h", series.UnitYear, 743*time.Hour, 745*time.Hour)
	m.write("n", 743*time.Hour, 745*time.Hour)
	m.compact(120, plan.RawHistograms)
	raw, hourly := m.rig.Live(manifest.Samples), m.rig.Live(manifest.Aggregates(hourMillis))
	if len(raw) != 2 || len(hourly) != 1 || m.rows(5*time.Minute) > 0 {
		t.Errorf("%d raw and %d hourly files, and %d fine rows", len(raw), len(hourly), m.rows(5*time.Minute))
	}
}

func TestStartWithoutTheFlagKeepsEarlierDeltas(t *testing.T) {
	m := newOldMonth(t)
	m.restartWithRealJobs(func(o *Options) { o.Rules, o.UseStartTimestamps = []plan.Rule{dropRule(time.Hour, nil)}, true })
	var deltas series.Samples
	for i := range int64(10) {
		deltas.AppendFloat(m.first+(i+1)*60_000, 5, m.first+i*60_000+1)
	}
	day := series.Day(m.first)
	m.importAs(series.UnitDay, 1, []compacttest.Series{{Labels: compacttest.ParseLabels("delta"), Samples: &deltas}}, day, day+1)
	m.write("m", 0, time.Hour)
	m.compact(10, plan.RawDeltas)
	m.setRules(dropRule(time.Hour, nil))
	m.compact(10, plan.RawDeltas)
}

func TestSmallBackfillWaitsBeforeItRewritesAggregates(t *testing.T) {
	m := newOldMonth(t, dropRule(5*time.Minute, nil))
	m.writeAs("m", "m", series.UnitMonth, 0, 700*time.Hour)
	m.compact(0)
	m.write("n", 0, time.Minute)
	m.compact(1)
	m.runUntil(m.now.Add(m.opts.Levels.LateAge))
	m.compact(0)
}

// A tenant gets partitions once it has over 1,000 series. The months that it already has must not get a second partitioning.
func TestLargerSecondSourceIsDownsampled(t *testing.T) {
	m := newOldMonth(t, dropRule(time.Hour, nil))
	var written int64
	for _, source := range []struct {
		series int
		days   []int64
	}{{1, []int64{31, 32}}, {1001, []int64{0, 1, 2, 3, 31, 32, 33, 34, 35, 60}}} {
		var batch series.Batch
		for i := range source.series {
			for _, day := range source.days {
				key := series.AppendKeyLabel(series.AppendKeyLabel(nil, "__name__", "m"), "i", fmt.Sprint(source.series+i))
				batch.Entries = append(batch.Entries, series.Entry{Key: key, Samples: 1})
				batch.Samples = append(batch.Samples, series.Sample{T: m.first + day*series.DayMillis + 1, V: 1})
				written++
			}
		}
		_, err := m.store.Append(t.Context(), "default", &batch)
		m.must(err)
		m.must(m.store.Flush(t.Context()))
		for _, f := range m.rig.Live(manifest.Samples) { // The store has the real clock.
			m.now = time.UnixMilli(max(m.now.UnixMilli(), f.Created))
		}
		m.compact(0)
	}
	if stored := m.storedFloats("m"); stored != written {
		t.Errorf("%d of %d samples are stored", stored, written)
	}
}

func TestSampleBehindAStalenessMarkerStaysIgnored(t *testing.T) {
	m := newOldMonth(t, dropRule(time.Hour, nil))
	write := func(values ...float64) {
		s := scrape(m.r, []string{"m"}, m.first+1, 60_000, int64(len(values)))
		s[0].Samples.Values = values
		m.importAs(series.UnitDay, 1, s, series.Day(m.first), series.Day(m.first)+1)
	}
	write(math.Float64frombits(value.StaleNaN))
	m.compact(0)
	write(1, 2)
	m.compact(2, plan.RawInterleaved)
}
