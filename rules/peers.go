package rules

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"herringbone/storage/series"
)

const (
	reportPrefix = "rules/node/"
	dutyPrefix   = "duty/" // Of the lease behind a Duty.
	// reportTerm is how long groups stay with a node that has crashed or lost the catalog.
	reportTerm = 30 * time.Second
)

// report is what a node tells the others, and its own next process. storage/catalog/FORMAT.md describes the JSON.
type report struct {
	Address   string                                    `json:"address"`
	Available bool                                      `json:"available"`
	Ticked    int64                                     `json:"ticked"`   // See senders.
	Files     map[string]bool                           `json:"files"`    // The IDs of the groups in its rule files.
	Running   map[string]bool                           `json:"running"`  // The IDs of the groups that it claims. See reserve.
	Notifies  map[series.Tenant]bool                    `json:"notifies"` // Whether it has Alertmanagers for a tenant.
	Senders   map[series.Tenant]map[uint64]senderReport `json:"senders"`
}

// peers is the state of all nodes at one time. It is immutable.
type peers struct {
	read    time.Time
	self    string
	reports map[string]*report // By node, including this one.
	// legacy has the leases of nodes that publish no report. Such a node evaluates all groups that its lease covers.
	legacy map[string]bool
}

// owner selects the node for a group by rendezvous hashing, so that few groups move when a node comes or goes. It prefers
// nodes that can deliver the group's alerts.
func (p *peers) owner(g *Group) (owner string) {
	var best uint64
	for node, r := range p.reports {
		score := xxhash.Sum64String(node+g.id) >> 1
		if r.Notifies[g.Tenant] {
			score |= 1 << 63
		}
		if r.Available && (!g.fromFile || r.Files[g.id]) && score >= best {
			owner, best = node, score
		}
	}
	return owner
}

func (p *peers) runsElsewhere(g *Group) bool {
	for node, r := range p.reports {
		if node != p.self && r.Running[g.id] {
			return true
		}
	}
	return p.legacy[g.lease()]
}

func (m *Manager) report() *report {
	r := &report{
		Address: m.opts.Address, Available: m.evaluating.Load(), Ticked: m.senders.ticked.Load(), Senders: m.senders.report(),
		Files: map[string]bool{}, Running: map[string]bool{}, Notifies: map[series.Tenant]bool{},
	}
	v := m.view.Load()
	for _, g := range v.groups {
		if r.Notifies[g.Tenant] = len(v.settings.alerting(m.opts.Limits(g.Tenant).Alertmanager).AlertmanagerConfigs) > 0; g.fromFile {
			r.Files[g.id] = true
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range m.claimed {
		r.Running[id] = true
	}
	return r
}

func (m *Manager) publishReport(ctx context.Context, term time.Duration) error {
	m.reporting.Lock()
	defer m.reporting.Unlock()
	text, err := json.Marshal(m.report())
	if err != nil {
		return err
	}
	return m.opts.Catalog.Report(ctx, reportPrefix+m.opts.Node, m.opts.Node, string(text), term)
}

// exchange reads the reports of the other nodes, and publishes this node's.
func (m *Manager) exchange(ctx context.Context) error {
	if len(m.view.Load().groups) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	p, others, err := m.readReports(ctx)
	if err != nil {
		return err
	}
	for _, r := range others {
		if r.Available && !m.evaluating.Load() { // Senders had a node to write to, so there was no outage for them.
			m.senders.ticked.Store(min(max(m.senders.ticked.Load(), r.Ticked+saveEvery.Milliseconds()), time.Now().UnixMilli()))
		}
	}
	if m.peers.Load() == nil {
		if err := m.restoreSenders(ctx); err != nil {
			return err
		}
	}
	m.senders.merge(others, m.settings.Load())
	p.reports[p.self] = m.report()
	every := saveEvery
	if len(others) == 0 && !m.opts.Cluster { // Only this node's next process reads it.
		every = min(reportTerm/3, m.settings.Load().retryWindow())
	}
	if time.Since(m.reported) >= every {
		if err := m.publishReport(ctx, reportTerm); err != nil {
			return err
		}
		m.reported = time.Now()
	}
	m.peers.Store(p)
	return nil
}

func (m *Manager) readReports(ctx context.Context) (p *peers, others []*report, err error) {
	p = &peers{read: time.Now(), self: m.opts.Node, reports: map[string]*report{}, legacy: map[string]bool{}}
	leases, err := m.opts.Catalog.Leases(ctx, dutyPrefix+"rules/")
	if err != nil {
		return nil, nil, err
	}
	list, err := m.opts.Catalog.Descriptions(ctx, reportPrefix, reportTerm) // A crashed node's leases can outlast its report.
	if err != nil {
		return nil, nil, err
	}
	reporting := map[string]bool{p.self: true}
	for _, d := range list {
		node, r := strings.TrimPrefix(d.Name, reportPrefix), new(report)
		if reporting[node] = true; node != p.self && d.Left > 0 && json.Unmarshal([]byte(d.About), r) == nil {
			p.reports[node], others = r, append(others, r)
		}
	}
	for _, l := range leases {
		p.legacy[strings.TrimPrefix(l.Name, dutyPrefix)] = !reporting[l.Holder]
	}
	return p, others, nil
}

// restoreSenders recalls which senders there were when a node was last available.
func (m *Manager) restoreSenders(ctx context.Context) error {
	list, err := m.opts.Catalog.Descriptions(ctx, reportPrefix, maxRenewal)
	latest := new(report)
	for _, d := range list {
		if r := new(report); json.Unmarshal([]byte(d.About), r) == nil && r.Ticked > latest.Ticked {
			latest = r
		}
	}
	m.senders.ticked.Store(max(m.senders.ticked.Load(), latest.Ticked))
	m.senders.merge([]*report{latest}, m.settings.Load())
	return err
}
