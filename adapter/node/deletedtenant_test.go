package node

import (
	"log/slog"
	"net/url"
	"path/filepath"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	commonconfig "github.com/prometheus/common/config"
	promconfig "github.com/prometheus/prometheus/config"

	"herringbone/adapter/access"
	"herringbone/adapter/datadir"
	"herringbone/remote/forward"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// A tenant's queue is discarded during its deletion, or when the node finds a deletion that it has missed.
func TestOnlySamplesFromBeforeADeletionAreDiscarded(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := catalog.OpenSQLite(t.Context(), filepath.Join(t.TempDir(), datadir.CatalogName), catalog.DefaultOptions(), prometheus.NewRegistry())
	must(err)
	defer func() { must(c.Close()) }()
	n := &node{auth: &access.Authenticator{}, routes: &routes{}, log: slog.New(slog.DiscardHandler)}
	n.auth.Connect(c)
	receiver, registry := promconfig.DefaultRemoteWriteConfig, prometheus.NewRegistry()
	receiver.URL = &commonconfig.URL{URL: &url.URL{Scheme: "http", Host: "127.0.0.1:1"}} // The forwarder does not run.
	options := forward.Options{
		Receivers: []*promconfig.RemoteWriteConfig{&receiver}, Dir: t.TempDir(), MaxBytes: 1 << 20,
		TenantHeader: access.TenantHeader, Registerer: registry, Logger: n.log,
	}
	r := &reloader{node: n}
	for _, step := range []struct {
		record, deletion string
		queued           bool
	}{{"{}", "", true}, {"", "", true}, {`{"deleting":true}`, "", false}, {"{}", "1", true}, {"{}", "1", true}, {"{}", "2", false}, {"{}", "2", true}} {
		registry = prometheus.NewRegistry()
		options.Registerer = registry
		n.forward, err = forward.Open(options) // Each step is a restart.
		must(err)
		must(c.UpdateAccess(t.Context(), "deleted/acme", func(string) (string, error) {
			if step.deletion == "" {
				return "", nil
			}
			return `{"request":"` + step.deletion + `"}`, nil
		}))
		n.forward.Forward("acme", &series.Batch{
			Entries: []series.Entry{{Key: series.AppendKeyLabel(nil, "__name__", "up"), Samples: 1}}, Samples: []series.Sample{{T: 1}},
		})
		must(c.UpdateAccess(t.Context(), "tenant/acme", func(string) (string, error) { return step.record, nil }))
		must(n.auth.Read(t.Context()))
		r.forgetDeletedTenants()
		families, err := registry.Gather()
		must(err)
		queued := slices.ContainsFunc(families, func(f *dto.MetricFamily) bool {
			return f.GetName() == "herringbone_forward_queue_bytes" && f.Metric[0].GetGauge().GetValue() > 0
		})
		if queued != step.queued {
			t.Errorf("step %+v: queued is %v", step, queued)
		}
	}
}
