package catalog

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/logstore"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

// TestLogModel compares nodes whose database, bucket and uploads fail with a catalog that gets the same changes and no faults.
func TestLogModel(t *testing.T) {
	runLogModel(t, tier.Size[uint64](1, 3, 500), sqlitePath)
}

func TestLogModelPostgres(t *testing.T) {
	storagetest.SharedPostgres(t)
	runLogModel(t, tier.Size[uint64](1, 1, 5), storagetest.Database)
}

func runLogModel(t *testing.T, histories uint64, database func(testing.TB) string) {
	for i := range histories {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			rig, first := newLogRig(t, database(t))
			m := &logModel{logRig: rig, rand: rand.New(rand.NewPCG(seed.For(t), i)), nodes: []*Catalog{first, rig.node()}, want: rig.plain(sqlitePath(t))}
			m.images = append(m.images, m.image(m.want)) // An empty database.
			m.images = append(m.images, m.image(first))  // One without files.
			for m.step = range 40 {
				m.clock.Add(1)
				m.change()
				m.disturb()
				m.disturbBucket()
			}
			m.compare()
			m.revert(m.nodes[0], m.images[0])
			m.compare()
		})
	}
}

type logModel struct {
	*logRig
	rand   *rand.Rand
	step   int
	nodes  []*Catalog
	want   *Catalog
	images [][]db.TableChanges
	late   []func() error   // Uploads that have failed, and may still arrive.
	wrong  [3]*memoryBucket // By address. The first one is at the address of the right bucket.
	copies []bucketCopy
	wanted [][]db.TableChanges // Images of want.
}

// onNode runs do on a random node. A node that missed a takeover which the database then lost has stopped, and is restarted.
func (m *logModel) onNode(do func(*Catalog) error) error {
	i := m.rand.IntN(len(m.nodes))
	err := do(m.nodes[i])
	if m.nodes[i].journal.Rejected() != nil {
		hook := m.bucket.onPut.Swap(nil)
		m.restart(i)
		m.bucket.onPut.Store(hook)
		err = do(m.nodes[i])
	}
	return err
}

func (m *logModel) restart(i int) {
	m.must(m.nodes[i].Close())
	m.nodes[i] = m.node()
}

func (m *logModel) sync(c *Catalog) error {
	_, err := c.SyncLog(m.t.Context())
	return err
}

func (m *logModel) disturb() {
	switch n := m.rand.IntN(12); n {
	case 6, 7:
		m.useWrongBucket()
	case 0, 1:
		m.images = append(m.images, m.image(m.nodes[0]))
	case 2, 3:
		i := m.rand.IntN(len(m.images))
		m.t.Logf("%d: revert to image %d", m.step, i)
		m.revert(m.nodes[0], m.images[i])
		if n == 3 {
			m.restart(m.rand.IntN(len(m.nodes)))
		}
	case 4:
		m.restart(m.rand.IntN(len(m.nodes)))
	case 5:
		for _, put := range m.late {
			_ = put() // It fails if the number is taken.
		}
	}
}

// useWrongBucket stops the nodes, and runs a node or a command with a bucket that is empty, is an outdated copy, or has
// been used by mistake before. The database may be stale. The nodes must then start with the right bucket.
func (m *logModel) useWrongBucket() {
	ctx, address, action := m.t.Context(), m.rand.IntN(len(m.wrong)), m.rand.IntN(4)
	m.must(m.onNode(m.sync))
	if m.rand.IntN(2) == 0 {
		i := m.rand.IntN(len(m.images))
		m.t.Logf("%d: revert to image %d", m.step, i)
		m.revert(m.nodes[0], m.images[i])
	}
	if s, err := m.nodes[0].journal.ForTests().Position(ctx); err != nil || s.Store == "" { // That would create another store.
		m.must(err)
		return
	}
	if address == 0 || m.wrong[address] == nil || action == 3 {
		m.wrong[address] = &memoryBucket{objects: map[string][]byte{}}
	}
	o, seen := m.options(), m.seen
	if o.Log.Bucket, o.Log.MayMove, o.Log.Confirmed = m.wrong[address], action < 2, action == 2; address > 0 || action == 3 {
		o.Log.Address = fmt.Sprint("wrong", address)
	}
	m.t.Logf("%d: %s with bucket %s", m.step, []string{"node", "node", "rebuild or claim", "claim --abandon-commits"}[action], o.Log.Address)
	if action == 3 {
		c := m.plain(m.database)
		wantRefusal(m.t, c.ClaimLog(ctx, *o.Log, func() error { return c.StartEpoch(ctx) }), ErrWrongBucket, "--config.file")
		m.must(c.Close())
	} else if c, err := m.open(m.database, o); err == nil {
		m.seen = m.position(c)
		m.must(c.Close())
	} else if !errors.Is(err, ErrWrongHistory) {
		m.t.Fatal(err)
	}
	for i := range m.nodes {
		m.restart(i)
	}
	if m.seen = seen; m.rand.IntN(2) == 0 {
		m.wrong[2] = &memoryBucket{objects: maps.Clone(m.bucket.objects)}
	}
}

