package syntax

import (
	"slices"
	"testing"

	"herringbone/internal/tier"
)

// A denied function is inserted after every token of statements of every form. Each result must be rejected.
func TestNoPlaceHidesAFunction(t *testing.T) {
	statements := append([]string{"select lag(x, 1, 0) over (), lead(x, 1, 0 order by y) over ()"}, accepted...)
	for _, text := range statements[:tier.Size(3, 12, len(statements))] {
		w := wordsOf(text)
		for i, token := range w.Tokens {
			for _, insert := range []string{", sleep_ms(1)", "(sleep_ms(1))", "[sleep_ms(1)]", " filter (where sleep_ms(1))", " order by sleep_ms(1)"} {
				changed := text[:token.End] + insert + text[token.End:]
				if _, err := parse(t, changed, nil); err == nil && !w.parserDiscards(i, insert) {
					t.Errorf("accepted: %s", changed)
				}
			}
		}
	}
}

// parserDiscards reports whether insert, after token i, is the ORDER BY of try or unpack. It never reaches the binder.
func (w words) parserDiscards(i int, insert string) bool {
	for open := range i {
		if slices.Contains([]string{"try", "unpack"}, w.Name(open-1)) && w.closing(open) > i {
			return insert == " order by sleep_ms(1)"
		}
	}
	return false
}
