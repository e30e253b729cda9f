package queries

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/series"
	"herringbone/storage/usage"
)

func TestReportHasObservedPeriodAndCost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(10 * time.Hour)
		var meter usage.Meter
		meter.RecordMetricRead("a", ".*_errors", true)
		began, today := time.Now().Unix(), meter.Drain()[0]
		time.Sleep(time.Hour)
		meter.RecordRejected("a", 1)
		today.Add(&meter.Drain()[0])
		today.AddMetric("large", &usage.Figures{usage.ActiveSeries: 50, usage.DayBytes: 100})
		imported := usage.Day{Day: today.Day - 5}
		imported.AddMetric("large", &usage.Figures{usage.ActiveSeries: 900, usage.DayBytes: 20})
		h := HTTP{Past: func(_ context.Context, _ series.Tenant, _ int64, fn func(*usage.Day) error) error {
			fn(&imported)
			return fn(&today)
		}}
		unsaved := Usage{Metric: "unsaved", Reads: 2, Last: began}
		got, since, _, err := h.past(t.Context(), "a", []Usage{{Metric: "a"}, {Metric: "disk_errors"}, {Metric: "large"}, unsaved}, 30)
		sortByCost(got)
		want := []Usage{{Metric: "large", Series: 50, Bytes: 120}, {Metric: "a"}, {Metric: "disk_errors", Reads: 1, Last: dayStart(today.Day)}, unsaved}
		if err != nil || since != began || !slices.Equal(got, want) {
			t.Errorf("got %+v since %d (%v), want %+v since %d", got, since, err, want, began)
		}
	})
}
