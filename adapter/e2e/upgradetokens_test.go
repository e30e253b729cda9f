package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"herringbone/storage/iceberg/icebergtest"
)

const upgradeRules = `
name: g
interval: 1s
query_offset: 0s
rules: [{record: clock, expr: time()}, {alert: Always, expr: vector(1)}]
`

// upgradeWithTokens upgrades a cluster in token mode node by node, and removes tenants.mode from all but the first node.
// The tokens, rule group and Iceberg table of the old release keep working, and no node ever serves a request without a token.
func upgradeWithTokens(t *testing.T) {
	const mode = "tenants: {mode: token}\n"
	r, old := prepareReplicas(t, 3, 3), findReleased(t)
	ctx, cancel := context.WithCancel(t.Context())
	var probes sync.WaitGroup
	defer probes.Wait()
	defer cancel()
	for _, n := range r.nodes {
		n.configure(func(text string) string { return text + mode })
		n.binary = old
		anonymous := *n.server
		probes.Go(func() { probeWithoutToken(ctx, t, &anonymous) })
	}
	r.startAll()
	first := r.nodes[0]
	token, err := exec.CommandContext(ctx, old, "token", "first", "--config.file="+first.config, "--data.dir="+first.dir).Output()
	if err != nil {
		t.Fatal(err)
	}
	operator := first.withToken(strings.TrimSpace(string(token)))
	tokens := map[string]string{}
	for _, name := range []string{"stays", "deleted"} {
		operator.retry(http.MethodPost, "/api/v1/admin/tenants", fmt.Sprintf(`{"name": %q, "settings": {"iceberg": true}}`, name))
		var created struct{ Data struct{ Token string } }
		text := operator.retry(http.MethodPost, "/api/v1/admin/tokens", fmt.Sprintf(`{"name": "t", "tenants": [%q], "rights": ["read", "write", "rules"]}`, name))
		if err := json.Unmarshal(text, &created); err != nil {
			t.Fatal(err)
		}
		tokens[name] = created.Data.Token
		first.withToken(tokens[name]).retry(http.MethodPost, "/write", "of_"+name+" value=1")
		first.withToken(tokens[name]).retry(http.MethodPost, "/config/v1/rules/team", upgradeRules)
	}
	tenant := &upgradedTenant{replicasTest: r, operator: operator, token: tokens["stays"]}
	tenant.writeAndCheck()
	for i, n := range r.nodes {
		n.process.stop()
		if n.binary = adapterBinary; i > 0 {
			n.configure(func(text string) string { return strings.Replace(text, mode, "", 1) })
		}
		n.startReady()
		tenant.writeAndCheck()
		if i == 0 { // The old nodes must cope with the rows that this removes from the catalog.
			operator.retry(http.MethodDelete, "/api/v1/admin/tenants/deleted", "")
			tenant.writeAndCheck()
		}
	}
	for _, n := range r.nodes {
		if err := wantStatus(n.withToken(tokens["deleted"]), http.MethodGet, "/api/v1/labels", http.StatusUnauthorized); err != nil {
			t.Error(err)
		}
	}
}

// retry repeats a request until it succeeds. It can fail while replicas reconnect, or until a node has seen a new tenant.
func (s *server) retry(method, path, body string) (text []byte) {
	s.t.Helper()
	await(s.t, method+" "+path, time.Minute, func() (err error) {
		text, err = s.do(method, path, "text/plain", []byte(body))
		return err
	})
	return text
}

// upgradedTenant is the tenant "stays", which has upgradeRules and an Iceberg table.
type upgradedTenant struct {
	*replicasTest
	operator *server
	token    string
	written  int       // Series of the measurement m.
	activeAt time.Time // Of the alert.
}

// writeAndCheck writes a series to each node, and then checks the series, the table and the rules on each node.
func (u *upgradedTenant) writeAndCheck() {
	u.t.Helper()
	began := time.Now()
	for _, n := range u.nodes {
		u.written++
		n.withToken(u.token).retry(http.MethodPost, "/write?precision=ms", fmt.Sprintf("m,n=%d value=1 %d", u.written, u.began.UnixMilli()))
	}
	for i, n := range u.nodes {
		text := n.withToken(u.token).retry(http.MethodGet, "/api/v1/series?match[]=m_value&match[]=m", "")
		if got := strings.Count(string(text), `"n":`); got != u.written {
			u.t.Fatalf("node %d returns %d of %d series", i, got, u.written)
		}
	}
	u.operator.retry(http.MethodPost, "/-/flush", "")
	for i, n := range u.nodes {
		s := n.withToken(u.token)
		if got := u.countTableRows(s); got != u.written {
			u.t.Fatalf("the table from node %d has %d of %d rows", i, got, u.written)
		}
		alerts := s.awaitEvaluation(began).Groups[0].Rules[1].Alerts
		if len(alerts) == 1 && u.activeAt.IsZero() {
			u.activeAt = alerts[0].ActiveAt
		}
		if len(alerts) != 1 || alerts[0].State != "firing" || !alerts[0].ActiveAt.Equal(u.activeAt) {
			u.t.Fatalf("node %d reports the alerts %+v, want one that has been firing since %v", i, alerts, u.activeAt)
		}
		until := time.Now() // The series has begun by now.
		await(u.t, "a recorded series without gaps", time.Minute, func() error { return s.checkEverySecond("clock", until) })
	}
}

// countTableRows returns the number of rows of the measurement m in the Iceberg table.
func (u *upgradedTenant) countTableRows(s *server) (rows int) {
	u.t.Helper()
	var loaded loadedTable
	if err := json.Unmarshal(s.retry(http.MethodGet, icebergNamespaces+"/stays/tables/samples", ""), &loaded); err != nil {
		u.t.Fatal(err)
	}
	table := icebergtest.Read(u.t, loaded.Metadata, func(path string) []byte {
		_, name, _ := strings.Cut(path, "/replicas/") // The store's prefix in the bucket.
		content, err := os.ReadFile(filepath.Join(filepath.Dir(u.snapshots), name))
		if err != nil {
			u.t.Fatal(err)
		}
		return content
	})
	for _, row := range table.Rows {
		if row["n"] != nil {
			rows++
		}
	}
	return rows
}

// probeWithoutToken fails the test if a read or write without a token succeeds before ctx ends.
func probeWithoutToken(ctx context.Context, t *testing.T, s *server) {
	for ctx.Err() == nil {
		_, readErr := s.get("/api/v1/labels")
		_, writeErr := s.do(http.MethodPost, "/write", "text/plain", []byte("anonymous value=1"))
		if readErr == nil || writeErr == nil {
			t.Errorf("%s served a request without a token: read error %v, write error %v", s.address, readErr, writeErr)
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}
