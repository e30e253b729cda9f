package ring

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/compactor"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/logstore"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This is the model of TestQueriesSeeAcknowledgedChanges while nodes lose the database or the bucket. A query may then fail, but
// never returns a wrong value. It must succeed if the reader and a replica of each shard have the database, or the bucket and its last entry.
func TestQueriesDuringOutages(t *testing.T) {
	simulate(t, func(t *testing.T) {
		rnd := seed.Rand(t)
		for range tier.Size(1, 2, 20) {
			m := newOutageModel(t, rnd)
			episodes := []func(){m.quietOutage, m.partialOutage, m.interruptedCommit, m.missedCommit, m.unreadCommit, m.trimmedCommit}
			rnd.Shuffle(len(episodes), func(i, j int) { episodes[i], episodes[j] = episodes[j], episodes[i] })
			for _, episode := range append(episodes, m.commitDuringProof, m.flushDuringCheck) { // These leave the tenant on one shard.
				m.round()
				m.synchronize()
				episode()
				m.heal()
			}
			m.failover()
			t.Logf("without the database, %d queries succeeded and %d failed", m.succeeded, m.failed)
			if m.succeeded == 0 || m.failed == 0 {
				t.Error("the model does not cover both")
			}
			for _, n := range m.nodes {
				n.kill()
			}
		}
	})
}

// outage is the state of one node's connection to a dependency.
type outage struct{ refuses, hangs atomic.Bool }

func (f *outage) active() bool { return f.refuses.Load() || f.hangs.Load() }

func (f *outage) check() error {
	if f.hangs.Load() {
		time.Sleep(2 * time.Second)
		return errors.New("the request timed out")
	}
	if f.refuses.Load() {
		return errors.New("connection refused")
	}
	return nil
}

// dependencies are the database and the catalog log as one node reaches them.
type dependencies struct {
	bucket.Bucket
	model           *outageModel
	database, store outage
	restarted       bool
	// onEntry is called once, when the node has next found an entry, which is the last request of a proof.
	onEntry atomic.Pointer[func()]
}

func (d *dependencies) Open(ctx context.Context, name string) (bucket.Object, error) {
	if err := d.store.check(); err != nil {
		return nil, err
	}
	o, err := d.Bucket.Open(ctx, name)
	if err == nil && strings.HasPrefix(name, logstore.EntryPrefix) {
		if hook := d.onEntry.Swap(nil); hook != nil {
			(*hook)()
		}
	}
	return o, err
}

func (d *dependencies) List(ctx context.Context, prefix string, fn func(bucket.Info) error) error {
	if err := d.store.check(); err != nil {
		return err
	}
	return d.Bucket.List(ctx, prefix, fn)
}

func (d *dependencies) Create(ctx context.Context, name string) (bucket.Writer, error) {
	if err := d.store.check(); err != nil {
		return nil, err
	}
	if strings.HasPrefix(name, logstore.EntryPrefix) {
		if hook := d.model.onUpload.Swap(nil); hook != nil {
			if err := (*hook)(); err != nil {
				return nil, err
			}
		}
	}
	return d.Bucket.Create(ctx, name)
}

type outageModel struct {
	*readModel
	recoveries *recoveries
	of         [7]dependencies // By node number.
	oldRelease int             // The number of a replica that makes no proofs.
	onUpload   atomic.Pointer[func() error]

	knownEntry        int64 // The last entry that all nodes have read.
	succeeded, failed int
}

func newOutageModel(t *testing.T, rnd *rand.Rand) *outageModel {
	m := &outageModel{oldRelease: rnd.IntN(6)}
	c := &cluster{t: t, size: 3, url: sqlitePath(t), silent: true, catalogLog: &faultyLog{}, openCatalog: m.openCatalog}
	m.recoveries = startRecoveries(c, rnd, 2)
	for _, n := range c.nodes {
		c.must(n.ring.look(t.Context()))
	}
	m.readModel = readModelOn(c, rnd)
	return m
}

func (m *outageModel) openCatalog(n *node, o catalog.Options) *catalog.Catalog {
	d := &m.of[n.number]
	if d.model == nil {
		d.model, d.Bucket = m, o.Log.Bucket
	}
	o.Away, o.Log.Bucket = d.database.check, d
	c := openShared(n.t, n.url, o)
	if n.number != m.oldRelease {
		c.AllowProofs(func() int64 { return 0 })
	}
	return c
}

func (m *outageModel) lastEntry() int64 {
	view, err := logstore.New(m.objects).View(m.t.Context())
	m.must(err)
	return view.Last
}

