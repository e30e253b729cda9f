package node

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"herringbone/adapter/access"
	"herringbone/adapter/server"
	"herringbone/remote/rejected"
	"herringbone/storage/status"
)

// A node without authentication relies on its loopback address, which does not keep out a local browser. A web page can make
// its own name resolve to 127.0.0.1 (DNS rebinding), and the browser then treats the node as that page's origin. The page
// cannot change the Host header, which still has its name, so the node accepts only names that are known to be its own.

// healthPaths reveal nothing, and load balancers and agents probe them under any name.
var healthPaths = []string{"/-/healthy", "/-/ready", "/health", "/ping"}

// containerHosts are the names under which Docker and Podman containers reach their machine. The domain .internal is
// reserved, so no web page can have them.
var containerHosts = []string{"host.docker.internal", "host.containers.internal"}

// checkHost rejects unknown host names while the node has no authentication. Unless it is insecure, such a node only listens on loopback.
func (n *node) checkHost(location server.Location, next http.Handler) http.Handler {
	if n.options.Insecure {
		return next
	}
	machine, _ := os.Hostname() // Without it, the other names still work.
	own := append([]string{"localhost", hostName(machine), hostName(n.options.ListenAddress), hostName(location.Host())}, containerHosts...)
	reject := n.routes.unknownHost()
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if !mayBeRebound(req, own) || n.auth.Mode() == access.ByToken || n.credentials.Authenticates() {
			next.ServeHTTP(w, req)
			return
		}
		reject.ServeHTTP(w, req)
	})
}

// mayBeRebound reports whether a request could be from a page whose name is not among own, and could do harm.
func mayBeRebound(req *http.Request, own []string) bool {
	name := hostName(req.Host)
	_, err := netip.ParseAddr(name)
	needsNoDNS := name == "" || err == nil || strings.HasSuffix(name, ".localhost") // Browsers resolve such names to loopback themselves.
	isOwn := needsNoDNS || slices.Contains(own, name)
	// Browsers send Origin with every POST, so writers behind a proxy need no setting.
	notFromBrowser := req.Method == http.MethodPost && req.Header.Get("Origin") == ""
	return !isOwn && !notFromBrowser && !slices.Contains(healthPaths, canonicalPath(req.URL.Path))
}

// hostName returns the name in a host, which may have a port, in the form in which names are compared.
func hostName(host string) string {
	return strings.TrimSuffix(strings.ToLower((&url.URL{Host: host}).Hostname()), ".")
}

// unknownHost responds with 503 to writes, so that clients keep their samples, and otherwise with 400.
func (r *routes) unknownHost() http.Handler {
	message := func(req *http.Request) string {
		return fmt.Sprintf("the host %.200q is not a name of this node, which has no authentication: use localhost or an IP address, or set --web.external-url", req.Host)
	}
	write := func(w http.ResponseWriter, req *http.Request) {
		const code = http.StatusServiceUnavailable
		r.rejected.Add(rejected.SenderOf(req), code, rejected.Request(code, message(req)))
		w.Header().Set("Retry-After", retryAfter)
		w.Header().Set(status.MisconfiguredHeader, "true")
		http.Error(w, message(req), code)
	}
	mux := http.NewServeMux()
	for _, route := range r.table() {
		if route.need.Right == access.Write {
			mux.HandleFunc(route.pattern, write)
		}
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, req *http.Request) {
		if r.life.now() == phaseOpening { // The store may turn out to require tokens.
			r.life.refuse(w, req)
			return
		}
		http.Error(w, message(req), http.StatusBadRequest)
	})
	return r.instrument(secure(mux))
}
