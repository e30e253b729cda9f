package sqlrows

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/promql"
	"herringbone/sql"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/manifest"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// mark is in the labels of hidden series, and in no statement.
const mark = "classified"

// tappedRig is a rig whose only worker is tapped.
type tappedRig struct {
	*rig
	tap    *tap
	bucket *remoteRig // nil if the files are local.
	rng    *rand.Rand
}

func locallyAndInABucket(t *testing.T, test func(*testing.T, tappedRig)) {
	t.Parallel()
	for _, storage := range []string{"local", "bucket"} {
		t.Run(storage, func(t *testing.T) {
			t.Parallel()
			r := tappedRig{tap: &tap{t: t}, rng: seed.Rand(t)}
			setup := rigSetup{workers: r.tap.install}
			if storage == "local" {
				r.rig = setup.open(t, nil)
			} else {
				r.bucket = setup.openRemote(t, 1<<30)
				r.rig = r.bucket.rig
			}
			test(t, r)
		})
	}
}

// extraFilters narrows the filter of a token as a request does.
func (r *rig) extraFilters(token restrict.Filter, selectors ...string) restrict.Filter {
	f, err := promql.NarrowFilter(token, url.Values{"extra_filters[]": selectors})
	if err != nil {
		r.t.Fatal(err)
	}
	return f
}

func (r *rig) filter(selectors ...string) restrict.Filter {
	return r.extraFilters(restrict.Filter{}, selectors...)
}

// askRestricted checks the rows of a restricted statement, and that its worker gets no mark. It returns the worker's files.
func (r tappedRig) askRestricted(request sql.Request, want []string) map[string][]byte {
	r.t.Helper()
	got := r.mustAsk(request)
	given, files := r.tap.take()
	if i := bytes.Index(given, []byte(mark)); i >= 0 {
		r.t.Errorf("%s with %s: the worker was given %.40q", request.SQL, request.Filter, given[i:])
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("%s with %s: got %d rows %.200s, want %d rows %.200s", request.SQL, request.Filter, len(got), fmt.Sprint(got), len(want), fmt.Sprint(want))
	}
	return files
}

// askUnrestricted leaves marks in the worker and in shared files, and checks that the tap can find them.
func (r tappedRig) askUnrestricted(statement string) []string {
	r.t.Helper()
	rows := r.mustAsk(sql.Request{SQL: statement})
	if given, _ := r.tap.take(); !bytes.Contains(given, []byte(mark)) || len(rows) == 0 {
		r.t.Fatalf("%s reads no hidden series, or returns no rows", statement)
	}
	return rows
}

func jobSeries(job, zone string) labels.Labels {
	return labels.FromStrings("__name__", "c", "job", job, "Zone", zone)
}

// plantMarks writes overlapping files, aggregates, a delete and unflushed rows. The jobs shop and web are not hidden.
func (r tappedRig) plantMarks() {
	all := []labels.Labels{
		labels.FromStrings("__name__", "c", "Zone", mark+"-without-job"),
		labels.FromStrings("__name__", "c", "job", "billing", mark+"_label", "x"),
		labels.FromStrings("__name__", mark+"_metric", "job", "billing"),
	}
	for i := range 4 {
		all = append(all, jobSeries([]string{"shop", "web"}[i%2], fmt.Sprintf("%c%d", 'a'+r.rng.IntN(26), i)))
		all = append(all, jobSeries("billing", fmt.Sprintf("%c%d-%s", 'a'+r.rng.IntN(26), i, mark)))
	}
	for d := range int64(2) {
		r.writeNoise(r.rng, start+d*day, day, 6000, all...)
	}
	r.downsample(1, hour, false)
	r.writeNoise(r.rng, start, day, 100, all...)
	// A view lists the values of Zone for which this delete hides rows.
	r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchRegexp, "Zone", ".+")}, MinT: start, MaxT: start + 1 + r.rng.Int64N(day/9)})
	r.writeNoise(r.rng, start+2*day, day, 6000, all...) // 24,000 permitted rows are too many to send to the worker.
}

