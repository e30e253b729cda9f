package shardrpc

import (
	"context"
	"errors"
	"strings"
	"testing"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// Nodes of neighbouring versions ask each other: what a question has today it keeps.
func TestWireFormat(t *testing.T) {
	q := newRequest(kindSeries, "tenant", series.Query{
		Matchers: []*promlabels.Matcher{promlabels.MustNewMatcher(promlabels.MatchRegexp, "a", "b.*")}, MinT: 1, MaxT: 2, Newest: true,
	})
	q.Label, q.NoSamples = "l", true
	q.Windows, q.WindowsSince = []Window{{Groups: 5, MinT: 6, MaxT: 7}}, clock{3, 4}
	const want = `{"kind":"series","tenant":"tenant","matchers":[[{"type":2,"name":"YQ==","value":"Yi4q"}]],"min_time":1,"max_time":2,` +
		`"newest":true,"no_samples":true,"label":"l",` +
		`"windows":[{"groups":5,"min_time":6,"max_time":7}],"windows_since":{"process":3,"time":4}}`
	if got := string(q.encode()); got != want {
		t.Errorf("%s, not %s", got, want)
	}
	released := strings.Replace(want, "{", `{"protocol":2,`, 1) // Release 0.11.0 adds this field.
	parsed, err := parseRequest([]byte(released))
	if err != nil {
		t.Fatal(err)
	}
	if sets, err := parsed.compile(); err != nil || len(sets) != 1 || sets[0][0].String() != `a=~"b.*"` {
		t.Errorf("%v, %v", sets, err)
	}
}

// cannedShard responds to every request with the same parts.
type cannedShard struct{ parts [][]byte }

func (s *cannedShard) Turns() uint64 { return 0 }

func (s *cannedShard) Ask(_ context.Context, body []byte, fn func([]byte) error) (err error) {
	_, err = parseRequest(body)
	for _, part := range s.parts {
		err = errors.Join(err, fn(part))
	}
	return err
}

func TestOnlyReadsNeedAHeader(t *testing.T) {
	for name, tt := range map[string]struct {
		parts [][]byte
		want  error
	}{
		"a header":      {parts: [][]byte{header{}.encode(), []byte("{}")}},
		"no parts":      {want: errNoHeader},
		"an empty part": {parts: [][]byte{{}}, want: errNoHeader},
		"only JSON":     {parts: [][]byte{[]byte("{}")}, want: errNoHeader},
	} {
		shard := &cannedShard{parts: tt.parts}
		if err := Probe(t.Context(), shard); !errors.Is(err, tt.want) {
			t.Errorf("%s: a probe returned %v, want %v", name, err, tt.want)
		}
	}
	if err := FlushAll().Send(t.Context(), &cannedShard{}); err != nil {
		t.Errorf("a flush returned %v", err)
	}
}
