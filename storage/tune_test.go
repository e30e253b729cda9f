package storage

import (
	"testing"
	"time"

	"herringbone/storage/series"
)

// A running store takes other limits for what is written from then on.
func TestTune(t *testing.T) {
	r := newRig(t, func(o *Options) { o.PageCacheBytes = 0 })
	now := time.Now().UnixMilli()
	rejected := func(name string, at int64) series.Reason {
		t.Helper()
		if w := r.append(floats(name, at)); len(w.Rejected) > 0 {
			return w.Rejected[0].Reason
		}
		return ""
	}
	if got := rejected("known", now-2*3_600_000); got != "" {
		t.Errorf("rejected for %s before any limit", got)
	}
	o := r.opts
	o.Limits.ValueLength, o.PageCacheBytes = 4, 1<<20
	if err := r.store.Tune(o); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]series.Reason{"long_name": series.ReasonLabels, "new": "", "known": ""} {
		if got := rejected(name, now); got != want {
			t.Errorf("%s: rejected for %q, want %q", name, got, want)
		}
	}
	r.flush()
	o.FlushInterval = 0
	if err := r.store.Tune(o); err == nil {
		t.Error("a wrong option was taken")
	}
	if got := rejected("long_name", now); got != series.ReasonLabels {
		t.Errorf("after a wrong option a long name was rejected for %q", got)
	}
}