func TestRestrictedWorkerGetsNoHiddenSeries(t *testing.T) {
	locallyAndInABucket(t, func(_ *testing.T, r tappedRig) {
		r.plantMarks()
		filters := []restrict.Filter{
			r.filter(`{job=~"shop|web"}`),
			r.filter(`{job="shop"}`, `{job=~"w.*",Zone!=""}`),
			r.extraFilters(r.filter(`{job!="billing"}`), `{job=~".+"}`, `{job="billing"}`),
		}
		const digest = "SELECT count(*), bit_xor(hash(time, value, job, Zone)) "
		for i, c := range []struct{ table, statement string }{
			{"c", digest + "FROM %s"},
			{"samples", digest + "FROM %s"},
			{`"c@1h"`, "SELECT time, sum, job, Zone FROM %s WHERE time > '2026-01-02' AND time < '2026-01-03' ORDER BY ALL"},
			{"c", digest + "FROM %s WHERE time >= '2026-01-03'"},                                // Many unflushed rows.
			{"c", digest + "FROM %s WHERE time >= '2026-01-03 23:00:00'"},                       // Few unflushed rows.
			{"c", digest + "FROM %s WHERE time BETWEEN '2026-01-02' AND '2026-01-02 01:00:00'"}, // Read by index.
			{"c", digest + "FROM (FROM %s ORDER BY time DESC LIMIT 30000)"},                     // Several steps.
			{"c", "SELECT time, value FROM %s ORDER BY time, Zone LIMIT 5"},
			{"c", "SELECT job IN ('shop', 'web') FROM %s LIMIT 5"},
			{"c", "SELECT Zone, last(value, time) FROM %s GROUP BY Zone ORDER BY Zone"},
			{"c", "SELECT count(*) FROM %s WHERE Zone NOT LIKE '%%_'"}, // Extracts without rows.
		} {
			// The node cannot select series by this condition.
			want := r.askUnrestricted(strings.Replace(fmt.Sprintf(c.statement, "(FROM "+c.table+" WHERE length(job) < 5)"), "Zone NOT", "lower(Zone) NOT", 1))
			for k := range tier.Size(1, 2, 6) {
				if r.bucket != nil && r.rng.IntN(2) == 0 {
					r.bucket.cold(func() {})
				}
				r.askRestricted(sql.Request{SQL: fmt.Sprintf(c.statement, c.table), Filter: filters[(i+k)%3], Scan: (i+k)%2 == 0}, want)
			}
		}
		// On a whole file, this fails with an error that quotes a hidden value.
		const quoting = "SELECT count(strftime(now(), replace(Zone, '-', '%!'))) FROM c WHERE time::date = '2026-01-02'"
		r.askRestricted(sql.Request{SQL: quoting, Filter: filters[0]}, []string{"24000"})
		r.askRestricted(sql.Request{SQL: "SELECT DISTINCT table_name FROM information_schema.tables, system.metrics, system.labels, system.columns k(a) WHERE table_name LIKE 'c%1h'", Filter: filters[1]}, []string{"c@1h"})
	})
}

// manySeries returns n series of the job shop, in file order.
func manySeries(n int) (all []labels.Labels) {
	for i := range n {
		all = append(all, jobSeries("shop", fmt.Sprintf("%06d", i)))
	}
	return all
}

func TestLargeSelectionIsSeveralExtracts(t *testing.T) {
	locallyAndInABucket(t, func(t *testing.T, r tappedRig) {
		own := manySeries(tier.Size(9_000, 57_000, 120_000))
		first, last := jobSeries("billing", "0-"+mark), jobSeries("web", "z-"+mark)
		r.writeNoise(r.rng, start, day, 1, append(own, first, last)...)
		r.flush()

		// The two restrictions differ only in the last series of the file.
		count := sql.Request{SQL: "SELECT count(*) FROM c", Scan: true, Filter: r.filter(`{job=~"shop|web"}`)}
		if got := r.mustAsk(count); got[0] != fmt.Sprint(len(own)+1) {
			t.Errorf("got %v rows with the last series", got)
		}
		r.tap.take()
		count.Filter = r.filter(`{job="shop"}`)
		if files := r.askRestricted(count, []string{fmt.Sprint(len(own))}); len(files) < 2 {
			t.Errorf("the selection is in %d files", len(files))
		}
		if r.bucket != nil {
			before := r.bucket.cachedExtracts()
			r.askRestricted(count, []string{fmt.Sprint(len(own))})
			if len(before) == 0 || !maps.Equal(before, r.bucket.cachedExtracts()) {
				t.Error("the repeated statement copied its rows again")
			}
		}

		// Deletes and overwrites apply by file, however many extracts it has.
		for _, gone := range []labels.Labels{own[len(own)-1], own[1]} {
			r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "Zone", gone.Get("Zone"))}, MinT: start, MaxT: start})
			r.writeNoise(r.rng, start, day, 2, first, own[0], own[1], own[len(own)-2], own[len(own)-1])
		}
		r.flush()
		count.SQL = "SELECT count(*), bit_xor(hash(time, value, Zone)) FROM c WHERE length(job) = 4"
		r.askRestricted(count, r.askUnrestricted(count.SQL))
	})
}

