package storage

import (
	"context"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
)

func TestTenantMetrics(t *testing.T) {
	r := newRig(t, nil)
	r.append(floats("mine", 1000, 2000))
	if _, err := r.store.Append(context.Background(), "other", floats("theirs", 1000)); err != nil {
		t.Fatal(err)
	}
	check := func(rows string) {
		t.Helper()
		want := `# HELP herringbone_tenant_appended_samples_total Total number of samples durably appended per tenant, including native histograms and samples overwritten within their own request.
# TYPE herringbone_tenant_appended_samples_total counter
herringbone_tenant_appended_samples_total{tenant="default"} 2
herringbone_tenant_appended_samples_total{tenant="other"} 1
# HELP herringbone_tenant_known_series Number of active series per tenant on this node: those written to within storage.series_idle or not yet flushed.
# TYPE herringbone_tenant_known_series gauge
herringbone_tenant_known_series{tenant="default"} 1
herringbone_tenant_known_series{tenant="other"} 1
` + rows
		err := testutil.GatherAndCompare(r.metrics, strings.NewReader(want),
			"herringbone_tenant_appended_samples_total", "herringbone_tenant_known_series", "herringbone_tenant_files", "herringbone_tenant_file_rows")
		if err != nil {
			t.Error(err)
		}
	}
	check("")
	r.flush()
	check(`# HELP herringbone_tenant_file_rows Number of rows in live files per tenant. Duplicate samples are counted until their files are compacted.
# TYPE herringbone_tenant_file_rows gauge
herringbone_tenant_file_rows{tenant="default"} 2
herringbone_tenant_file_rows{tenant="other"} 1
# HELP herringbone_tenant_files Number of live files per tenant.
# TYPE herringbone_tenant_files gauge
herringbone_tenant_files{tenant="default"} 1
herringbone_tenant_files{tenant="other"} 1
`)
}
