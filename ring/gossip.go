package ring

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"herringbone/internal/instrument"
	"herringbone/ring/peer"
)

// gossip says which nodes of a cluster answer, by memberlist: each asks another one for a sign of life
// every second, and what one notices all know within seconds.
//
// It may be wrong for a time. So nothing that must be right depends on it: who keeps samples
// stands in the catalog, and a quorum is of those that have answered.
//
// It is memberlist's Delegate and EventDelegate. All methods may be called from any goroutine.
type gossip struct {
	self    Node
	about   []byte // The metadata that this node gossips about itself.
	cluster string // See Options.Cluster.
	// seeds returns addresses of the cluster's nodes. Those that are not known to be up are asked
	// again and again, so parts of a cluster that were cut off from each other meet again.
	seeds     func(ctx context.Context) []string
	changed   func() // Called when a node has come or left. It returns at once.
	log       *slog.Logger
	transport *transport

	mu   sync.Mutex // Guards byID.
	byID map[string]*Node
}

// newGossip returns a gossip that knows no other nodes yet. See the fields of gossip for seeds and changed.
func newGossip(o Options, peers *peer.Pool, seeds func(context.Context) []string, changed func()) *gossip {
	g := &gossip{self: o.Self, cluster: o.Cluster, seeds: seeds, changed: changed, log: o.Logger, byID: map[string]*Node{}}
	g.about, _ = json.Marshal(Node{Name: o.Self.Name, Address: o.Self.Address}) // It has nothing that could fail.
	g.transport = newTransport(o.Dial, peers, g)
	f := instrument.New(o.Registerer, "herringbone_gossip_")
	f.GaugeFunc("nodes_up", "Number of cluster nodes that gossip reports as up, including this node.", func() float64 { return float64(1 + len(g.up())) })
	f.GaugeFunc("clock_difference_seconds", "Largest clock skew between this node and any other node, in seconds.", func() float64 { return g.clockDifference().Seconds() })
	return g
}

// check returns an error if this node's metadata exceeds memberlist's size limit.
func (g *gossip) check() error {
	if len(g.about) > memberlist.MetaMaxSize {
		return fmt.Errorf("the node name and advertised address are too long: together they must fit in %d bytes", memberlist.MetaMaxSize)
	}
	return nil
}

const (
	// joinEvery is how often nodes are asked that are not known to be up.
	joinEvery = 10 * time.Second
	// leaveMost is how long a stop may take to tell the others. Else they notice it.
	leaveMost = 500 * time.Millisecond
)

// run takes part until ctx ends. It is called once.
func (g *gossip) run(ctx context.Context) error {
	c := memberlist.DefaultLANConfig()
	c.Name, c.Label, c.Transport = g.self.ID, g.cluster, g.transport
	c.RequireNodeNames = true
	c.TCPTimeout = connectMost
	c.UDPBufferSize = packetBytes
	c.Logger = slog.NewLogLogger(g.log.Handler(), slog.LevelDebug)
	c.Delegate, c.Events = g, g
	list, err := memberlist.Create(c)
	if err != nil {
		return fmt.Errorf("start gossip: %w", err)
	}
	defer func() {
		_ = list.Leave(leaveMost)
		_ = list.Shutdown()
	}()
	tick := time.NewTicker(joinEvery)
	defer tick.Stop()
	for {
		g.join(ctx, list)
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// join asks all seeds at once that are not known to be up.
func (g *gossip) join(ctx context.Context, list *memberlist.Memberlist) {
	var wg sync.WaitGroup
	defer wg.Wait()
	up := g.up()
	for _, address := range g.seeds(ctx) {
		if address != g.self.Address && !slices.ContainsFunc(up, func(n Node) bool { return n.Address == address }) {
			// A seed has no name yet; the transport takes the address for it.
			wg.Go(func() { _, _ = list.Join([]string{address + "/" + anyAddress}) })
		}
	}
}

// handler answers the other nodes. Who may ask is the caller's to see to.
func (g *gossip) handler() http.Handler { return g.transport.handler() }

// These methods implement memberlist.Delegate. Only this node's metadata is gossiped.

func (g *gossip) NodeMeta(int) []byte           { return g.about }
func (*gossip) NotifyMsg([]byte)                {}
func (*gossip) GetBroadcasts(int, int) [][]byte { return nil }
func (*gossip) LocalState(bool) []byte          { return nil }
func (*gossip) MergeRemoteState([]byte, bool)   {}

// These methods implement memberlist.EventDelegate.

func (g *gossip) NotifyJoin(n *memberlist.Node)   { g.note(n, true) }
func (g *gossip) NotifyUpdate(n *memberlist.Node) { g.note(n, true) }
func (g *gossip) NotifyLeave(n *memberlist.Node)  { g.note(n, false) }

func (g *gossip) note(n *memberlist.Node, up bool) {
	name, changed := g.set(n, up)
	switch {
	case !changed:
		return
	case up:
		g.log.Info("cluster node is up", "node", name)
	default:
		g.log.Info("cluster node is down", "node", name)
	}
	g.changed()
}

func (g *gossip) set(about *memberlist.Node, up bool) (name string, changed bool) {
	if about.Name == g.self.ID {
		return "", false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	n := g.byID[about.Name]
	if n == nil {
		n, changed = &Node{}, true
		g.byID[about.Name] = n
	}
	_ = json.Unmarshal(about.Meta, n) // Another version may tell other things.
	changed = changed || n.Up != up
	n.ID, n.Up = about.Name, up
	return n.Name, changed
}

// all returns the other nodes, by name. Those that have left are among them.
func (g *gossip) all() []Node {
	g.mu.Lock()
	defer g.mu.Unlock()
	list := make([]Node, 0, len(g.byID))
	for _, n := range g.byID {
		list = append(list, *n)
	}
	slices.SortFunc(list, func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
	return list
}

func (g *gossip) up() []Node {
	return slices.DeleteFunc(g.all(), func(n Node) bool { return !n.Up })
}

func (g *gossip) of(id string) (n Node, known bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if found := g.byID[id]; found != nil {
		return *found, true
	}
	return Node{}, false
}

// mostDifference is between two clocks that are set right. Where they are not, "now" is not the
// same for the queries of all nodes, nor is what is too old to be written.
const mostDifference = 10 * time.Second

// noteClock is told how far the clock of a node is ahead.
func (g *gossip) noteClock(id string, ahead time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := g.byID[id]
	if n == nil {
		return
	}
	if ahead.Abs() > mostDifference && n.Ahead.Abs() <= mostDifference {
		g.log.Warn("clock skew detected between this node and another cluster node", "node", n.Name, "ahead", ahead.Round(time.Millisecond))
	}
	n.Ahead = ahead
}

func (g *gossip) clockDifference() (most time.Duration) {
	for _, n := range g.up() {
		most = max(most, n.Ahead.Abs())
	}
	return most
}
