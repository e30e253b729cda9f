package e2e

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

// TestReplicaLabelInRemoteRead checks that the rule for the replica label follows a reload, and that SQL and deletes do not have it.
func TestReplicaLabelInRemoteRead(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, "")
	n.startReady()
	at := hoursAgo(t, 1).UnixMilli()
	n.mustSend(protocolOne, []sent{{labels: labels.FromStrings("__name__", "load", "cluster", "europe"), points: []point{floatPoint(at, 1)}}})
	n.mustSend(protocolOne, []sent{{labels: labels.FromStrings("__name__", "load", "replica", "other"), points: []point{floatPoint(at, 1)}}})
	wantSeries := func(when string, want int) {
		t.Helper()
		found, err := n.readSamples(at, at, everything, labels.MustNewMatcher(labels.MatchEqual, "replica", "a"))
		if err != nil || len(found) != want {
			t.Errorf("%s, remote read returns %d series, want %d; error %v", when, len(found), want, err)
		}
	}
	wantSeries("without the tracker", 0)

	n.configure(func(string) string { return "remote_write: {ha_tracker: {enabled: true, replica_label: replica}}\n" })
	n.mustDo(http.MethodPost, "/-/reload", "", "")
	wantSeries("with the tracker", 1)
	if got := n.count("load WHERE replica = 'a'"); got != "0" {
		t.Errorf("SQL selects %s samples by the replica label", got)
	}
	n.mustDo(http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]="+url.QueryEscape(`load{replica="a"}`), "", "")
	wantSeries("after a delete by the replica label", 1)
}
