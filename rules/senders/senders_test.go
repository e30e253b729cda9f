package senders

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/rules/spec"
	"herringbone/storage/series"
)

func TestLaggingSenderIsAwaitedAfterEachOutage(t *testing.T) {
	set := spec.Settings{QueryOffset: time.Minute, ResendDelay: time.Minute, MaxWait: 5 * time.Minute}
	for _, c := range []struct {
		name          string
		before, after time.Duration // Its lag before and after the first outage.
	}{
		{"always late", 110 * time.Second, 110 * time.Second},
		{"later than before, so the first wait times out", 30 * time.Second, 80 * time.Second},
	} {
		ts, now := &tenantSenders{byID: map[uint64]*sender{}}, int64(1e12)
		s := ts.get(1)
		send := func(seconds int, lag time.Duration) {
			for range seconds {
				now += 1000
				s.receive(now-lag.Milliseconds(), 0, now, &set)
				s.check(now, &set)
			}
		}
		send(300, c.before)
		for outage := range 3 {
			now += 600_000
			ts.beginWait(now, 600_000, &set)
			if !s.awaited(now, &set) {
				t.Fatalf("%s: not awaited after outage %d", c.name, outage)
			}
			send(120, c.after)
			timesOut := outage == 0 && c.after > c.before
			if s.awaited(now, &set) != timesOut {
				t.Errorf("%s: after outage %d, want still awaited = %v", c.name, outage, timesOut)
			}
			send(300, c.after)
		}
	}
}

func TestSenderIDIgnoresOtherLabels(t *testing.T) {
	id := func(instance, job string) uint64 {
		return senderID(series.AppendKey(nil, labels.FromStrings("cluster", "eu", "instance", instance, "job", job)), []string{"cluster", "job"})
	}
	for n := range 300 {
		if instance := strings.Repeat("x", n); id(instance, "a") != id("i", "a") || id(instance, "a") == id(instance, "b") {
			t.Fatalf("wrong ID after a label of %d bytes", n)
		}
	}
}