// synchronize lets all nodes read the last commit, as PostgreSQL's notifications do. It leaves some samples unflushed.
func (m *outageModel) synchronize() {
	time.Sleep(time.Second)
	m.write()
	m.knownEntry = m.lastEntry()
	for _, n := range m.nodes {
		m.must(n.catalog.Current(m.t.Context()))
	}
}

func (m *outageModel) fail(f *outage) {
	[]*atomic.Bool{&f.refuses, &f.hangs}[m.rnd.IntN(2)].Store(true)
}

func (m *outageModel) cutDatabase(nodes ...*node) {
	for _, n := range nodes {
		m.note("node %d loses the database", n.number)
		m.fail(&m.of[n.number].database)
	}
}

func (m *outageModel) heal() {
	m.note("the outage ends")
	for i := range m.of {
		d := &m.of[i]
		d.restarted = false
		d.onEntry.Store(nil)
		for _, f := range []*outage{&d.database, &d.store} {
			f.refuses.Store(false)
			f.hangs.Store(false)
		}
	}
	for _, n := range m.replicas {
		if n.store == nil {
			n.start()
		}
	}
	for _, n := range m.replicas {
		n.ready()
	}
	for _, n := range m.replicas {
		n.until("recovered", func() error {
			view, err := n.store.View() // A node that has started during the outage must flush first, even if the tenant is on another shard.
			if err != nil {
				return err
			}
			view.Close()
			_, err = n.read()
			return err
		})
	}
	m.query(unionQuery, false)
}

func (m *outageModel) canServe(n *node) bool {
	d := &m.of[n.number]
	if n.store == nil || d.restarted {
		return false
	}
	canProve := n.number != m.oldRelease && !d.store.active() && m.lastEntry() == m.knownEntry
	return canProve || !d.database.active()
}

// tryQuery is readModel.query during an outage.
func (m *outageModel) tryQuery() {
	err := m.attempt([]string{joinQuery, unionQuery}[m.rnd.IntN(2)], false)
	shardsServe := slices.ContainsFunc(m.replicas[:m.size], m.canServe) && slices.ContainsFunc(m.replicas[m.size:], m.canServe)
	switch {
	case err != nil && m.canServe(m.reader) && shardsServe:
		m.t.Fatalf("node %d: %v", m.reader.number, err)
	case err != nil:
		m.failed++
	case m.of[m.reader.number].database.active():
		m.succeeded++
	}
}

func (m *outageModel) writeAndQuery(times int) {
	for range times {
		m.reader = []*node{m.queryOnly, m.otherReplica()}[m.rnd.IntN(2)]
		m.chooseLaggards()
		m.write()
		m.tryQuery()
		time.Sleep(time.Duration(m.rnd.IntN(2)) * knownFor)
	}
}

// quietOutage makes the database unavailable to all nodes. Meanwhile, a replica is lost, and may return.
func (m *outageModel) quietOutage() {
	m.cutDatabase(m.nodes...)
	m.writeAndQuery(2)
	n := m.otherReplica()
	m.note("node %d is killed", n.number)
	n.kill()
	m.writeAndQuery(2)
	if m.rnd.IntN(2) == 0 {
		m.note("node %d starts", n.number)
		m.of[n.number].restarted = true
		n.start()
		n.ready()
		m.writeAndQuery(2)
	}
}

func (m *outageModel) partialOutage() {
	for _, n := range m.nodes {
		if m.rnd.IntN(2) == 0 {
			m.cutDatabase(n)
		}
		if m.rnd.IntN(3) == 0 {
			m.note("node %d loses the bucket", n.number)
			m.fail(&m.of[n.number].store)
		}
	}
	m.writeAndQuery(3)
}

// interruptedCommit starts an outage when a flush has staged, uploaded or applied its entry.
func (m *outageModel) interruptedCommit() {
	step := []string{"stage", "upload", "apply"}[m.rnd.IntN(3)]
	m.note("a flush ends after the step %q", step)
	interrupt := func() error {
		for i := range m.of {
			m.of[i].database.refuses.Store(true)
		}
		if step == "stage" {
			return errors.New("the upload failed")
		}
		return nil
	}
	if step != "apply" {
		m.onUpload.Store(&interrupt)
	}
	ctx, cancel := context.WithTimeout(m.t.Context(), 3*time.Second)
	defer cancel()
	_ = m.otherReplica().store.FlushLocal(ctx)
	m.onUpload.Store(nil)
	_ = interrupt()
	m.writeAndQuery(2)
}

