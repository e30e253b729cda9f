package promql

import (
	"bytes"
	"testing"

	jsoniter "github.com/json-iterator/go"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/seed"
)

// TestStreamedStrings compares the short ways of writing strings and label sets with what
// the encoder of Prometheus' API writes.
func TestStreamedStrings(t *testing.T) {
	rng := seed.Rand(t)
	pieces := []string{"a", "job", " ", "~", "\x7f", "\n", `"`, `\`, "<", ">", "&", "ü", "\u2028", "\xff", "\x00", "http://x/y?z=1"}
	random := func() (text string) {
		for range rng.IntN(5) {
			text += pieces[rng.IntN(len(pieces))]
		}
		return text
	}
	for range 5_000 {
		text, ls := random(), labels.FromStrings(random(), random(), random(), random())
		if got, want := written(func(s jsonStream) { s.data([]string{text}) }), written(func(s jsonStream) { s.WriteVal([]string{text}) }); got != want {
			t.Fatalf("%q is written %s, not %s", text, got, want)
		}
		if got, want := written(func(s jsonStream) { s.labels(&ls) }), written(func(s jsonStream) { s.WriteVal(ls) }); got != want {
			t.Fatalf("%v are written %s, not %s", ls, got, want)
		}
	}
}

func written(write func(jsonStream)) string {
	var b bytes.Buffer
	s := jsonStream{jsoniter.NewStream(jsoniter.ConfigCompatibleWithStandardLibrary, &b, 64)}
	write(s)
	_ = s.Flush() // Into memory.
	return b.String()
}
