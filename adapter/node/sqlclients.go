package node

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/common/version"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"

	"herringbone/adapter/access"
	"herringbone/adapter/server"
	"herringbone/sql"
	"herringbone/sql/flightsql"
	"herringbone/sql/pgwire"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// sqlClients are the listeners for database protocols. Each is nil unless it is configured.
type sqlClients struct {
	postgres *pgwire.Server
	flight   *server.Server
}

// listenSQL opens the listeners for database protocols. They are protected like the HTTP server.
func (n *node) listenSQL(ctx context.Context, e server.Exposure) error {
	if err := n.listenPostgres(ctx, e); err != nil {
		return err
	}
	return n.listenFlight(ctx, e)
}

func (n *node) listenFlight(ctx context.Context, e server.Exposure) error {
	address := n.cfg.Flight.Listen
	if address == "" {
		return nil
	}
	if err := n.checkSQLAddress(ctx, e, "flight.listen", address); err != nil {
		return err
	}
	handler, err := flightsql.New(flightsql.Options{
		Authorize: n.authorizer(n.auth.AdmitReader), Tokens: func() bool { return n.auth.Mode() == access.ByToken },
		DatabaseLabel: n.cfg.Influx.DatabaseLabel, Version: version.Version, Logger: n.log,
	})
	if err == nil {
		n.sqlClients.flight, err = server.New(ctx, address, n.options.WebConfigFile, n.descriptors.Connections, n.credentials.Guard(handler, n.log), n.log)
	}
	if err != nil {
		return fmt.Errorf("flight.listen: %w", err)
	}
	n.sqlClients.flight.AllowUnpaddedCredentials()
	n.log.Info("listening for Flight SQL clients", "address", n.sqlClients.flight.Address())
	return nil
}

func (n *node) listenPostgres(ctx context.Context, e server.Exposure) error {
	c, p := &n.sqlClients, n.cfg.Postgres
	if p.Listen == "" {
		return nil
	}
	if err := n.checkSQLAddress(ctx, e, "postgres.listen", p.Listen); err != nil {
		return err
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", p.Listen)
	if err != nil {
		return fmt.Errorf("postgres.listen: %w", err)
	}
	c.postgres = pgwire.New(l, pgwire.Options{
		Authorize: n.authorizer(n.auth.AdmitPostgresReader), TLS: n.credentials.TLS,
		NeedsPassword:  func() bool { return n.auth.Mode() == access.ByToken || n.credentials.HasUsers() },
		MaxConnections: p.MaxConnections, MaxConnectionsPerTenant: p.MaxConnectionsPerTenant, Dialect: p.Dialect, Logger: n.log,
	})
	n.log.Info("listening for PostgreSQL clients", "address", l.Addr().String())
	return nil
}

func (n *node) checkSQLAddress(ctx context.Context, e server.Exposure, setting, address string) error {
	open, err := e.Check(ctx, address, n.options.Insecure)
	if err != nil {
		return fmt.Errorf("%s: %w", setting, err)
	}
	if open {
		n.log.Warn("listening for SQL clients on a non-loopback address without TLS and authentication: anyone who can reach it can read data", "address", address)
	}
	return nil
}

// admitReader is the access check of a database protocol.
type admitReader func(ctx context.Context, tenant, token string) (context.Context, series.Tenant, func(), error)

func (n *node) authorizer(admit admitReader) sql.Authorize {
	return func(ctx context.Context, c sql.Client) (*sql.Grant, error) { return n.authorizeSQL(ctx, c, admit) }
}

func (n *node) authorizeSQL(ctx context.Context, c sql.Client, admit admitReader) (*sql.Grant, error) {
	if err := n.credentials.Verify(c.User, c.Password, c.Chains); err != nil {
		return nil, err
	}
	ctx, tenant, end, err := admit(withClient(ctx, c), c.Tenant, c.Password)
	if err != nil {
		return nil, err
	}
	switch now := n.life.now(); {
	case now != phaseReady:
		err = series.Errorf(series.ErrNotReady, "the node is %v", now)
	case n.life.incomplete():
		err = series.Errorf(series.ErrNotReady, "the node is waiting for the catalog")
	case n.sql == nil:
		err = series.Errorf(series.ErrNotReady, "SQL is not available on this node: it requires the query role, sql.enabled, and a kernel that can sandbox SQL workers")
	default:
		return &sql.Grant{Context: ctx, Tenant: tenant, Engine: n.sql, End: end}, nil
	}
	end()
	return nil, err
}

// withClient records the client for the list of active queries.
func withClient(ctx context.Context, c sql.Client) context.Context {
	r := (&http.Request{RemoteAddr: c.Address, Header: http.Header{"User-Agent": {c.Agent}}}).WithContext(ctx)
	queries.WithClient(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { ctx = r.Context() })).ServeHTTP(nil, r)
	return ctx
}

func (c *sqlClients) serve(g *errgroup.Group) {
	if c.postgres != nil {
		g.Go(c.postgres.Serve)
	}
	if c.flight != nil {
		g.Go(c.flight.Serve)
	}
}

// shutdown lets running statements finish until ctx ends.
func (c *sqlClients) shutdown(ctx context.Context) error {
	var g errgroup.Group
	if c.postgres != nil {
		g.Go(func() error { return c.postgres.Shutdown(ctx) })
	}
	if c.flight != nil {
		g.Go(func() error { return c.flight.Shutdown(ctx) })
	}
	return g.Wait()
}

// eachPoint implements sql.PromQL with the PromQL engine that is in service.
func (n *node) eachPoint(ctx context.Context, t series.Tenant, expr string, start, end time.Time, periods []time.Duration, monthly bool,
	each func(labels.Labels, int64, float64, *histogram.FloatHistogram) error,
) error {
	return n.promql.Load().EachPoint(ctx, t, expr, start, end, periods, monthly, each)
}

// eachSeries implements sql.SeriesLookup with the PromQL API that is in service.
func (n *node) eachSeries(ctx context.Context, t series.Tenant, selector string, start, end time.Time, each func(labels.Labels)) error {
	return n.promql.Load().EachSeries(ctx, t, selector, start, end, each)
}
