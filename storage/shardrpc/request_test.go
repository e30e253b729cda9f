package shardrpc

import (
	"testing"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// Nodes of neighbouring versions ask each other: what a question has today it keeps.
func TestWireFormat(t *testing.T) {
	q := newRequest(kindSeries, "tenant", series.Query{
		Matchers: []*promlabels.Matcher{promlabels.MustNewMatcher(promlabels.MatchRegexp, "a", "b.*")}, MinT: 1, MaxT: 2, Newest: true,
	})
	q.Since, q.Groups, q.Label, q.NoSamples = []clock{{3, 4}}, 5, "l", true
	const want = `{"kind":"series","tenant":"tenant","matchers":[[{"type":2,"name":"YQ==","value":"Yi4q"}]],"min_time":1,"max_time":2,` +
		`"newest":true,"no_samples":true,"label":"l","since":[{"process":3,"time":4}],"groups":5}`
	if got := string(q.encode()); got != want {
		t.Errorf("%s, not %s", got, want)
	}
	if _, sets, err := parseRequest([]byte(want)); err != nil || len(sets) != 1 || sets[0][0].String() != `a=~"b.*"` {
		t.Errorf("%v, %v", sets, err)
	}
}
