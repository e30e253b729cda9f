package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/promql"
	"herringbone/ring"
	"herringbone/rules"
	"herringbone/rules/runner"
	"herringbone/rules/spec"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/reason"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

func (n *node) ruleSettings(c config.Config, groups []*spec.Group) (s spec.Settings, err error) {
	s = c.RuleSettings()
	s.Files = groups
	if s.ExternalURL, err = url.Parse(strings.TrimSuffix(n.pageURL, "/")); err != nil {
		return s, fmt.Errorf("--web.external-url: %w", err)
	}
	return s, nil
}

// rulePeers connects the rule managers of a cluster. The cluster listener is opened before the manager exists.
type rulePeers struct {
	manager atomic.Pointer[rules.Manager]
}

// connect returns the handler for the cluster address, which passes all other requests to next.
func (p *rulePeers) connect(id string, next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+ring.RuleStatusPath, func(w http.ResponseWriter, r *http.Request) { p.manager.Load().ServeStatus(w, r) })
	mux.Handle("POST "+ring.RuleStatePath, ring.AddressedTo(id, func(w http.ResponseWriter, r *http.Request) { p.manager.Load().ServeState(w, r) }))
	mux.Handle("/", next)
	return mux
}

// openRules creates the rule manager. Only nodes with the ingest role evaluate rules, with or without the query role.
func (n *node) openRules() error {
	groups, err := n.ruleFiles.loadAtStart(n.cfg)
	if err != nil {
		return err
	}
	s, err := n.ruleSettings(n.cfg, groups)
	if err != nil {
		return err
	}
	o := rules.Options{
		Catalog: n.dir.Catalog, Aggregates: n.store, MaxConcurrency: n.cfg.Rules.Slots(n.queryMemory.Size()), Registerer: n.registry, Logger: n.log,
		Node: n.dir.Node, Cluster: n.cfg.Cluster.Replicas > 1, Zone: n.cfg.Cluster.Zone,
		Engine:  func() runner.QueryFunc { return n.promql.Load().Evaluate },
		Explain: func() reason.Func { return n.promql.Load().ExplainEmpty },
		RestrictedEngine: func(f restrict.Filter) runner.QueryFunc {
			return promql.Restricted{API: n.promql.Load(), Filter: f}.Evaluate
		},
		Available: n.canEvaluateRules, CatalogOutage: n.dir.Catalog.Away,
		Limits:    func(t series.Tenant) *limits.Limits { return n.tenantLimits.Load().of(t) },
		Retained:  func(t series.Tenant) time.Duration { return n.tenantLimits.Load().config.Retained(t) },
		Deletions: n.auth.Deletions, ConfirmDeletions: n.auth.ConfirmDeletions,
		MultiTenant: func() bool { return n.auth.Mode() != access.Off },
	}
	if o.Cluster {
		o.Peers = n.ring.RulePeers()
	}
	if n.pipeline != nil {
		o.Sink = ruleSink{n.pipeline, n.routes.rejected}
		o.RepairSink = ruleSink{n.pipeline.WithoutForwarding(), n.routes.rejected}
		o.RecordSink = n.pipeline
	}
	n.rules, err = rules.New(o, s)
	n.rulePeers.manager.Store(n.rules)
	return err
}

// checkTenantSettings also checks what depends on this node's configuration: the tenant's Alertmanager and the expressions of its views.
func (n *node) checkTenantSettings(text json.RawMessage) error {
	s, err := config.ParseTenantSettings(text)
	if err != nil {
		return err
	}
	if s.Alertmanager != "" && !n.rules.HasAlertmanager(s.Alertmanager) {
		return series.Errorf(series.ErrInvalid, "alertmanager: alerting.named_alertmanagers has no entry %.100q", s.Alertmanager)
	}
	views, _ := s.PromQLViews() // CheckTenantSettings reports the others.
	for name, v := range views {
		if err := n.promql.Load().CheckView(v.Expr, v.Step, v.Labels); err != nil {
			return series.Errorf(series.ErrInvalid, "views.%s: expr: %w", name, err)
		}
	}
	return config.CheckTenantSettings(text)
}

// stored receives every batch that the write pipeline has stored.
func (n *node) stored(t series.Tenant, b *series.Batch) {
	n.forward.Forward(t, b)
	if b.Origin == series.OriginLive {
		n.rules.Observe(t, b)
	}
}

// evaluateRules runs the rule manager until ctx ends. wait returns once it has handed over its groups.
func (n *node) evaluateRules(ctx context.Context, g *errgroup.Group) (wait func()) {
	ended := make(chan struct{})
	g.Go(func() error {
		defer close(ended)
		return n.rules.Run(ctx)
	})
	return func() { <-ended }
}

func (n *node) canEvaluateRules(ctx context.Context) error {
	if n.life.incomplete() || !n.auth.Loaded() {
		return series.Errorf(series.ErrNotReady, "the catalog has not been read yet")
	}
	if err := n.life.alone(); err != nil {
		return err
	}
	if err := n.canQuery(ctx); err != nil {
		return err
	}
	if err := n.auth.ConfirmDeletions(ctx); err != nil { // Every evaluation needs it.
		return err
	}
	return n.canWrite(ctx)
}

// rules are the routes that manage rules. The query API serves their state.
func (r *routes) rules() []route {
	handler := func(a *api) http.Handler { return a.rules }
	list, edit := r.whenReady(handler), r.sameOrigin(r.whenAdmin(handler))
	forEditors := access.Requirement{Right: access.Rules}
	return []route{
		{"GET /config/v1/rules", forReaders, list},
		{"GET /config/v1/rules/{namespace}", forReaders, list},
		{"GET /config/v1/rules/{namespace}/{group}", forReaders, list},
		{"POST /config/v1/rules/{namespace}", forEditors, edit},
		{"DELETE /config/v1/rules/{namespace}", forEditors, edit},
		{"DELETE /config/v1/rules/{namespace}/{group}", forEditors, edit},
		{"POST " + rules.BackfillPath, forEditors, edit},
		{"POST " + rules.ReplayPath, forSeriesReaders, r.sameOrigin(queries.WithClient(r.whenReady(func(a *api) http.Handler { return a.replay })))},
	}
}
