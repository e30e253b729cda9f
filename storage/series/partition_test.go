package series

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
)

func TestObjectNames(t *testing.T) {
	const day = 20779 // 2026-11-22.
	long := strings.Repeat("k", 300)
	tests := map[string]struct{ got, want string }{
		"a flushed file":                    {ObjectName("default", "samples", day, 1, "__name__~8=3", 0, "ID"), "default/samples/2026-11-22/__name__~8=3/L0-ID.parquet"},
		"a week":                            {ObjectName("t", "aggregates-5m", day, 7, "__name__~8=3", 3, "ID"), "t/aggregates-5m/2026-11-22+7d/__name__~8=3/L3-ID.parquet"},
		"a partition without tags is named": {ObjectName("t", "exemplars", day, 1, "", 0, "ID"), "t/exemplars/2026-11-22/all/L0-ID.parquet"},
		"a day before the epoch":            {ObjectName("t", "samples", -1, 1, "", 0, "ID"), "t/samples/1969-12-31/all/L0-ID.parquet"},
	}
	for name, tt := range tests {
		if tt.got != tt.want {
			t.Errorf("%s: %s, want %s", name, tt.got, tt.want)
		}
		if !IsObjectName(tt.got) {
			t.Errorf("%s is taken for somebody else's", tt.got)
		}
	}
	for _, name := range []string{"AWSLogs/123456789012/report-1.csv", "reports/2026-11-22/all/L0-ID.csv", "default/samples/L0-ID.parquet", "tables/part/day=3/x/part-0.parquet"} {
		if IsObjectName(name) {
			t.Errorf("%s is taken for ours", name)
		}
	}
	name := ObjectName("t", "samples", day, 1, long, 0, "ID")
	for part := range strings.SplitSeq(name, "/") {
		if len(part) > 255 {
			t.Errorf("%d bytes between two slashes of %s", len(part), name)
		}
	}
	if other := ObjectName("t", "samples", day, 1, long+"x", 0, "ID"); other == name {
		t.Errorf("two long keys have the same name %s", name)
	}
}

func TestParseObjectName(t *testing.T) {
	for _, want := range []ObjectParts{
		{Tenant: "default", Kind: "samples", Day: 20779, Days: 1, Key: "__name__~8=3", ID: "ID"},
		{Tenant: "t", Kind: "aggregates-5m", Day: 20779, Days: 7, Key: "a=b,c=", Level: 3, ID: "01-X"},
		{Tenant: "t", Kind: "exemplars", Day: -1, Days: 1, ID: "ID"},
		{Tenant: "t", Kind: "samples", Day: 4_000_000, Days: 36524, Level: 7, ID: "ID"},
		{Tenant: "t", Kind: "samples", Day: -1_000_000, Days: 1, ID: "ID"},
		{Tenant: "team.a", Kind: "samples", Day: 1, Days: 1, ID: "ID"},
		{Tenant: "_catalog", Kind: "samples", Day: 1, Days: 1, ID: "ID"},
		{Tenant: "...", Kind: "samples", Day: 1, Days: 1, ID: "ID"},
		{Tenant: Tenant(strings.Repeat("*", 150)), Kind: "samples", Day: 1, Days: 1, ID: "ID"},
	} {
		name := ObjectName(want.Tenant, want.Kind, want.Day, want.Days, want.Key, want.Level, want.ID)
		if got, ok := ParseObjectName(name); !ok || got != want {
			t.Errorf("%s: %+v, %t", name, got, ok)
		}
		folder, _, _ := strings.Cut(name, "/")
		if strings.ContainsAny(folder, ".!*'()") || strings.HasPrefix(folder, "_") || len(folder) > 255 {
			t.Errorf("%s begins with what is not a tenant's", name)
		}
	}
	long := strings.Repeat("k", 300)
	if p, ok := ParseObjectName(ObjectName("t", "samples", 1, 1, long, 0, "ID")); !ok || !p.Short || !strings.HasPrefix(long, p.Key) {
		t.Errorf("a long key: %+v, %t", p, ok)
	}
	if _, ok := ParseObjectName("reports/x.csv"); ok {
		t.Error("a foreign name is parsed")
	}
}

func TestParseTenants(t *testing.T) {
	for text, want := range map[string]Tenant{
		"a": "a", "b|a": "a|b", "a|b|a": "a|b", "a|a": "a", "(team's)*_-.!": "(team's)*_-.!", strings.Repeat("x", 150): Tenant(strings.Repeat("x", 150)),
	} {
		if got, err := ParseTenants(text); err != nil || Tenant(got.String()) != want {
			t.Errorf("%s: %q, %v", text, got, err)
		}
	}
	for _, text := range []string{"", ".", "..", "a/b", `a\b`, "a b", "ü", "a\x00", "a|", "|", "a||b", "a|..", "__mimir_cluster", strings.Repeat("x", 151), "%2E", "~a"} {
		if got, err := ParseTenants(text); !errors.Is(err, ErrInvalid) {
			t.Errorf("%q is taken for %q: %v", text, got, err)
		}
	}
}

func TestTemplateKey(t *testing.T) {
	ls := labels.FromStrings("__name__", "up", "re~gion", "a,b=c/.d")
	tests := map[string]struct {
		template Template
		want     string
	}{
		"default": {DefaultTemplate(), fmt.Sprintf("__name__~8=%d", Bucket("up", 8))},
		"plain":   {Template{{Label: "re~gion"}}, "re%7Egion=a%2Cb%3Dc%2F%2Ed"},
		"both":    {Template{{Label: "nope"}, {Label: "__name__", Buckets: 2}}, fmt.Sprintf("nope=,__name__~2=%d", Bucket("up", 2))},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			if got := tt.template.Key(ls); got != tt.want {
				t.Errorf("%s, want %s", got, tt.want)
			}
		})
	}
}

// Pruning may keep too much, never too little.
func TestKeyMayMatchNeverHidesASeries(t *testing.T) {
	rng := seeded(t)
	values := []string{"", "a", "b", "c,d", "e=f", "g~2", "x%41", "ü/.."}
	templates := []Template{DefaultTemplate(), {{Label: "p"}}, {{Label: "p", Buckets: 3}, {Label: "q~"}}}
	pruned := 0
	for range 20000 {
		pick := func() string { return values[rng.IntN(len(values))] }
		ls := labels.FromStrings("__name__", "m"+pick(), "p", pick(), "q~", pick()).WithoutEmpty()
		name := []string{"__name__", "p", "q~"}[rng.IntN(3)]
		v := pick()
		if name == "__name__" {
			v = "m" + v
		}
		m, err := labels.NewMatcher(labels.MatchType(rng.IntN(4)), name, v)
		if err != nil {
			continue
		}
		key := templates[rng.IntN(len(templates))].Key(ls)
		may := KeyMayMatch(key, []*labels.Matcher{m})
		if !may {
			pruned++
		}
		if m.Matches(ls.Get(name)) && !may {
			t.Fatalf("%s in partition %s is hidden from %s", ls, key, m)
		}
	}
	if pruned == 0 {
		t.Error("nothing was pruned")
	}
}

func TestDay(t *testing.T) {
	for ts, want := range map[int64]int64{0: 0, DayMillis - 1: 0, DayMillis: 1, -1: -1, -DayMillis: -1, -DayMillis - 1: -2} {
		if got := Day(ts); got != want {
			t.Errorf("Day(%d) = %d, want %d", ts, got, want)
		}
	}
}
