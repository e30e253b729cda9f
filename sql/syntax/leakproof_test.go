package syntax

import "testing"

func TestLeakproof(t *testing.T) {
	params := Params{"1": 0.1, "2": "it's", "3": "\x00"}
	columns := map[string][2]string{"value": {"v", "DOUBLE"}, "job": {"j", "VARCHAR"}, "count": {"c", "BIGINT"}}
	for from, want := range map[string]string{
		"t where value > 5 and job::int > 0":         "(((v > 5)))",
		"t where -0.05 <= value":                     "(('-0.05'::DECIMAL(18, 2) <= v))",
		"t where value between $1 and 1e3":           "((v BETWEEN '0.1'::DOUBLE AND '1000.0'::DOUBLE))",
		"t where value in ('1.5', 2::double)":        "((v IN ('1.5', ((2)::DOUBLE))))",
		"t where job <> $2 or count is null":         "(((j <> 'it''s') OR (c IS NULL)))",
		"t where job like 'a%'":                      "((j LIKE 'a%'))",
		"t a, t b where a.value > 1 and b.value < 0": "(((v < 0)) OR ((v > 1)))",
		// Repeated conditions count once.
		"t a, t b, t c, t d, t e where a.value = 1 and b.value = 2 and c.value = 1 and d.value = 2 and e.value = 1": "(((v = 1)) OR ((v = 2)))",
		// Planning would be quadratic.
		"t a, t b, t c, t d, t e where a.value = 1 and b.value = 2 and c.value = 3 and d.value = 4 and e.value = 5": "",
		// These can fail or leak.
		"t where job = 1":            "",
		"t where job in ('a', 1)":    "",
		"t where job = $3":           "",
		"t where value = 'x'":        "",
		"t where value::tinyint > 1": "",
		"t where job like '%a_%a'":   "",
		// These need other rows too.
		"t":                                     "",
		"t where alias > 1":                     "",
		"t where value > 1 or length(job) = 1":  "",
		"t where not (value > 1 and job = 'a')": "",
		"t a, t b where a.value > 1":            "",
		"t a(value) where value > 1":            "",
		"t where value > 1 using sample 5":      "",
		"(select 1) a left join t on true where t.value is null":      "",
		"(select 1 x) a asof join t on x > t.value where t.value > 0": "",
	} {
		got := mustParse(t, "select 1 from "+from, params).Tables[0].Leakproof(params, func(name string) (string, string) { return columns[name][0], columns[name][1] })
		if got != want {
			t.Errorf("%s: got %s, want %s", from, got, want)
		}
	}
}
