package rules

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	promnotifier "github.com/prometheus/prometheus/notifier"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/storage/series"
)

type senderFunc func(...*promnotifier.Alert)

func (f senderFunc) Send(alerts ...*promnotifier.Alert) { f(alerts...) }

// A node misses the whole deletion of a tenant. The name's next owner has the same group, or none. It gets no sample, staleness
// marker or alert state of the previous owner, and no alert combines the two.
func TestMissedTenantDeletion(t *testing.T) {
	for _, next := range []string{mixedGroup, ""} {
		for at := 5 * time.Minute; at < 6*time.Minute; at += 3700 * time.Millisecond {
			synctest.Test(t, func(t *testing.T) { missTenantDeletion(t, next, at) })
		}
	}
}

func missTenantDeletion(t *testing.T, next string, at time.Duration) {
	w := newWorld(t, "")
	var owner atomic.Value
	owner.Store("previous")
	w.engine = func(_ context.Context, _ series.Tenant, _ string, at, _ time.Time, _ time.Duration, use func(parser.Value, annotations.Annotations) error) error {
		return use(promql.Vector{{Metric: labels.FromStrings("id", owner.Load().(string)), T: at.UnixMilli(), F: 1}}, nil)
	}
	var sent []string
	w.sender = senderFunc(func(alerts ...*promnotifier.Alert) {
		_ = w.locked(func() {
			for _, a := range alerts {
				if w.known != nil {
					sent = append(sent, a.Labels.String())
				}
			}
		})
	})
	m, kill := w.run(mixedGroup)
	time.Sleep(at)
	synctest.Wait()
	_ = w.locked(func() {
		owner.Store("next")
		w.deletions = series.Deletions{"t": "1"}
		clear(w.samples)
		clear(w.checkpoints)
	})
	if err := m.Configure(settingsWith(t, next)); err != nil {
		t.Fatal(err)
	}
	var seen strings.Builder
	for range 180 {
		time.Sleep(time.Second)
		_ = w.locked(func() { fmt.Fprint(&seen, w.checkpoints) })
	}
	kill()
	fmt.Fprint(&seen, w.samples, sent)
	if text := seen.String(); strings.Contains(text, "previous") || strings.Contains(text, "next") != (next != "") {
		t.Errorf("deleted after %v: samples %v, alerts %v, checkpoints %v", at, w.samples, sent, w.checkpoints)
	}
}
