package node

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/compactor"
	"herringbone/sql/tables"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// accessAPI makes tenants and tokens. It is not called before the store is open.
func (n *node) accessAPI() *access.API {
	return &access.API{
		Gate:            n.auth,
		Check:           n.checkTenantSettings,
		Stored:          func() []series.Tenant { return slices.Concat(n.store.Tenants(), n.rules.Tenants()) },
		HasData:         func(ctx context.Context, t series.Tenant) (bool, error) { return n.store.HasTenant(ctx, t) },
		FlushNeighbours: func(ctx context.Context) (bool, error) { return n.store.FlushNeighbours(ctx) },
		WouldExpire:     n.wouldExpire,
		CheckChange:     n.checkRetentionChange,
		Delete:          n.eraseTenant,
	}
}

// activeSeriesLoadTimeout limits how long restoreActiveSeries delays startup.
const activeSeriesLoadTimeout = 15 * time.Second

// restoreActiveSeries reloads the active series of tenants that have a limit on them.
func (n *node) restoreActiveSeries(ctx context.Context) {
	if !n.cfg.Roles.Has(config.Ingest) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, activeSeriesLoadTimeout)
	defer cancel()
	for _, t := range n.dir.Catalog.Snapshot().Tenants() {
		if !n.tenantLimits.Load().of(t).BoundsActiveSeries() {
			continue
		}
		if err := n.store.RestoreActiveSeries(ctx, t, func(key []byte) bool { return n.ring.KeepsSeries(t, key) }); err != nil {
			n.log.Warn("could not restore all active series, so new series may take their place in the tenant's limit", "tenant", t, "err", err)
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// tenantSettings are what is set for tenants in the catalog.
func (n *node) tenantSettings() map[series.Tenant]config.TenantSettings {
	return settingsIn(n.auth, n.log)
}

func settingsIn(g *access.Authenticator, log *slog.Logger) map[series.Tenant]config.TenantSettings {
	all := map[series.Tenant]config.TenantSettings{}
	for _, t := range g.Tenants() {
		if t.Deleting { // Other nodes must have dropped its settings by the time that the name has a new owner.
			all[t.Name] = config.TenantSettings{Retention: new(config.Duration)}
			continue
		}
		if len(t.Settings) == 0 || string(t.Settings) == "{}" {
			continue
		}
		s, err := config.StoredTenantSettings(t.Settings)
		if err != nil {
			log.Error("could not read tenant settings, retaining all of the tenant's samples", "tenant", t.Name, "err", err)
		}
		all[t.Name] = s
	}
	return all
}

// TenantSettings returns what is set for tenants in a catalog whose node does not run.
func TenantSettings(ctx context.Context, in access.Store) (map[series.Tenant]config.TenantSettings, error) {
	g := &access.Authenticator{}
	g.Connect(in)
	if err := g.Read(ctx); err != nil {
		return nil, err
	}
	return settingsIn(g, slog.Default()), nil
}

// withTenants returns c with what is set for tenants in the catalog.
func (n *node) withTenants(c config.Config) config.Config { return c.WithTenants(n.tenantSettings()) }

// compactorOptions returns the options of c with the tenant settings in the catalog.
func (n *node) compactorOptions(c config.Config) (compactor.Options, error) {
	limit, err := Memory()
	if err != nil {
		return compactor.Options{}, err
	}
	settings := n.tenantSettings()
	o, err := c.WithTenants(settings).CompactorOptions(limit)
	o.Iceberg = config.IcebergTenants(settings)
	return o, err
}

// tenantLimits are what tenants may do.
type tenantLimits struct {
	overrides map[series.Tenant]*limits.Limits
	defaults  *limits.Limits
	config    config.Config // Includes the settings of the tenants.
	views     map[series.Tenant]map[string]tables.PromQLView
}

func (l *tenantLimits) of(t series.Tenant) *limits.Limits {
	if own := l.overrides[t]; own != nil {
		return own
	}
	return l.defaults
}

// viewsOf returns a tenant's views. Like rules, they wait for samples that are still on their way.
func (n *node) viewsOf(t series.Tenant) tables.PromQLViews {
	l := n.tenantLimits.Load()
	return tables.PromQLViews{ByName: l.views[t], Until: time.Now().Add(-time.Duration(l.config.Global.RuleQueryOffset))}
}

// limitsOf returns the limits of c with those that are set for tenants in the catalog.
func (n *node) limitsOf(c config.Config) *tenantLimits {
	all := &tenantLimits{overrides: map[series.Tenant]*limits.Limits{}, defaults: c.Limits.Limits(), config: n.withTenants(c)}
	all.views = map[series.Tenant]map[string]tables.PromQLView{}
	for t, s := range n.tenantSettings() {
		views, err := s.PromQLViews()
		if err != nil {
			n.log.Error("ignoring invalid views", "tenant", t, "err", err)
		}
		all.views[t] = views
		if own, err := s.LimitsOver(c.Limits); err != nil {
			n.log.Error("could not apply tenant limits, using the default limits", "tenant", t, "err", err)
		} else if !reflect.DeepEqual(own, c.Limits) {
			all.overrides[t] = own.Limits()
		}
		if blocked, err := s.Blocked(); err != nil {
			n.log.Error("could not apply blocked_queries, so none of the tenant's queries are blocked", "tenant", t, "err", err)
		} else if len(blocked) > 0 {
			own := *all.of(t)
			own.BlockedQueries, all.overrides[t] = blocked, &own
		}
		if s.Alertmanager != "" {
			own := *all.of(t)
			own.Alertmanager, all.overrides[t] = s.Alertmanager, &own
		}
	}
	return all
}

// selfMetrics gathers the metrics that the node writes to the default tenant. With multi-tenancy, it omits
// metrics that mention another tenant: only operators may see those, at /metrics. It always omits the metrics of teams,
// because a caller whose selector matches them, such as {namespace!="billing"}, would learn about other teams.
type selfMetrics struct {
	all  prometheus.Gatherer
	auth *access.Authenticator
}

// Gather implements prometheus.Gatherer.
func (o selfMetrics) Gather() ([]*dto.MetricFamily, error) {
	families, err := o.all.Gather()
	families = slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return strings.HasPrefix(f.GetName(), limits.TeamMetricPrefix) })
	if o.auth.Mode() == access.Off {
		return families, err
	}
	for _, f := range families {
		f.Metric = slices.DeleteFunc(f.Metric, func(m *dto.Metric) bool {
			return slices.ContainsFunc(m.Label, namesOtherTenant)
		})
	}
	return families, err
}

// namesOtherTenant reports whether a label contains the name of a tenant other than default. The name of a stored file
// starts with its tenant.
func namesOtherTenant(l *dto.LabelPair) bool {
	if l.GetName() != "tenant" && l.GetName() != "file" {
		return false
	}
	tenant, _, _ := strings.Cut(l.GetValue(), "/")
	return tenant != string(series.DefaultTenant)
}