// failNextUpload lets the next entry arrive at once or later, while its writer sees an error.
func (m *logModel) failNextUpload() {
	arrives := m.rand.IntN(2) == 0
	m.bucket.onPut.Store(&putHook{logstore.EntryPrefix, func(put func() error) error {
		if m.late = append(m.late, put); arrives {
			_ = put()
		}
		return errInjected
	}})
}

func (m *logModel) change() {
	ctx, key, value := m.t.Context(), fmt.Sprint(m.rand.IntN(3)), []string{"", fmt.Sprint(m.step)}[m.rand.IntN(2)]
	switch m.rand.IntN(12) {
	case 0, 1:
		m.changeMarked(func(c *Catalog) error { return setAccess(ctx, c, "token/"+key, value) })
	case 2:
		m.changeMarked(func(c *Catalog) error {
			return c.ChangeRuleGroups(ctx, "t", func([]RuleGroup) ([]RuleGroup, error) { return []RuleGroup{{"t", "n", key, value}}, nil })
		})
	case 3:
		m.changeLogged(func(c *Catalog) error {
			l, err := c.TakeSlot(ctx, "replica/"+key, key)
			if err != nil {
				return err
			}
			return c.DescribeSlot(ctx, l, value)
		})
	case 4:
		m.must(m.onNode(m.checkpoint))
	case 5:
		m.compare()
	case 6:
		removed, err := m.want.Deleted(ctx, time.Now(), 1)
		if m.must(err); len(removed) > 0 {
			m.changeLogged(func(c *Catalog) error { return c.Purge(ctx, []string{removed[0].ID}) })
			delete(m.bucket.objects, removed[0].Name)
		}
	default:
		e := m.upload(m.edit())
		m.changeLogged(func(c *Catalog) error { _, err := c.Commit(ctx, e); return err })
	}
}

func (m *logModel) edit() Edit {
	id := fmt.Sprint("id", m.step)
	e, live := add(id, file(id, 1)), all(m.want.Snapshot())
	switch n := m.rand.IntN(10); {
	case n < 3 && len(live) > 0:
		e.Remove = []string{live[m.rand.IntN(len(live))].ID}
	case n < 5:
		return deleteEdit(id)
	case n == 5:
		return Edit{Token: id, Erase: &Erasure{Tenant: series.DefaultTenant, Request: id}}
	default:
		e.WAL, e.Tables = &WALPosition{Node: "n", Segment: uint64(m.step + 1)}, []Table{{Tenant: series.DefaultTenant, Metric: id}}
	}
	return e
}

// changeLogged repeats a change whose outcome is unknown after more faults.
func (m *logModel) changeLogged(do func(*Catalog) error) {
	m.must(do(m.want))
	if m.rand.IntN(3) == 0 {
		m.failNextUpload()
		err := m.onNode(do)
		if m.bucket.onPut.Store(nil); err == nil {
			return
		}
		if m.t.Logf("%d: %v", m.step, err); !errors.Is(err, ErrUnavailable) || errors.Is(err, series.ErrInvalid) {
			m.t.Fatalf("a failed upload is not reported as an outage: %v", err)
		}
		m.disturb()
		m.disturb()
	}
	m.must(m.onNode(do))
}

// changeMarked makes some changes during an outage of the bucket, and keeps an image of the database from that time.
func (m *logModel) changeMarked(do func(*Catalog) error) {
	m.must(do(m.want))
	outage := m.rand.IntN(2) == 0
	m.t.Logf("%d: change a token or rule group; outage: %v, next image: %d", m.step, outage, len(m.images))
	m.must(m.onNode(func(c *Catalog) error {
		if c.journal.ForTests().ForgetFailure(); !outage {
			return errors.Join(do(c), c.Current(m.t.Context()))
		}
		if err := m.sync(c); err != nil {
			return err
		}
		m.bucket.down.Store(true)
		m.must(do(c))
		m.images = append(m.images, m.image(c))
		m.bucket.down.Store(false)
		return m.sync(c)
	}))
}

func (m *logModel) compare() {
	m.must(m.onNode(func(c *Catalog) error {
		if err := m.sync(c); err != nil {
			return err
		}
		if diff := gocmp.Diff(m.durable(m.want), m.durable(c)); diff != "" {
			m.t.Fatalf("step %d: the database differs (-want +got):\n%s", m.step, diff)
		}
		m.compareSnapshot(c)
		return nil
	}))
}

func (m *logModel) compareSnapshot(c *Catalog) {
	if got, want := c.Snapshot(), m.want.Snapshot(); got.Digest() != want.Digest() || got.TombstonesState() != want.TombstonesState() {
		m.t.Fatalf("step %d: the snapshot has version %d, want %d", m.step, got.Version(), want.Version())
	}
}
