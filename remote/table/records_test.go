package table

import (
	"slices"
	"testing"

	"herringbone/internal/seed"
)

func TestUnquotedLinesAgreeWithTheGeneralReader(t *testing.T) {
	rng := seed.Rand(t)
	const alphabet = "aaa1,,,;  \n\n\r\"\t"
	plainLines := 0
	for range 5000 {
		text := make([]byte, rng.IntN(20))
		for i := range text {
			text[i] = alphabet[rng.IntN(len(alphabet))]
		}
		general := records{text: text, delimiter: ",; \t"[rng.IntN(4)], more: rng.IntN(2) == 0}
		skipped, plain := general, general
		var want, got Row
		wantFields := 0
		if general.readAny(&want, &Options{}) {
			wantFields = len(want.Cells)
		}
		if fields := skipped.skip(); fields != wantFields || skipped.at != general.at || skipped.line != general.line {
			t.Fatalf("%q: skipped %d fields up to %d, want %d up to %d", text, fields, skipped.at, wantFields, general.at)
		}
		if !plain.readPlain(&got) {
			continue
		}
		plainLines++
		if !slices.Equal(got.Cells, want.Cells) || want.Err != nil || plain.at != general.at || plain.line != general.line {
			t.Fatalf("%q: read %v, want %v", text, got, want)
		}
	}
	if plainLines == 0 {
		t.Error("no line was plain")
	}
}
