package remote

import (
	"encoding/json"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"

	"herringbone/storage/series"
)

// This file has the responses that InfluxDB clients expect, and the endpoints that they call before they write.

// influxPaths are the write endpoints of InfluxDB 1, 2 and 3.
var influxPaths = []string{"/write", "/api/v2/write", influxV3Path}

// InfluxQueryPath is where InfluxDB 1 clients send InfluxQL statements.
const InfluxQueryPath = "/query"

// influxVersion is the InfluxDB version that clients are told. Some refuse to write to a version they consider too old.
const influxVersion = "1.8.10"

func setInfluxHeaders(w http.ResponseWriter) {
	w.Header().Set("X-Influxdb-Version", influxVersion)
	w.Header().Set("X-Influxdb-Build", "Herringbone")
}

func (h *handler) respondInflux(w http.ResponseWriter, r *http.Request, req *request, err error) int {
	if err == nil {
		err = influxRejection(req.written)
	}
	setInfluxHeaders(w)
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
		return http.StatusNoContent
	}
	status := sendInfluxError(w, r, err)
	h.log(r.Context(), status, err)
	return status
}

// influxRejection is rejectionError, but also fails a request that has only string fields. They do not fail a request that has
// numbers too: Telegraf's default inputs send some, and after a 400 some clients resend their numbers forever, or drop them.
func influxRejection(w series.Written) error {
	hasStrings := slices.ContainsFunc(w.Rejected, func(r series.Rejection) bool { return r.Reason == series.ReasonText })
	if hasStrings && w.Acknowledged() == (series.Counts{}) {
		return partialWrite(w)
	}
	return rejectionError(w)
}

var createDatabase = regexp.MustCompile(`(?i)^CREATE\s+DATABASE\s+(?:IF\s+NOT\s+EXISTS\s+)?(?:"((?:[^"\\]|\\.)+)"|([^\s;]+))`)

// serveInfluxQuery supports SHOW DATABASES, and accepts CREATE statements although nothing needs to be created.
func (h *handler) serveInfluxQuery(w http.ResponseWriter, r *http.Request) {
	setInfluxHeaders(w)
	tenant, err := h.tenant(r)
	if err != nil {
		sendInfluxError(w, r, err)
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, 64<<10)
	statement := strings.TrimSpace(r.FormValue("q"))
	result := map[string]any{"statement_id": 0}
	switch upper := strings.Join(strings.Fields(strings.ToUpper(statement)), " "); {
	case strings.HasPrefix(upper, "CREATE "):
		if m := createDatabase.FindStringSubmatch(statement); m != nil {
			h.databases.add(tenant, strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(m[1])+m[2])
		}
	case strings.HasPrefix(upper, "SHOW DATABASES"):
		names := []string{r.FormValue("db")}
		// Database names become label values, so those of other clients are hidden from a restricted one.
		proxied := slices.ContainsFunc(slices.Collect(maps.Keys(r.Form)), func(name string) bool { return strings.HasPrefix(name, "extra_") })
		unconfirmed := h.opts.Unconfirmed != nil && h.opts.Unconfirmed(r.Context())
		if f, err := h.opts.Filter(r.Context()); err == nil && !f.Restricts() && !proxied && !unconfirmed {
			names = append(names, h.databases.list(tenant)...)
		}
		names = append(names, h.opts.Influx.Databases...)
		slices.Sort(names)
		rows := [][]string{}
		for _, name := range slices.Compact(names) {
			if name != "" {
				rows = append(rows, []string{name})
			}
		}
		result["series"] = []any{map[string]any{"name": "databases", "columns": []string{"name"}, "values": rows}}
	default:
		sendInfluxError(w, r, refuse(http.StatusBadRequest, "InfluxQL is not supported; query with PromQL (/api/v1/query) or SQL (/api/v1/sql)"))
		return
	}
	body, err := json.Marshal(map[string]any{"results": []any{result}})
	send(w, jsonType, http.StatusOK, body, err)
}

// Limits on the database names that are remembered. Writes to other databases succeed, but are not listed.
const (
	maxDatabaseName       = 255
	maxDatabasesPerTenant = 100
	maxDatabases          = 20_000
)

// influxDatabases remembers the databases that each tenant has created or written to since the node started.
type influxDatabases struct {
	mu    sync.Mutex
	names map[series.Tenant][]string
	count int
}

func newInfluxDatabases() *influxDatabases {
	return &influxDatabases{names: map[series.Tenant][]string{}}
}

func (d *influxDatabases) add(t series.Tenant, name string) {
	if name == "" || len(name) > maxDatabaseName {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if known := d.names[t]; len(known) < maxDatabasesPerTenant && d.count < maxDatabases && !slices.Contains(known, name) {
		d.names[t], d.count = append(known, strings.Clone(name)), d.count+1
	}
}

func (d *influxDatabases) forget(t series.Tenant) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.count -= len(d.names[t])
	delete(d.names, t)
}

func (d *influxDatabases) list(t series.Tenant) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.names[t])
}

// ServeInfluxHealth serves GET /health and GET /ping for InfluxDB clients. err is why the node does not accept writes,
// or nil.
func ServeInfluxHealth(w http.ResponseWriter, r *http.Request, version string, err error) {
	setInfluxHeaders(w)
	if r.URL.Path == "/ping" && r.URL.Query().Get("verbose") == "" {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	health := map[string]any{"name": "herringbone", "status": "pass", "message": "ready for queries and writes", "checks": []string{}, "version": version}
	status := http.StatusOK
	if err != nil {
		status, health["status"], health["message"] = http.StatusServiceUnavailable, "fail", err.Error()
	}
	body, encodeErr := json.Marshal(health)
	send(w, jsonType, status, body, encodeErr)
}
