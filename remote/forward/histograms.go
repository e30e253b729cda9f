package forward

import (
	"strings"

	"github.com/prometheus/prometheus/storage"

	"herringbone/storage/series"
)

// This file keeps native histograms from blocking the floats behind them. A Prometheus without that feature fails the whole request
// with status 500, as in an outage. Only its message tells the two apart: a request that succeeds without its histograms may just
// have met the end of an outage. So histograms are given up only on that message, and only those of that request. Any other 5xx
// is retried, which an alert reports, and send_native_histograms then applies to the queued samples too.

// refusesHistograms reports whether the receiver has answered that it cannot store native histograms.
func refusesHistograms(err error) bool {
	return err != nil && strings.Contains(err.Error(), storage.ErrNativeHistogramsDisabled.Error())
}

// dropHistograms removes the histograms from records, counts them as rejected, and reports whether there were any.
func (to *endpoint) dropHistograms(t series.Tenant, records []payload, cause error) bool {
	dropped := 0
	for i, p := range records {
		records[i] = p.withoutHistograms()
		dropped += p.samples - records[i].samples
	}
	if dropped == 0 {
		return false
	}
	to.rejected.Add(float64(dropped))
	if to.histogramLog.allow() {
		to.log.Warn("the receiver does not accept native histograms, so only the other samples are forwarded; "+
			"enable them on the receiver, or set send_native_histograms to false", "tenant", t, "samples", dropped, "err", cause)
	}
	return true
}

// withoutHistograms returns p with only its floats and exemplars.
func (p payload) withoutHistograms() payload {
	if !p.hasHistograms() {
		return p
	}
	list, _ := p.decode()
	for i := range list {
		list[i].Histograms = nil
	}
	return payloadOf(list, func(int64) bool { return true })
}

func (p payload) hasHistograms() bool {
	for field, ts := range messageFields(p.body) {
		if field != requestSeries {
			continue
		}
		for field := range messageFields(ts) {
			if field == seriesHistograms {
				return true
			}
		}
	}
	return false
}
