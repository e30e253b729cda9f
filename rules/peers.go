package rules

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"herringbone/rules/runner"
	"herringbone/rules/senders"
	"herringbone/rules/spec"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// Each node that evaluates rules publishes a report in the catalog and reads those of the others, or else requests them
// (direct.go). From the same reports, all nodes compute the same owner for a group. They read at different times, so they can
// briefly disagree, which is why a node also claims a group before it starts it: see reserve.
//
// A node outside a cluster does the same. It wins its own ranking, once the report of any node that it replaces has ended.

const (
	reportPrefix = catalog.RulesReportPrefix
	// reportTerm is how long groups stay with a node that has crashed or is unreachable.
	reportTerm = 30 * time.Second
)

// report is what a node tells the others, and its own next process. storage/catalog/FORMAT.md describes the JSON.
type report struct {
	Available bool                   `json:"available"`
	Ticked    int64                  `json:"ticked"`   // See senders.Tracker.
	Files     map[string]bool        `json:"files"`    // The IDs of the groups in its rule files.
	Running   map[string]bool        `json:"running"`  // The IDs of the groups that it claims. See reserve.
	Notifies  map[series.Tenant]bool `json:"notifies"` // Whether it has Alertmanagers for a tenant.
	senders.Summary
	Zone   string `json:"zone,omitempty"`
	Direct bool   `json:"direct,omitempty"` // It serves ServeState and keeps copies.
}

// peers is the state of all nodes at one time. It is immutable.
type peers struct {
	read    time.Time // When the catalog was last read.
	self    string
	reports map[string]*report // By node, including this one.
	silent  map[string]bool    // The nodes that did not return their report when it was last requested.
}

// hasGroup reports whether the node knows a group. All nodes know the groups of the API, but their rule files can differ.
func (r *report) hasGroup(g *spec.Group) bool { return !g.FromFile || r.Files[g.ID] }

// rank selects a node for a group by rendezvous hashing, so that few groups move when a node comes or
// goes. It returns "" if none is eligible.
func (p *peers) rank(g *spec.Group, eligible, preferred func(*report) bool) (first string) {
	const preference = 1 << 63 // It is not part of the hash, so any preferred node beats all others.
	var best uint64
	for node, r := range p.reports {
		if !eligible(r) {
			continue
		}
		score := xxhash.Sum64String(node+g.ID) >> 1
		if preferred(r) {
			score |= preference
		}
		if score >= best {
			first, best = node, score
		}
	}
	return first
}

// owner returns the node that should evaluate a group, or "". It prefers those that can deliver the group's alerts.
func (p *peers) owner(g *spec.Group) string {
	eligible := func(r *report) bool { return r.Available && r.hasGroup(g) }
	return p.rank(g, eligible, func(r *report) bool { return r.Notifies[g.Tenant] })
}

// owns reports whether this node should evaluate a group.
func (p *peers) owns(g *spec.Group) bool { return p.owner(g) == p.self }

// standby returns the node that should copy the checkpoints of a group that a peer claims, or "". It prefers another zone.
// The standby need not be available, because a fenced node takes over if the last node with the database is lost.
func (p *peers) standby(g *spec.Group) string {
	running := p.reports[p.claimant(g)]
	if running == nil {
		return ""
	}
	eligible := func(r *report) bool { return r != running && r.Direct && r.hasGroup(g) }
	return p.rank(g, eligible, func(r *report) bool { return r.Zone != running.Zone })
}

// claimant returns another node that claims a group, or "".
func (p *peers) claimant(g *spec.Group) string {
	for node, r := range p.reports {
		if node != p.self && r.Running[g.ID] {
			return node
		}
	}
	return ""
}

// runsElsewhere reports whether another node claims a group.
func (p *peers) runsElsewhere(g *spec.Group) bool { return p.claimant(g) != "" }

// lacksEverywhere reports whether it is known that no node has a group, such as one from a file of a query node.
func (p *peers) lacksEverywhere(g *spec.Group) bool {
	for _, r := range p.reports {
		if r.hasGroup(g) {
			return false
		}
	}
	return len(p.reports) > 0
}

