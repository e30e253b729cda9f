package sqlrows

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/sql/httpapi"
	"herringbone/storage"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// tenants is SQL over a store of several tenants; a header names the tenant.
type tenants struct {
	*rig
	handler http.Handler
}

// newTenants makes it; wrap, if not nil, is put between SQL and the store.
func newTenants(t *testing.T, wrap func(*storage.Store) sql.Store) *tenants {
	t.Helper()
	r := newRig(t, func(r *rig, o *sql.EngineOptions) {
		if wrap != nil {
			o.Store = wrap(r.store)
		}
	})
	h, err := httpapi.New(httpapi.Options{Engine: r.engine, Tenant: func(r *http.Request) (series.Tenant, error) {
		return series.ParseTenant(r.Header.Get("X-Tenant"))
	}})
	if err != nil {
		t.Fatal(err)
	}
	return &tenants{r, h}
}

func (s *tenants) append(tenant series.Tenant, metric string, value float64) {
	s.t.Helper()
	ls := labels.FromStrings("__name__", metric, "owner", string(tenant))
	b := &series.Batch{
		Entries: []series.Entry{{Key: series.AppendKey(nil, ls), Samples: 1}},
		Samples: []series.Sample{{T: time.Now().UnixMilli(), V: value}},
	}
	if _, err := s.store.Append(s.t.Context(), tenant, b); err != nil {
		s.t.Fatal(err)
	}
}

func (s *tenants) ask(tenant, statement string, option ...string) (int, string) {
	r := httptest.NewRequest(http.MethodGet, "/api/v1/sql?format=csv&query="+url.QueryEscape(statement)+strings.Join(option, ""), nil)
	r.Header.Set("X-Tenant", tenant)
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, r)
	body, _ := io.ReadAll(w.Body)
	return w.Code, string(body)
}

