package forward

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/prompb"

	"herringbone/storage/series"
)

// histogramReceiver fails the requests that have a histogram with status 500 and its message, if it has one.
type histogramReceiver struct {
	message            string
	floats, histograms int
}

func (h *histogramReceiver) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err == nil {
		body, err = snappy.Decode(nil, body)
	}
	var request prompb.WriteRequest
	if err == nil {
		err = request.Unmarshal(body)
	}
	w, floats, histograms := httptest.NewRecorder(), 0, 0
	for _, ts := range request.Timeseries {
		floats, histograms = floats+len(ts.Samples), histograms+len(ts.Histograms)
	}
	if histograms > 0 && h.message != "" {
		http.Error(w, h.message, http.StatusInternalServerError)
	} else {
		h.floats, h.histograms = h.floats+floats, h.histograms+histograms
	}
	return w.Result(), err
}

// queueHistogram queues a float with a histogram, and another float behind them.
func queueHistogram(f *Forwarder) {
	b := agedBatch(0, "before")
	b.Entries = append(b.Entries, series.Entry{Key: series.AppendKeyLabel(nil, metricName, "h"), Histograms: 1})
	b.Histograms = []series.Histogram{{T: time.Now().UnixMilli(), H: &histogram.Histogram{}}}
	f.Forward("default", b)
	f.Forward("default", agedBatch(0, "behind"))
}

// sendForAMinute runs f, and returns how many requests were being retried at the end.
func (h *histogramReceiver) sendForAMinute(t *testing.T, f *Forwarder) (retrying float64) {
	t.Helper()
	q := f.queues[0]
	q.client.Client.Transport.(*transport).next = h
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- f.Run(ctx) }()
	time.Sleep(time.Minute)
	synctest.Wait()
	retrying = testutil.ToFloat64(q.retrying)
	stop()
	if err := <-done; err != nil || testutil.ToFloat64(q.retrying) != 0 {
		t.Errorf("%v requests are retried after the stop: %v", testutil.ToFloat64(q.retrying), err)
	}
	return retrying
}

func forwardHistograms(t *testing.T) Options {
	o := forwardTo(t, noAddress, ", send_native_histograms: true")
	o.Receivers[0].QueueConfig.BatchSendDeadline = model.Duration(time.Second)
	return o
}

func TestDisabledHistogramsDoNotBlockFloats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to, o, log := &histogramReceiver{message: "native histograms are disabled"}, forwardHistograms(t), &bytes.Buffer{}
		o.Logger = slog.New(slog.NewTextHandler(log, nil))
		f := mustForward(t, o)
		queueHistogram(f)
		to.sendForAMinute(t, f)
		sent, refused := testutil.ToFloat64(f.queues[0].sent), testutil.ToFloat64(f.queues[0].rejected)
		if to.floats != 2 || sent != 2 || refused != 1 || !strings.Contains(log.String(), "send_native_histograms") {
			t.Errorf("%d floats arrived, %v samples count as sent and %v as refused; log:\n%s", to.floats, sent, refused, log)
		}
		to.message = ""
		queueHistogram(f)
		if to.sendForAMinute(t, f); to.histograms != 1 {
			t.Errorf("%d histograms arrived after the receiver enabled them", to.histograms)
		}
	})
}

func TestOtherFailuresKeepHistogramsQueued(t *testing.T) {
	for name, c := range map[string]struct {
		message        string // After the restart.
		send           bool
		wantHistograms int
	}{
		"the outage ends":           {send: true, wantHistograms: 1},
		"the setting is turned off": {message: "internal error"},
	} {
		synctest.Test(t, func(t *testing.T) {
			to, o := &histogramReceiver{message: "internal error"}, forwardHistograms(t)
			f := mustForward(t, o)
			queueHistogram(f)
			if retrying := to.sendForAMinute(t, f); retrying != 1 || testutil.ToFloat64(f.queues[0].rejected) != 0 {
				t.Errorf("%s: %v requests are retried, or samples were dropped", name, retrying)
			}
			to.message, o.Receivers[0].SendNativeHistograms = c.message, c.send
			f = mustForward(t, o)
			if to.sendForAMinute(t, f); to.floats != 2 || to.histograms != c.wantHistograms || f.Backlog() != 0 {
				t.Errorf("%s: %+v arrived, and %d bytes are queued", name, *to, f.Backlog())
			}
		})
	}
}
