package head

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"herringbone/storage/series"
)

func TestSecondWriterPassesOneThatLogsDefinitions(t *testing.T) {
	r := NewRegistry(series.DefaultLimits())
	m := NewGeneration(r).EnsureTenant("a")
	list := []*Series{resolve(t, m.Known(), numbered(0), 100, false)}
	logged := 0
	logAll := func(news []*Chunks) error {
		logged += len(news)
		return nil
	}
	err := m.Announce(list, func([]*Chunks) error {
		if !m.mu.TryLock() {
			t.Fatal("the tenant is locked while definitions are logged")
		}
		m.mu.Unlock()
		return m.Announce(list, logAll)
	})
	if err != nil || logged != 1 {
		t.Fatalf("the second writer logged %d definitions with the error %v, want the one that was not in the log yet", logged, err)
	}
	if err := m.Announce(list, logAll); err != nil || logged != 1 || len(m.All()) != 1 {
		t.Errorf("after a third write, %d definitions are logged for %d series, with the error %v", logged, len(m.All()), err)
	}
}

func TestQueriesAndWritesPassAPurge(t *testing.T) {
	r := NewRegistry(series.DefaultLimits())
	tenant := r.EnsureTenant("a")
	resolve(t, tenant, numbered(0), 100, true)
	silent := resolve(t, tenant, numbered(1), 100, false)
	blocked := tenant.shard(silent.own.id)
	blocked.mu.RLock()
	removed := make(chan int, 1)
	go func() { removed <- r.Purge(time.Unix(1000, 0), 0) }()
	for !silent.Left() {
		runtime.Gosched()
	}
	if tenant.indexing.TryLock() {
		tenant.indexing.Unlock()
		if got := matched(t, tenant, named); len(got) == 0 || got[0] != "0" {
			t.Errorf("the query found %v", got)
		}
	} else {
		t.Error("queries wait for the purge")
	}
	unindexed, _, err := tenant.register(silent.Labels, silent.own.id, 100, tenantLimits, 0)
	blocked.mu.RUnlock()
	if n := <-removed; err != nil || n != 1 || unindexed.Left() {
		t.Errorf("%d series left, want only the indexed one; the error is %v", n, err)
	}
	if got := strings.Join(matched(t, tenant, named), ""); got != "01" {
		t.Errorf("known: %s", got)
	}
}
