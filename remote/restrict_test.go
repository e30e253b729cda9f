package remote

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"
	"github.com/prometheus/prometheus/prompb"

	"herringbone/remote/pipeline"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

func filterBy(kind labels.MatchType, name, value string) restrict.Filter {
	return restrict.New([]*labels.Matcher{labels.MustNewMatcher(kind, name, value)})
}

func restrictTo(h *handler, name, value string) {
	f := filterBy(labels.MatchEqual, name, value)
	h.opts.Filter = func(context.Context) (restrict.Filter, error) { return f, nil }
}

func TestOnlyTokensForAWholeClusterJoinItsElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPairNode(t, newBallot())
		restrictTo(n.handler, "__name__", "up")
		wantStatus(t, "a token for a part of the cluster, in its own election", n.send(t, "eu", "b"), 204)
		restrictTo(n.handler, "cluster", "us")
		wantStatus(t, "a token for another cluster", n.send(t, "eu", "b"), 400)
		restrictTo(n.handler, "cluster", "eu")
		wantStatus(t, "the first permitted replica", n.send(t, "eu", "a"), 204)
		n.opts.Filter = func(context.Context) (restrict.Filter, error) {
			return filterBy(labels.MatchRegexp, "cluster", "eu|us"), nil
		}
		wantStatus(t, "the standby with other selectors", n.send(t, "eu", "b"), 202)
		wantStatus(t, "the elected replica with other selectors", n.send(t, "eu", "a"), 204)
	})
}

func TestTeamsHaveSeparateDeltaSums(t *testing.T) {
	o := testOptions(&sampleLog{})
	o.OTLP.ConvertDelta = true
	h := testHandler(t, o)
	for _, name := range []string{"a", "b"} {
		restrictTo(h, name, "")
		r := newOTLPRequest()
		addPoint(r.deltas("m"), time.Second, 1)
		export(t, h, r.Metrics, 0, "") // With a shared sum, the second delta would be a duplicate.
	}
}

func TestFilterAppliesToStoredLabels(t *testing.T) {
	p := pipeline.New(pipeline.Options{Store: sinkFunc(func(b *series.Batch) (series.Written, error) {
		t.Errorf("stored %d series and the metadata %v", len(b.Entries), b.Metadata)
		return series.Written{}, nil
	})})
	rule := relabel.DefaultRelabelConfig
	rule.SourceLabels, rule.Regex, rule.TargetLabel, rule.NameValidationScheme = model.LabelNames{"owner"}, relabel.MustNewRegexp("(.+)"), "team", model.UTF8Validation
	configure(t, p, pipeline.Settings{RelabelRules: []*relabel.Config{&rule}})
	key := func(team, name, value string) []byte {
		return series.AppendKeyLabel(series.AppendKeyLabel(series.AppendKeyLabel(nil, "__name__", "m"), "team", team), name, value)
	}
	for _, key := range [][]byte{key("a", "owner", "b"), key("", "team", "b"), key("a", "team", "b")} {
		b := &series.Batch{Entries: []series.Entry{{Key: key, Samples: 1}}, Samples: []series.Sample{{T: 1}}, Metadata: []series.Metadata{{Metric: "m"}}}
		written, err := p.Write(t.Context(), pipeline.Write{Tenant: series.DefaultTenant, Batch: b, Filter: filterBy(labels.MatchNotEqual, "team", "b")})
		if err != nil || !written.Partial() || len(b.Metadata) != 1 {
			t.Errorf("%q: %+v, %v", key, written, err)
		}
	}
}

func TestExtraLabelsCanNameTheClusterAndTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPairNode(t, newBallot())
		for i, params := range []string{"cluster=a&extra_label=__replica__=0", "cluster=b&extra_label=__replica__=1", "cluster=b&extra_label=__replica__=2"} {
			proxy := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				r.URL.RawQuery = "extra_label=" + params
				n.ServeHTTP(w, r)
			})
			w := post(proxy, typeOne, encode(t, &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
				Labels:  []prompb.Label{{Name: "__name__", Value: "up"}, {Name: "cluster", Value: "eu"}},
				Samples: []prompb.Sample{{Value: 1, Timestamp: time.Now().UnixMilli()}},
			}}}))
			wantStatus(t, params, w.Code, []int{204, 204, 202}[i])
		}
	})
}

// As in version 0.4.0, an extra label is like any other label of the series.
func TestOtherExtraLabelsDoNotSplitAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPairNode(t, newBallot())
		wantStatus(t, "the elected replica", n.send(t, "eu", "a"), 204)
		n.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/write?extra_label=via=b", strings.NewReader("up,cluster=eu,__replica__=b value=1")))
		if got := registered(t, n.handler, "deduplicated_samples_total", ""); got != 1 {
			t.Errorf("%v samples deduplicated, want 1", got)
		}
	})
}

func TestRestrictedReplicaWaitsWhileItsClusterMayBeRelabelled(t *testing.T) {
	for rule, want := range map[string]int{
		"target_label: cluster, replacement: new": 503, "action: labelmap, regex: __name__, replacement: cluster": 503,
		"action: labeldrop, regex: cluster": 503, "action: labelkeep, regex: __name__": 503,
		"action: labelmap, regex: k8s_(.+)": 503, "action: labelmap, regex: k8s_(.+), replacement: tag_$1": 204, "target_label: tag_$1": 204,
		"source_labels: [cluster], regex: '', target_label: cluster": 204, "source_labels: [cluster], regex: old, target_label: cluster": 503,
		"action: labeldrop, regex: pod": 204, "target_label: pod, replacement: new": 204,
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newPairNode(t, newBallot())
			configure(t, n.opts.Pipeline, pipeline.Settings{HATracker: enabledHATracker(), RelabelRules: rules(t, "[{"+rule+"}]")})
			unrestricted := n.opts.Filter
			restrictTo(n.handler, "cluster", "old")
			wantStatus(t, rule, n.send(t, "old", "a"), want)
			key := series.AppendKey(nil, labels.FromStrings("__name__", "up", "__replica__", "a", "cluster", "old"))
			b := &series.Batch{Entries: []series.Entry{{Key: key, Samples: 1}}, Samples: []series.Sample{{T: time.Now().UnixMilli()}}}
			skipping := pipeline.Write{Tenant: series.DefaultTenant, Batch: b, Filter: filterBy(labels.MatchEqual, "cluster", "old"), SkipRelabel: true}
			if _, err := n.opts.Pipeline.Write(t.Context(), skipping); (err != nil) != (want == 503) {
				t.Errorf("%s, skipped: %v", rule, err)
			}
			n.opts.Filter = unrestricted
			wantStatus(t, "the other replica", n.send(t, "old", "b"), map[int]int{503: 204, 204: 202}[want])
		})
	}
}