// missedCommit lets the other nodes commit while the reader lacks the database.
func (m *outageModel) missedCommit() {
	m.cutDatabase(m.reader)
	[]func(){m.delete, m.flush, m.compactAndCollect}[m.rnd.IntN(3)]()
	m.tryQuery()
}

// unreadCommit starts the outage when the reader has seen the position of a commit, but has not refreshed its snapshot.
func (m *outageModel) unreadCommit() {
	m.delete()
	_, err := m.reader.catalog.Position(m.t.Context())
	m.must(err)
	m.cutDatabase(m.reader)
	m.tryQuery()
}

// useOneShard makes the reader a replica of the tenant's only shard. Another shard would tell it about later commits, and so
// hide a wrong proof. It returns another replica of that shard.
func (m *outageModel) useOneShard() (peer *node) {
	m.reader = m.replicas[(m.oldRelease+1+m.rnd.IntN(len(m.replicas)-1))%len(m.replicas)]
	peer = m.replicas[m.reader.number/m.size*m.size+(m.reader.number+1)%m.size]
	m.must(peer.ring.Pin(m.t.Context(), series.DefaultTenant, manifest.Placement{Shards: []int{peer.ring.self.Shard}}))
	m.synchronize()
	return peer
}

func (m *outageModel) compactAndCollect() {
	m.delete()
	m.note("compaction and garbage collection")
	o := compactor.DefaultOptions()
	o.Catalog, o.Bucket, o.Node, o.Log = m.otherReplica().catalog, m.objects, "compactor", slog.New(slog.DiscardHandler)
	c, err := compactor.New(o)
	m.must(err)
	m.must(c.CleanTombstones(m.t.Context()))
	m.must(c.Collect(m.t.Context(), time.Now().Add(24*time.Hour)))
}

// trimmedCommit erases a tenant, which trims the entries that the reader has missed. A late upload then restores the reader's own entry.
func (m *outageModel) trimmedCommit() {
	ctx, log, name := m.t.Context(), logstore.New(m.objects), logstore.EntryName(m.knownEntry)
	entry, err := log.Get(ctx, name)
	m.must(err)
	m.cutDatabase(m.reader)
	m.delete()
	n := m.otherReplica()
	m.note("node %d erases a tenant", n.number)
	_, err = n.store.EraseTenant(ctx, series.Tenant(fmt.Sprint("erased-", m.knownEntry)))
	m.must(err)
	m.must(n.catalog.MaintainLog(ctx))
	m.must(log.Put(ctx, name, entry))
	m.tryQuery()
}

// commitDuringProof acknowledges a delete while an earlier read is about to finish its proof.
func (m *outageModel) commitDuringProof() {
	m.useOneShard()
	m.cutDatabase(m.reader)
	resume := make(chan struct{})
	pause := func() { <-resume }
	m.of[m.reader.number].onEntry.Store(&pause)
	var earlier sync.WaitGroup
	defer earlier.Wait()
	earlier.Go(func() { _ = m.reader.catalog.ProveCurrent(m.t.Context()) })
	synctest.Wait()
	m.delete()
	time.AfterFunc(time.Second, func() { close(resume) })
	m.tryQuery()
}

// flushDuringCheck flushes a write that replication has not delivered to the reader, just after the reader's proof.
func (m *outageModel) flushDuringCheck() {
	peer := m.useOneShard()
	reader := m.reader
	m.cutDatabase(reader)
	m.network.delay(func(_, to int, call string) time.Duration {
		if call == "stream" && to == reader.number {
			return 2 * repairAfter
		}
		return 0
	})
	m.write()
	var flushing sync.WaitGroup
	defer flushing.Wait()
	flush := func() {
		flushing.Add(1)
		defer flushing.Done()
		_ = peer.store.FlushLocal(m.t.Context())
		for _, n := range m.replicas {
			if n != reader {
				_ = n.store.Refresh(m.t.Context())
			}
		}
	}
	m.of[reader.number].onEntry.Store(&flush)
	m.tryQuery()
}

// failover ends an outage with a database that has lost a delete. The nodes restart if another one takes over.
func (m *outageModel) failover() {
	m.recoveries.dump()
	m.delete()
	m.synchronize()
	m.cutDatabase(m.nodes...)
	m.writeAndQuery(1)
	m.note("the database loses commits")
	m.recoveries.restore(m.recoveries.dumps[len(m.recoveries.dumps)-1])
	for i := range m.of {
		m.of[i].database.refuses.Store(false)
		m.of[i].database.hangs.Store(false)
	}
	m.reader = m.otherReplica()
	m.reader.until("recovered", func() error {
		m.startMoved()
		return m.attempt(unionQuery, false)
	})
}