func TestWholeFileOnlyIfAllSeriesArePermitted(t *testing.T) {
	locallyAndInABucket(t, func(t *testing.T, r tappedRig) {
		for d, other := range []labels.Labels{
			jobSeries("web", "b"), // Only this file is permitted.
			labels.FromStrings("__name__", mark),
			jobSeries("deleted", mark),
			jobSeries("later", mark),
		} {
			r.write(point{jobSeries("shop", "a"), start + int64(d)*day, 1}, point{other, start + int64(d)*day + day/2, 1})
		}
		r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "job", "deleted")}, MinT: start, MaxT: start + 9*day})
		request := sql.Request{SQL: "SELECT count(*) FROM c WHERE time <= '2026-01-04'", Scan: true, Filter: r.filter(`{job="shop"}`, `{Zone="b"}`)}
		given := map[[32]byte]bool{}
		for _, file := range r.askRestricted(request, []string{"5"}) {
			given[sha256.Sum256(file)] = true
		}
		for f := range r.store.Snapshot().All() {
			if given[f.SHA256] != (f.Day == start/day) {
				t.Errorf("the file of day %d was given whole: %t", f.Day-start/day, given[f.SHA256])
			}
		}
	})
}

func TestRestrictedPreviewCopiesLittle(t *testing.T) {
	locallyAndInABucket(t, func(t *testing.T, r tappedRig) {
		r.writeNoise(r.rng, start, day, 10_000, append(manySeries(25), jobSeries("billing", mark))...)
		r.flush()
		copied := func(statement string) (bytes int) {
			request := sql.Request{SQL: statement, Filter: r.filter(`{job="shop"}`), Whole: true}
			want := r.mustAsk(request)
			r.tap.take()
			request.Whole = false
			for _, file := range r.askRestricted(request, want) {
				bytes += len(file)
			}
			return bytes
		}
		if first, later := copied("FROM c LIMIT 5"), copied("FROM c WHERE Zone::INT = 24 LIMIT 5"); first > later/2 {
			t.Errorf("the first rows needed %d bytes, and the last series %d", first, later)
		}
	})
}

// The label file_index is always stored in the map of labels without a column.
func TestRestrictedHistogramsStartTimesAndExemplars(t *testing.T) {
	locallyAndInABucket(t, func(t *testing.T, r tappedRig) {
		b := &series.Batch{}
		for _, job := range []string{"shop", mark} {
			key := series.AppendKey(nil, labels.FromStrings("__name__", "c", "job", job, "file_index", job))
			b.Entries = append(b.Entries, series.Entry{Key: key, Samples: 1, Histograms: 1, Exemplars: 1})
			b.Samples = append(b.Samples, series.Sample{T: start + 2, V: 1, Start: start})
			b.Histograms = append(b.Histograms, series.Histogram{T: start + 3, H: &histogram.Histogram{Count: 2, ZeroCount: 2, Sum: 0.5}})
			b.Exemplars = append(b.Exemplars, series.Exemplar{T: start + 2, V: 1, Labels: labels.FromStrings("trace", job)})
		}
		if w, err := r.store.Append(t.Context(), tenant, b); err != nil || len(w.Rejected) > 0 {
			t.Fatal(err, w.Rejected)
		}
		r.flush()
		for _, statement := range []string{
			"SELECT value, count, sum, start_time, file_index FROM c WHERE length(job) = 4 ORDER BY time",
			"FROM exemplars WHERE labels['job'] = 'shop'",
		} {
			r.askRestricted(sql.Request{SQL: statement, Scan: true, Filter: r.filter(`{file_index="shop"}`)}, r.askUnrestricted(statement))
		}
	})
}

