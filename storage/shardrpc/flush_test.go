package shardrpc

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

type flushRecorder struct {
	Replica
	calls []string
}

func (f *flushRecorder) FlushForDelete(_ context.Context, t series.Tenant, r series.TimeRange, deletes []Delete) error {
	f.calls = append(f.calls, fmt.Sprint(t, r, deletes))
	return nil
}

func TestFlushForSeveralDeletes(t *testing.T) {
	times := series.TimeRange{MinT: 1, MaxT: 2}
	var deletes []Delete
	for _, name := range []string{"a", "b", "c"} {
		deletes = append(deletes, Delete{ID: "id-" + name, Matchers: []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, name)}})
		req, peer := FlushForDelete("t", times, deletes...).request, &flushRecorder{}
		err := Serve(t.Context(), peer, nil, nil, req.encode(), nil)
		if want := fmt.Sprint(series.Tenant("t"), times, deletes); err != nil || len(peer.calls) != 1 || peer.calls[0] != want {
			t.Errorf("got %v, want %s: %v", peer.calls, want, err)
		}

		selectors, err := req.compile()
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range deletes {
			if !series.Matches(labels.FromStrings(labels.MetricName, d.Matchers[0].Value), selectors[0]) {
				t.Errorf("a node that reads only the first selector does not flush for %v", d)
			}
		}

		req.Deletes = append(req.Deletes, "without a selector")
		if err := Serve(t.Context(), peer, nil, nil, req.encode(), nil); !errors.Is(err, series.ErrInvalid) {
			t.Errorf("with too many IDs: %v", err)
		}
	}
}
