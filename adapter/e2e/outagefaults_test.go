package e2e

import (
	"net/http"
	"strings"

	"herringbone/internal/seed"
)

// outageSwitch is a failure of a dependency that a test can turn on and off.
type outageSwitch struct {
	begin, end func()
	gauge      string // The metric that reports it.
}

// fault prepares an outage before the nodes start, because it may have to put a proxy in their configuration.
type fault func(*outageCluster) outageSwitch

const (
	databaseGauge = "herringbone_catalog_unavailable"
	bucketGauge   = "herringbone_object_store_unavailable"
)

func databaseRefuses(c *outageCluster) outageSwitch {
	return outageSwitch{c.database.Stop, c.database.Restart, databaseGauge}
}

// databaseRejectsConnections closes the database as an administrator would. The server keeps running.
func databaseRejectsConnections(c *outageCluster) outageSwitch {
	run := func(statement string) {
		if err := c.database.Exec("postgres", statement+" WHERE datname LIKE 'catalog%'"); err != nil {
			c.t.Fatal(err)
		}
	}
	begin := func() {
		run("UPDATE pg_database SET datallowconn = false")
		run("SELECT pg_terminate_backend(pid) FROM pg_stat_activity")
	}
	return outageSwitch{begin, func() { run("UPDATE pg_database SET datallowconn = true") }, databaseGauge}
}

func databaseHangs(c *outageCluster) outageSwitch { return c.hang(c.database.Address, databaseGauge) }

func databaseIsReadOnly(c *outageCluster) outageSwitch {
	set := func(value string) {
		for _, statement := range []string{"ALTER SYSTEM SET default_transaction_read_only = " + value, "SELECT pg_reload_conf()"} {
			if err := c.database.Exec("postgres", statement); err != nil {
				c.t.Fatal(err)
			}
		}
	}
	return outageSwitch{func() { set("on") }, func() { set("off") }, databaseGauge}
}

func bucketRefuses(c *outageCluster) outageSwitch {
	return outageSwitch{c.objects.Kill, c.objects.Restart, bucketGauge}
}

func bucketHangs(c *outageCluster) outageSwitch {
	return c.hang(strings.TrimPrefix(c.objects.URL, "http://"), bucketGauge)
}

func bucketIsReadOnly(c *outageCluster) outageSwitch {
	proxy := newS3Proxy(c.t, c.objects.URL, seed.Rand(c.t))
	c.redirect(c.objects.URL, proxy.URL)
	denyWrites := s3Fault{"read-only", func(p *s3Proxy, w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet || r.Method == http.MethodHead {
			p.forward(w, r)
			return
		}
		s3Status(http.StatusForbidden, "AccessDenied")(p, w, r)
	}}
	return outageSwitch{func() { proxy.set(denyWrites, 1) }, func() { proxy.set(denyWrites, 0) }, bucketGauge}
}

// bucketThrottles responds as MinIO does without a quorum.
func bucketThrottles(c *outageCluster) outageSwitch {
	proxy := newS3Proxy(c.t, c.objects.URL, seed.Rand(c.t))
	c.redirect(c.objects.URL, proxy.URL)
	slowDown := s3Fault{"no quorum", func(p *s3Proxy, w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Amz-Request-Id", "1") // A response to HEAD has no body with the code.
		s3Status(http.StatusServiceUnavailable, "SlowDown")(p, w, r)
	}}
	return outageSwitch{func() { proxy.set(slowDown, 1) }, func() { proxy.set(slowDown, 0) }, bucketGauge}
}

// hang returns an outage in which connections to an address stay open, but carry no data.
func (c *outageCluster) hang(address, gauge string) outageSwitch {
	proxy := newWay(c.t, address)
	c.redirect(address, proxy.address)
	end := func() { proxy.block(false) }
	c.t.Cleanup(end)
	return outageSwitch{func() { proxy.block(true) }, end, gauge}
}

func (c *outageCluster) redirect(from, to string) {
	for _, n := range c.nodes() {
		n.configure(strings.NewReplacer(from, to).Replace)
	}
}
