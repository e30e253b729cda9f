package duck

import (
	"errors"
	"fmt"
	"slices"
	"testing"
)

// The arguments listed for a function are those for which DuckDB 1.5.6 failed.
func TestMathFunctionsFailOutsideTheirDomain(t *testing.T) {
	i := open(t, Options{})
	infinities := []string{"inf", "-inf"}
	outsideUnit := append([]string{"1.0000000000000002", "-2"}, infinities...)
	for name, undefined := range map[string][]string{
		"acos": outsideUnit, "asin": outsideUnit, "atanh": outsideUnit, "sin": infinities, "cos": infinities, "tan": infinities,
		"cot": {"0", "inf", "-inf"}, "gamma": {"0"}, "lgamma": {"0"}, "sqrt": {"-1", "-2", "-inf"},
	} {
		for _, x := range append([]string{"0", "0.5", "1", "-1", "nan"}, outsideUnit...) {
			from := fmt.Sprintf(" FROM (SELECT unnest(['%s'::DOUBLE]) AS x)", x)
			want := "system.main." + name + "(x)"
			if slices.Contains(undefined, x) {
				want = "NULL"
				var failure *Error
				if _, err := query(i, "SELECT "+name+"(x)"+from, Params{}); !errors.As(err, &failure) || failure.Class != OutOfRange {
					t.Errorf("%s(%s): got %v, want an out of range error", name, x, err)
				}
			}
			if got := rows(t, i, fmt.Sprintf("SELECT (TRY(%s(x)) IS NOT DISTINCT FROM %s)::VARCHAR%s", name, want, from)); got[0] != "true" {
				t.Errorf("TRY(%s(%s)) is not %s", name, x, want)
			}
		}
	}
}

func TestCommonWordsCreateNoMathMacros(t *testing.T) {
	i := open(t, Options{})
	before := len(i.created)
	rows(t, i, "SELECT 'instance, using, cost'")
	if len(i.created) != before {
		t.Errorf("created %d macros, want none", len(i.created)-before)
	}
}
