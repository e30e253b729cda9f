package config

import "net"

// Listener is an optional listen address and the setting that it comes from.
type Listener struct{ Setting, Address string }

// Listeners returns the configured addresses that --web.config.file protects, other than --web.listen-address.
func (c Config) Listeners() []Listener {
	var list []Listener
	for _, l := range []Listener{{"--web.grpc-listen-address", c.Web.GRPCListenAddress}, {"postgres.listen", c.Postgres.Listen}, {"flight.listen", c.Flight.Listen}} {
		if l.Address != "" {
			list = append(list, l)
		}
	}
	return list
}

func (c Config) sqlClientChecks() []check {
	p := c.Postgres
	return []check{
		{optionalAddress(p.Listen), "postgres.listen", "an address such as 127.0.0.1:5433", p.Listen},
		{optionalAddress(c.Flight.Listen), "flight.listen", "an address such as 127.0.0.1:8815", c.Flight.Listen},
		{p.Dialect == "duckdb" || p.Dialect == "postgresql", "postgres.dialect", "duckdb or postgresql", p.Dialect},
		{p.MaxConnections > 0, "postgres.max_connections", "greater than 0", p.MaxConnections},
		{p.MaxConnectionsPerTenant >= 0, "postgres.max_connections_per_tenant", "0 or more", p.MaxConnectionsPerTenant},
	}
}

func optionalAddress(address string) bool {
	_, _, err := net.SplitHostPort(address)
	return address == "" || err == nil
}
