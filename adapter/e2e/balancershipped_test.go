package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"

	"herringbone/internal/tier"
	"herringbone/remote"
)

// statsAddress is where the shipped configuration serves HAProxy's statistics page.
const statsAddress = "127.0.0.1:8404"

// TestBalancerAsShipped runs deploy/cluster/haproxy.cfg unchanged. That needs a private network, with
// its own DNS server and with the ports that the file uses.
func TestBalancerAsShipped(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	if !withNetwork(t) {
		return
	}
	hosts := map[string][4]byte{"a.": {127, 0, 0, 2}, "b.": {127, 0, 0, 3}, "c.": {127, 0, 0, 4}}
	var ready atomic.Bool // Node a is then ready for writes only, and the other two for queries only.
	ready.Store(true)
	for name, ip := range hosts {
		serveBehindBalancer(t, net.IP(ip[:]), func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/-/ready" && (!ready.Load() || (name == "a.") != (r.FormValue("for") == "writes")) {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			fmt.Fprint(w, name)
		})
	}
	serveDNS(t, hosts)
	balancer, stats := startShippedBalancer(t), newServer(t, "the statistics page", "", statsAddress)
	awaitServers(t, stats, "writes,a:UP", "writes,b:NOLB", "writes,c:NOLB", "queries,a:NOLB", "queries,b:UP", "queries,c:UP")

	for _, path := range append(remote.Paths(), "/api/v1/write", "/api/v1/push", "/otlp/v1/metrics", "/prometheus/api/v1/write") {
		if node := servedBy(t, balancer, path); node != "a." {
			t.Errorf("%s was served by %q, not by the node that is ready for writes", path, node)
		}
	}
	for _, path := range []string{"/api/v1/query", "/api/v1/read", "/api/v1/sql", "/api/v1/metadata", "/metrics", "/prometheus/api/v1/query"} {
		if node := servedBy(t, balancer, path); node != "b." && node != "c." {
			t.Errorf("%s was served by %q, not by a node that is ready for queries", path, node)
		}
	}

	// Two nodes are down and the third is not ready. It still gets every request.
	ready.Store(false)
	for _, ip := range []string{"127.0.0.2", "127.0.0.3"} {
		run(t, "ip", "route", "add", "unreachable", ip, "table", "local")
	}
	awaitServers(t, stats, "writes,a:DOWN", "queries,b:DOWN", "queries,c:NOLB", "queries,any-a:DOWN", "queries,any-b:DOWN", "queries,any-c:UP", "writes,any-c:UP")
	for range 9 {
		for _, path := range []string{"/api/v1/query", "/api/v1/write"} {
			if node := servedBy(t, balancer, path); node != "c." {
				t.Fatalf("%s was served by %q, not by the last running node", path, node)
			}
		}
	}

	if c, err := net.Dial("tcp", strings.Replace(statsAddress, "127.0.0.1", "127.0.0.4", 1)); err == nil {
		t.Errorf("the statistics page listens on other addresses than %s", statsAddress)
		_ = c.Close()
	}
}

func startShippedBalancer(t *testing.T) *server {
	t.Helper()
	if _, err := exec.LookPath("haproxy"); err != nil {
		t.Fatal(err)
	}
	resolvConf := filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(resolvConf, []byte("nameserver 127.0.0.1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	config, err := filepath.Abs(deploy + "cluster/haproxy.cfg")
	if err != nil {
		t.Fatal(err)
	}
	s := newServer(t, "haproxy", "unshare", "127.0.0.1:9201", "--mount", "sh", "-c",
		`mount --bind "$1" /etc/resolv.conf && exec haproxy -db -f "$2"`, "sh", resolvConf, config)
	s.start()
	return s
}

// serveBehindBalancer serves port 9201 of one address, although HAProxy binds that port on all of them.
func serveBehindBalancer(t *testing.T, ip net.IP, h http.HandlerFunc) {
	t.Helper()
	shared := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (err error) {
		controlErr := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
		return errors.Join(controlErr, err)
	}}
	l, err := shared.Listen(t.Context(), "tcp", ip.String()+":9201")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: h}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close() })
}

// serveDNS resolves the hosts on 127.0.0.1.
func serveDNS(t *testing.T, hosts map[string][4]byte) {
	t.Helper()
	c, err := net.ListenPacket("udp", "127.0.0.1:53")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	go func() {
		for packet := make([]byte, 4096); ; {
			n, from, err := c.ReadFrom(packet)
			if err != nil {
				return
			}
			var m dnsmessage.Message
			if m.Unpack(packet[:n]) != nil || len(m.Questions) != 1 {
				continue
			}
			q := m.Questions[0]
			m.Response, m.RecursionAvailable, m.Additionals = true, true, nil
			if ip, ok := hosts[q.Name.String()]; ok && q.Type == dnsmessage.TypeA {
				m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: 60}, Body: &dnsmessage.AResource{A: ip}}}
			}
			if response, err := m.Pack(); err == nil {
				_, _ = c.WriteTo(response, from) // The resolver retries.
			}
		}
	}()
}

// awaitServers waits until the statistics page shows each "backend,server:status".
func awaitServers(t *testing.T, stats *server, want ...string) {
	t.Helper()
	await(t, "HAProxy to see the state of the nodes", time.Minute, func() error {
		page, err := stats.get("/;csv")
		if err != nil {
			return err
		}
		const statusColumn = 17
		got := map[string]bool{}
		for line := range bytes.Lines(page) {
			if f := strings.Split(string(line), ","); len(f) > statusColumn {
				got[f[0]+","+f[1]+":"+f[statusColumn]] = true
			}
		}
		for _, state := range want {
			if !got[state] {
				return fmt.Errorf("%s is not among %v", state, got)
			}
		}
		return nil
	})
}

// servedBy returns the response to a POST request.
func servedBy(t *testing.T, balancer *server, path string) string {
	t.Helper()
	resp, err := balancer.client.Post(balancer.url(path), "text/plain", strings.NewReader("body"))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