// TestSQLTenants: a tenant sees its own rows, tables, files and statements and
// nobody else's, in memory and in files.
func TestSQLTenants(t *testing.T) {
	s := newTenants(t, nil)
	for _, layout := range []string{"in memory", "in files"} {
		for i, tenant := range []series.Tenant{"crimson", "azure"} {
			s.append(tenant, "shared", float64(i+1))
			s.append(tenant, "only_"+string(tenant), float64(i+1))
		}
		if layout == "in files" {
			if err := s.store.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for i, tenant := range []string{"crimson", "azure"} {
			other := []string{"azure", "crimson"}[i]
			for _, table := range []string{"shared", "samples"} {
				if code, text := s.ask(tenant, "SELECT DISTINCT owner, value FROM "+table); code != http.StatusOK || text != fmt.Sprintf("owner,value\r\n%s,%d.0\r\n", tenant, i+1) && text != fmt.Sprintf("owner,value\r\n%s,%d\r\n", tenant, i+1) {
					t.Errorf("%s: %s of %s: %d %q", layout, table, tenant, code, text)
				}
			}
			if code, text := s.ask(tenant, "SELECT * FROM only_"+other); code != http.StatusBadRequest || strings.Contains(text, "owner") {
				t.Errorf("%s: the other's table: %d %s", layout, code, text)
			}
			for _, statement := range []string{
				"SHOW TABLES", "SELECT * FROM system.metrics", "SELECT * FROM system.files", "SELECT * FROM system.partitions", "SELECT * FROM information_schema.columns",
				"SELECT * FROM samples", "EXPLAIN VERBOSE SELECT * FROM samples",
			} {
				if code, text := s.ask(tenant, statement); code != http.StatusOK || strings.Contains(text, other) {
					t.Errorf("%s: %s for %s: %d %s", layout, statement, tenant, code, text)
				}
			}
		}
	}
	s.ask("crimson", "SELECT 'a secret of crimson'")
	if code, text := s.ask("azure", "SELECT sql FROM system.queries"); code != http.StatusOK || strings.Contains(text, "secret of crimson") || !strings.Contains(text, "only_crimson") {
		t.Errorf("statements that azure sees: %d %s", code, text)
	}
}

// TestOddTenants: names that mean something in a path, a pattern or a list of objects are names like others.
func TestOddTenants(t *testing.T) {
	tier.In(t, tier.Normal)
	s := newTenants(t, nil)
	names := []series.Tenant{"...", "_catalog", "team's(a)", "*", "2A", series.Tenant(strings.Repeat("!", 150)), "A", "a"}
	for i, name := range names {
		s.append(name, "m", float64(i))
	}
	for _, layout := range []string{"in memory", "in files"} {
		if layout == "in files" {
			if err := s.store.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for i, name := range names {
			if code, text := s.ask(string(name), "SELECT value::INTEGER AS v FROM m"); code != http.StatusOK || text != fmt.Sprintf("v\r\n%d\r\n", i) {
				t.Errorf("%s: %s: %d %q, want %d", layout, name, code, text, i)
			}
		}
	}
}

// flushing is a store in which a flush comes just before or just after SQL looks
// at memory.
type flushing struct {
	*storage.Store
	before, after bool
}

func (f *flushing) Unflushed(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	if q.MinT > q.MaxT { // The statement's initial check reads nothing, so a flush here would test nothing.
		return f.Store.Unflushed(ctx, t, q)
	}
	if f.before {
		if err := f.Flush(ctx); err != nil {
			return nil, err
		}
	}
	set, err := f.Store.Unflushed(ctx, t, q)
	if f.after && err == nil {
		err = f.Flush(ctx)
	}
	return set, err
}

// TestSQLWhileMemoryBecomesFiles: a sample in motion is seen once, wherever the
// flush comes: memory is looked at before the catalog, and what is then in both is
// deduplicated.
func TestSQLWhileMemoryBecomesFiles(t *testing.T) {
	for name, wrapper := range map[string]*flushing{"before": {before: true}, "after": {after: true}} {
		s := newTenants(t, func(st *storage.Store) sql.Store { wrapper.Store = st; return wrapper })
		for i := range 6 {
			s.append("crimson", "moving", float64(i))
			option := []string{"", "&indexed=false"}[i%2]
			want := fmt.Sprintf("n,most\r\n%d,%d", i+1, i)
			if code, text := s.ask("crimson", "SELECT count(*) AS n, max(value) AS most FROM moving", option); code != http.StatusOK || !strings.HasPrefix(text, want) {
				t.Errorf("flush %s: after %d writes: %d %q", name, i+1, code, text)
			}
		}
	}
}

// TestSQLExemplars: exemplars are a table, in memory and in files.
func TestSQLExemplars(t *testing.T) {
	s := newTenants(t, nil)
	ls := labels.FromStrings("__name__", "asked_total", "path", "/a")
	at := time.Now().UnixMilli()
	b := &series.Batch{
		Entries:   []series.Entry{{Key: series.AppendKey(nil, ls), Samples: 1, Exemplars: 1}},
		Samples:   []series.Sample{{T: at, V: 1}},
		Exemplars: []series.Exemplar{{T: at, V: 0.25, Labels: labels.FromStrings("trace_id", "4bf92f")}},
	}
	if _, err := s.store.Append(t.Context(), "crimson", b); err != nil {
		t.Fatal(err)
	}
	for _, layout := range []string{"in memory", "in files"} {
		if layout == "in files" {
			if err := s.store.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		code, text := s.ask("crimson", "SELECT e.exemplar_labels['trace_id'] AS trace, e.labels['path'] AS path, e.value, a.value AS v FROM exemplars e JOIN asked_total a USING (time) WHERE e.__name__ = 'asked_total'")
		if code != http.StatusOK || text != "trace,path,value,v\r\n4bf92f,/a,0.25,1\r\n" {
			t.Errorf("%s: %d %q", layout, code, text)
		}
		if code, text := s.ask("azure", "SELECT count(*) AS n FROM exemplars"); code != http.StatusOK || text != "n\r\n0\r\n" {
			t.Errorf("%s, another tenant: %d %q", layout, code, text)
		}
	}
}

func TestSQLExemplarsObeyQueryLimits(t *testing.T) {
	const count = 5000
	limit := &limits.Limits{RangePerQuery: time.Hour, MemoryPerQuery: 512 << 10}
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) {
		o.Gate = limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return limit }})
		var err error
		if o.Memory, err = budget.NewBudget(budget.BudgetOptions{Size: 64 << 20, Wait: time.Second}); err != nil {
			t.Fatal(err)
		}
	})
	b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, series1()), Samples: 1, Exemplars: count}}, Samples: []series.Sample{{T: start, V: 1}}}
	for i := range int64(count) {
		b.Exemplars = append(b.Exemplars, series.Exemplar{T: start + i, Labels: labels.FromStrings("trace_id", "a")})
	}
	if _, err := r.store.Append(t.Context(), tenant, b); err != nil {
		t.Fatal(err)
	}
	first := func(n int64) string {
		at := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano) }
		return fmt.Sprintf("SELECT count(*) FROM exemplars WHERE time >= '%s' AND time < '%s'", at(start), at(start+n))
	}
	for statement, want := range map[string]string{"SELECT count(*) FROM exemplars": "range_per_query", first(count): "memory_per_query"} {
		if _, err := r.ask(sql.Request{SQL: statement}); !errors.As(err, new(*budget.TooLargeError)) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", statement, err, want)
		}
	}
	r.counts("within the limits", map[string]string{first(10): "10"})
	r.mustAsk(sql.Request{SQL: "DESCRIBE exemplars"})
}