// report returns the current report of this node.
func (m *Manager) report() *report {
	r := &report{
		Zone:      m.opts.Zone,
		Direct:    m.opts.Cluster && m.view.Load().complete,
		Available: m.evaluating.Load(),
		Ticked:    m.senders.Ticked.Load(),
		Files:     map[string]bool{},
		Running:   map[string]bool{},
		Notifies:  map[series.Tenant]bool{},
	}
	r.Summary = m.senders.Report()
	v := m.view.Load()
	for _, g := range v.groups {
		alerting := v.settings.AlertingOf(m.opts.Limits(g.Tenant).Alertmanager)
		r.Notifies[g.Tenant] = len(alerting.AlertmanagerConfigs) > 0
		if g.FromFile {
			r.Files[g.ID] = true
		}
	}
	if m.handoverOverdue() {
		return r
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range m.claimed {
		r.Running[id] = true
	}
	return r
}

// publishReport writes this node's report, which is valid for term. The lock covers both building and writing it, because
// an older report that was written last would withdraw a claim.
func (m *Manager) publishReport(ctx context.Context, term time.Duration) error {
	if err := m.reporting.Acquire(ctx, 1); err != nil {
		return err
	}
	defer m.reporting.Release(1)
	text, err := json.Marshal(m.report())
	if err != nil {
		return err
	}
	return m.opts.Catalog.Report(ctx, reportPrefix+m.opts.Node, m.opts.Node, string(text), term)
}

// exchange reads the reports of the other nodes, and publishes this node's.
func (m *Manager) exchange(ctx context.Context) error {
	if len(m.view.Load().groups) == 0 && m.exchanged.Load() == nil { // A later pause would look like an outage.
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	if err := m.readReports(ctx); err != nil {
		return err
	}
	firstExchange := m.exchanged.Load() == nil
	if firstExchange { // This must precede publishReport, which overwrites the report of the node's previous process.
		if err := m.restoreSenders(ctx); err != nil {
			return err
		}
	}
	others := m.applyReports()
	if time.Since(m.reported) >= m.reportInterval(others) {
		if err := m.publishReport(ctx, reportTerm); err != nil {
			return err
		}
		m.reported = time.Now()
	}
	m.exchanged.Store(m.peers())
	return nil
}

// applyReports merges what the other nodes know about senders, and updates this node's own report. It returns theirs.
func (m *Manager) applyReports() (others []*report) {
	var heard []senders.Summary
	for node, r := range m.peers().reports {
		if node != m.opts.Node {
			others, heard = append(others, r), append(heard, r.Summary)
		}
	}
	m.discountOutage(others)
	m.senders.Merge(heard, m.settings.Load())
	m.reports.setOwn(m.report())
	return others
}

// discountOutage shortens the outage that this node will assume when it starts to evaluate. While another node was available,
// senders had a node to write to, so there was no outage for them.
func (m *Manager) discountOutage(others []*report) {
	if m.evaluating.Load() {
		return
	}
	for _, r := range others {
		if !r.Available {
			continue
		}
		availableUntil := r.Ticked + saveEvery.Milliseconds() // Its next report is due then.
		ticked := max(m.senders.Ticked.Load(), availableUntil)
		m.senders.Ticked.Store(min(ticked, time.Now().UnixMilli()))
	}
}

// reportInterval returns how often this node publishes its report.
func (m *Manager) reportInterval(others []*report) time.Duration {
	standalone := len(others) == 0 && !m.opts.Cluster
	if standalone { // Only this node's next process reads the report.
		return min(reportTerm/3, m.settings.Load().RetryWindow())
	}
	return saveEvery
}

// readReports reads the reports of the other nodes from the catalog.
func (m *Manager) readReports(ctx context.Context) error {
	s := storedReports{read: time.Now(), byNode: map[string]datedReport{}}
	list, err := m.opts.Catalog.Descriptions(ctx, reportPrefix, 0)
	if err != nil {
		return err
	}
	for _, d := range list {
		node := strings.TrimPrefix(d.Name, reportPrefix)
		if node == m.opts.Node {
			continue
		}
		r, ok := parseReport(d.About)
		if ok {
			s.byNode[node] = datedReport{r, s.read.Add(min(d.Left-reportTerm, 0))}
		}
	}
	m.reports.setStored(s)
	return nil
}

// parseReport returns false for an unreadable report. Callers skip it, so that one node cannot stop the rules of all.
func parseReport(text string) (r *report, ok bool) {
	r = new(report)
	err := json.Unmarshal([]byte(text), r)
	return r, err == nil
}

// restoreSenders recalls which senders there were when any node was last available, so that rules wait for their backlog
// after an outage of all nodes. It therefore reads expired reports too, including this node's own.
func (m *Manager) restoreSenders(ctx context.Context) error {
	list, err := m.opts.Catalog.Descriptions(ctx, reportPrefix, runner.MaxRenewal)
	latest := new(report)
	for _, d := range list {
		r, ok := parseReport(d.About)
		if ok && r.Ticked > latest.Ticked {
			latest = r
		}
	}
	m.senders.Ticked.Store(max(m.senders.Ticked.Load(), latest.Ticked))
	m.senders.Merge([]senders.Summary{latest.Summary}, m.settings.Load())
	return err
}
