package runner

import (
	"errors"
	"testing"
	"time"

	"herringbone/rules/spec"
	"herringbone/storage/series"
)

func TestReplayMemoryIsBoundedPerTenantAndNode(t *testing.T) {
	m, first := NewStateMemory(100), &rule{lane: replayLane}
	if err := errors.Join(m.reserve("a", first, 100), m.reserve("b", &rule{lane: replayLane}, 100)); err != nil {
		t.Fatal(err)
	}
	for _, tenant := range []series.Tenant{"a", "c"} {
		if err := m.reserve(tenant, &rule{lane: replayLane}, 1); !errors.Is(err, errReplayMemory) {
			t.Errorf("tenant %s: %v", tenant, err)
		}
	}
	if err := m.reserve("c", &rule{}, 100); err != nil {
		t.Errorf("a live rule: %v", err)
	}
	m.set("a", first, 0)
	if err := m.reserve("c", &rule{lane: replayLane}, 100); err != nil {
		t.Errorf("after another replay has ended: %v", err)
	}
}

func TestOneTenantCannotFillTheQueueOfRecords(t *testing.T) {
	n := newNode(t, "", oneRule)
	c, stuck, now := NewRecorder(n, n), &spec.Group{Tenant: "stuck"}, time.Now()
	for range maxQueuedRecords {
		c.add(stuck, spec.Schedule{}, nil, now, 0)
	}
	c.add(&spec.Group{Tenant: "other"}, spec.Schedule{}, nil, now, 0)
	if c.queues[recordOwner{tenant: "other"}] == nil {
		t.Error("the record of the other tenant was dropped")
	}
	if err := c.FlushAll(t.Context()); err != nil || c.total+len(c.queued) > 0 {
		t.Errorf("%d records of %d tenants are left: %v", c.total, len(c.queued), err)
	}
}

func TestRecordOfWithheldAlertsIsDueAtOnce(t *testing.T) {
	for value, waiting := range map[float64]int{1: 1, 1 + withheldMark: 0} {
		n := newNode(t, "", oneRule)
		c := NewRecorder(n, n)
		c.add(&spec.Group{Tenant: "t"}, spec.Schedule{Interval: time.Hour}, nil, time.Now(), value)
		if err := c.Flush(t.Context()); err != nil || c.total != waiting {
			t.Errorf("value %v: %d records are waiting: %v", value, c.total, err)
		}
	}
}
