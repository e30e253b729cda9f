package rules

import (
	"maps"
	"sync"
	"time"
)

// reportTable has the latest reports of all nodes, from the catalog and from the nodes themselves. It is safe for concurrent use.
type reportTable struct {
	mu     sync.Mutex
	own    *report
	stored storedReports
	direct map[string]directReport // By node.
}

// datedReport is valid for reportTerm from a time on this node's clock. Its zero value is not valid.
type datedReport struct {
	*report
	at time.Time
}

func (r datedReport) valid() bool { return time.Since(r.at) < reportTerm }

// storedReports is the result of one read of the catalog.
type storedReports struct {
	read   time.Time
	byNode map[string]datedReport // Without this node.
}

// directReport is the outcome of the requests to a node since it last had a fresh report in the catalog.
type directReport struct {
	datedReport
	requested time.Time
	failed    bool // The last request did.
}

func (t *reportTable) setOwn(r *report) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.own = r
}

// setStored retains the direct report of a node until the catalog has a later one. When the database returns, the first node
// to read it would otherwise find itself alone, and take all groups.
func (t *reportTable) setStored(s storedReports) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.read.Before(t.stored.read) {
		return
	}
	t.stored = s
	maps.DeleteFunc(t.direct, func(node string, d directReport) bool {
		leftCluster := time.Since(d.requested) > reportTerm
		return leftCluster || s.byNode[node].at.After(d.requested)
	})
}

func (t *reportTable) freshInCatalog(node string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(t.stored.byNode[node].at) < staleAfter
}

// received notes the response to a request that was sent at the given time.
func (t *reportTable) received(node string, sent time.Time, r *report) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !sent.Before(t.direct[node].requested) {
		t.direct[node] = directReport{datedReport: datedReport{r, sent}, requested: sent}
	}
}

// failed notes that a node has not returned its report. Its last one then expires, and its groups move.
func (t *reportTable) failed(node string, sent time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.direct[node]
	if sent.Before(d.requested) {
		return
	}
	d.requested, d.failed = sent, true
	t.direct[node] = d
}

// latest returns the later of a node's two reports. The caller holds t.mu.
func (t *reportTable) latest(node string) datedReport {
	stored, direct := t.stored.byNode[node], t.direct[node].datedReport
	if direct.at.After(stored.at) {
		return direct
	}
	return stored
}

// peers returns the reports that are valid now.
func (m *Manager) peers() *peers {
	t := &m.reports
	t.mu.Lock()
	defer t.mu.Unlock()
	p := &peers{read: t.stored.read, self: m.opts.Node, reports: map[string]*report{}, silent: map[string]bool{}}
	include := func(node string) {
		if r := t.latest(node); r.valid() {
			p.reports[node] = r.report
		}
	}
	for node := range t.stored.byNode {
		include(node)
	}
	for node, d := range t.direct {
		include(node)
		p.silent[node] = d.failed && time.Since(d.requested) < reportTerm
	}
	if t.own != nil {
		p.reports[p.self] = t.own
	}
	return p
}
