package catalog

import (
	"errors"
	"maps"
	"slices"
	"time"
)

// This file holds the faults of the bucket in TestLogModel.

// bucketCopy is a backup of the bucket.
type bucketCopy struct {
	objects map[string][]byte
	branch  string
	want    int // The state of the store, as an index into logModel.wanted.
	images  int // How many images of the database had been taken.
}

func (m *logModel) disturbBucket() {
	switch m.rand.IntN(14) {
	case 0, 1:
		m.compare()
		m.wanted = append(m.wanted, m.image(m.want))
		m.copies = append(m.copies, bucketCopy{maps.Clone(m.bucket.objects), m.state().Log.Branch, len(m.wanted) - 1, len(m.images)})
	case 2, 3:
		if len(m.copies) > 0 {
			m.revertBucket(max(m.rand.IntN(2)*len(m.copies)-1, m.rand.IntN(len(m.copies))))
		}
	case 4:
		m.changeAddressOfOneNode()
	case 5:
		m.fillBucket()
	case 6:
		m.bucket.lag.Store([]int64{0, 1, 3, 1000}[m.rand.IntN(4)])
		m.t.Logf("%d: listings lack %d entries", m.step, m.bucket.lag.Load())
	}
}

func (m *logModel) state() Position {
	s, err := m.nodes[0].journal.ForTests().Position(m.t.Context())
	m.must(err)
	return s
}

// revertBucket restores a copy of the bucket, under running nodes or before one starts. If no live file is missing, nothing
// may be lost. Otherwise the node must stop without a change, and each of the two states must still be usable.
func (m *logModel) revertBucket(i int) {
	m.compare()
	old, latest, database := m.copies[i], m.bucket.objects, m.durable(m.nodes[0])
	complete := !slices.ContainsFunc(all(m.want.Snapshot()), func(f File) bool { return old.objects[f.Name] == nil })
	sameBranch, running := m.state().Log.Branch == old.branch, m.rand.IntN(2) == 0
	m.t.Logf("%d: revert the bucket to copy %d; complete: %v, running: %v", m.step, i, complete, running)
	if running {
		m.restart(0) // It may have missed a takeover.
	}
	m.restoreBucket(old.objects)
	m.late = nil

	var err error
	if running {
		err = m.nodes[0].journal.ForTests().AppendEntry(m.t.Context())
		if rejected := m.nodes[0].journal.Rejected(); rejected != nil {
			err = rejected
		}
	} else {
		_, err = m.open(m.database, m.options())
	}
	switch {
	case err == nil && complete:
		m.compare()
		return
	case !errors.Is(err, ErrWrongBucket) || complete && sameBranch:
		m.t.Fatalf("step %d: after the bucket was reverted: %v", m.step, err)
	}
	m.wantObjects(m.bucket, old.objects)
	if !slices.Equal(m.durable(m.nodes[0]), database) {
		m.t.Fatalf("step %d: the refusal has changed the database", m.step)
	}
	if m.rand.IntN(2) == 0 {
		m.restoreBucket(latest)
	} else {
		m.t.Logf("%d: continue from the bucket", m.step)
		m.revert(m.nodes[0], m.images[0])
		m.want = m.plain(sqlitePath(m.t))
		m.revert(m.want, m.wanted[old.want])
		m.must(m.want.Refresh(m.t.Context()))
		m.images, m.copies, m.wrong = m.images[:old.images], m.copies[:i+1], [3]*memoryBucket{}
	}
	for i := range m.nodes {
		m.restart(i)
	}
	m.compare()
}

// changeAddressOfOneNode starts a node with a copy of the bucket. It must not start while another node is known to run, and
// must never commit after another node has.
func (m *logModel) changeAddressOfOneNode() {
	ctx := m.t.Context()
	m.compare()
	m.t.Logf("%d: one node gets a copy of the bucket", m.step)
	objects, image, o := maps.Clone(m.bucket.objects), m.image(m.nodes[0]), m.options()
	copied := &memoryBucket{objects: maps.Clone(objects)}
	o.Log.Bucket, o.Log.Address = copied, "copy"
	_, err := m.nodes[0].Acquire(ctx, NodeLeasePrefix+"a", "a", time.Hour)
	m.must(err)
	_, err = m.open(m.database, o)
	wantRefusal(m.t, err, ErrWrongBucket, "have not confirmed that copy is the same bucket")

	m.revert(m.nodes[0], image) // Without the lease.
	stray, err := m.open(m.database, o)
	m.must(err)
	m.must(m.onNode(func(c *Catalog) error { return c.journal.ForTests().AppendEntry(ctx) }))
	_, err = stray.Commit(ctx, addition("stray"))
	wantRefusal(m.t, err, ErrUnavailable, "the configured bucket is copy")
	m.must(stray.Close())
	m.wantObjects(copied, objects)
	m.compare()
}

// fillBucket starts a node while the bucket rejects uploads. Its queries must see every commit, whatever the database has lost.
func (m *logModel) fillBucket() {
	ctx := m.t.Context()
	m.compare()
	image := m.rand.IntN(len(m.images))
	m.t.Logf("%d: fill the bucket, and revert to image %d", m.step, image)
	m.revert(m.nodes[0], m.images[image])
	m.bucket.full.Store(true)
	o := m.options()
	o.Later = true
	c, err := m.open(m.database, o)
	m.must(err)
	m.must(errors.Join(c.Current(ctx), c.LogUnread()))
	m.compareSnapshot(c)
	m.bucket.full.Store(false)
	m.must(c.AwaitLog(ctx))
	m.must(c.Close())
}