// The directory of a file has the values of its partition labels.
func TestRestrictedErrorNamesNoDirectory(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.write(point{jobSeries("shop", "a"), start, 1}, point{jobSeries("billing", mark), start, 1})
	r.flush()
	r.write(point{jobSeries("shop", "a"), time.Now().UnixMilli(), 1}) // The columns are found without the file.
	f := slices.Collect(r.store.Snapshot().All())[0]
	path, err := r.objects.Path(f.Name)
	if err := errors.Join(err, os.Remove(path)); err != nil {
		t.Fatal(err)
	}
	_, err = r.ask(sql.Request{SQL: "FROM c", Filter: r.filter(`{job="shop"}`)})
	if err == nil || !strings.Contains(err.Error(), f.ID) || strings.Contains(err.Error(), "/") {
		t.Errorf("got %v", err)
	}
}

// An extract can have no rows, because the index has only the first and last time of each series.
func TestEmptyExtractAmongOthers(t *testing.T) {
	t.Parallel()
	rng, r := seed.Rand(t), newRig(t, nil)
	r.writeNoise(rng, start, day, 2, manySeries(9_000)...)
	r.writeNoise(rng, start, day, 24, jobSeries("shop", "z"), jobSeries("billing", mark))
	r.flush()
	got := r.mustAsk(sql.Request{SQL: "SELECT Zone FROM c WHERE time = '2026-01-01 01:00:00'", Scan: true, Filter: r.filter(`{job="shop"}`)})
	if !slices.Equal(got, []string{"z"}) {
		t.Errorf("got %v", got)
	}
}

func TestSortedRestrictedResultReleasesExtracts(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const days, samples = 3, 110_000 // An extract has about 850 kB. The windows have one and two of them.
	r := newRemoteRig(t, 64<<10, 1)
	r.fill(seed.Rand(t), days, 2, samples)
	r.free.Store(smallHeadroom + 2<<20)
	if rows := r.mustAsk(sql.Request{SQL: "SELECT value > 2 FROM m ORDER BY time", Filter: r.filter(`{pod="pod-0"}`)}); len(rows) != days*samples {
		t.Errorf("got %d rows, want %d", len(rows), days*samples)
	}
}

func TestRestrictedStatementOnAFullDisk(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	r := newRemoteRig(t, 1<<30, 1)
	r.fill(seed.Rand(t), 2, 12, 130_000) // More than a small statement may write.
	request := sql.Request{SQL: "SELECT count(*) FROM m", Filter: r.filter(`{pod!="pod-0"}`)}
	fails := func(free int64, class error, advice string) {
		t.Helper()
		r.free.Store(free)
		if _, err := r.ask(request); !errors.Is(err, class) || !strings.Contains(err.Error(), "not enough free disk space") || !strings.Contains(err.Error(), advice) {
			t.Errorf("with %d bytes free: got %v, want %v", free, err, class)
		}
	}
	fails(smallHeadroom, series.ErrOverload, "add space")
	r.free.Store(testDisk)
	other, err := r.engine.Run(t.Context(), tenant, sql.Request{SQL: "SELECT 1"}) // It holds only space for spilling.
	if err != nil {
		t.Fatal(err)
	}
	fails(headroom, series.ErrOverload, "other SQL queries")
	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	fails(headroom, series.ErrLimit, "add space")
	r.free.Store(headroom + 64<<20)
	r.mustAsk(request)
}

func TestRestrictedScanNeedsBoundedMemory(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	memoryBudget, err := budget.NewBudget(budget.BudgetOptions{Size: 64 << 20, Wait: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) {
		o.Memory = memoryBudget
		o.Gate = limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &limits.Limits{MemoryPerQuery: 10 << 20} }})
	})
	r.writeNoise(seed.Rand(t), start, day, 20, append(manySeries(20_000), jobSeries("billing", mark))...)
	r.flush()
	if got := r.mustAsk(sql.Request{SQL: "SELECT count(*) FROM c", Filter: r.filter(`{job="shop"}`)}); got[0] != "400000" || memoryBudget.Reserved() != 0 {
		t.Errorf("got %v rows, and %d bytes are still reserved", got, memoryBudget.Reserved())
	}
}
