// Package rest serves Iceberg tables over HTTP: a read-only REST catalog and, for a store on local disk, the tables'
// objects through a subset of the S3 API.
package rest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"herringbone/internal/envelope"
	"herringbone/storage/iceberg"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// Path is the catalog's URI, below the node's own.
const Path = "/v1/iceberg"

// Access decides what a request may read.
type Access interface {
	// Tenants returns the tenants that the caller may read, or nil for all.
	Tenants(context.Context) ([]series.Tenant, error)
	// Delegate returns a description of how the caller was authenticated. It contains no secret.
	Delegate(context.Context) (string, error)
	// CheckDelegation returns an error unless that caller may still read the tenant.
	CheckDelegation(delegation string, t series.Tenant) error
}

// Options configure a Server.
type Options struct {
	Tables *iceberg.Service
	Access Access
	// Local is set if the node serves the objects itself. The tables' location must then be LocalLocation.
	Local bool
	// BaseURL returns the node's URL for the client of a request, without a trailing slash.
	BaseURL func(*http.Request) string
	// Validity is how long credentials for objects are valid.
	Validity time.Duration
}

// Server serves the catalog and the objects.
type Server struct {
	opts Options
	mux  *http.ServeMux
	key  []byte // Derives the secret keys of credentials, which therefore end with the process.
}

// endpoints are the supported parts of the REST specification, below /v1/{prefix}. GET includes HEAD.
var endpoints = []struct {
	path   string
	head   bool // The specification has a HEAD request.
	answer func(*Server, *http.Request) (any, error)
}{
	{"/namespaces", false, (*Server).listNamespaces},
	{"/namespaces/{namespace}", true, (*Server).loadNamespace},
	{"/namespaces/{namespace}/tables", false, (*Server).listTables},
	{"/namespaces/{namespace}/tables/{table}", true, (*Server).loadTable},
}

const configPattern = "GET " + Path + "/v1/config"

// Patterns returns the routes of the catalog. Their requests must have been authenticated.
func Patterns() []string {
	list := []string{configPattern}
	for _, e := range endpoints {
		list = append(list, "GET "+Path+"/v1"+e.path)
	}
	return list
}

// New returns a Server.
func New(o Options) *Server {
	s := &Server{opts: o, mux: http.NewServeMux(), key: []byte(rand.Text() + rand.Text())}
	s.handle(configPattern, (*Server).config)
	for _, e := range endpoints {
		s.handle("GET "+Path+"/v1"+e.path, e.answer)
	}
	s.mux.HandleFunc(ObjectPattern, s.serveObject)
	return s
}

// ServeHTTP serves Patterns and ObjectPattern.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.mux.ServeHTTP(w, r) }

type object = map[string]any

func (s *Server) handle(pattern string, answer func(*Server, *http.Request) (any, error)) {
	s.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		code := http.StatusOK
		body, err := answer(s, r)
		if err != nil {
			code = status.Prepare(w, err)
			body = object{"error": object{"message": err.Error(), "type": errorType(err, code), "code": code}}
		} else if r.Method == http.MethodHead {
			code = http.StatusNoContent
		}
		respond(w, code, body)
	})
}

func respond(w http.ResponseWriter, code int, body any) {
	w.Header().Set("Cache-Control", "no-store")
	envelope.Write(w, code, body)
}

// notFound is an error with a type from the REST specification.
type notFound struct{ kind, text string }

func (e notFound) Error() string { return e.text }
func (notFound) HTTPStatus() int { return http.StatusNotFound }

func errorType(err error, code int) string {
	if e, ok := errors.AsType[notFound](err); ok {
		return e.kind
	}
	if code == http.StatusUnauthorized {
		return "NotAuthorizedException"
	}
	return strings.ReplaceAll(http.StatusText(code), " ", "") + "Exception"
}

// config lists the endpoints. Without that list, clients assume that they can write.
func (*Server) config(*http.Request) (any, error) {
	var list []string
	for _, e := range endpoints {
		if list = append(list, "GET /v1/{prefix}"+e.path); e.head {
			list = append(list, "HEAD /v1/{prefix}"+e.path)
		}
	}
	return object{"defaults": object{}, "overrides": object{}, "endpoints": list}, nil
}

func (s *Server) listNamespaces(r *http.Request) (any, error) {
	list := [][]series.Tenant{}
	if parent := r.URL.Query().Get("parent"); parent != "" {
		_, err := s.namespace(r, parent)
		return object{"namespaces": list}, err
	}
	allowed, err := s.opts.Access.Tenants(r.Context())
	for _, t := range s.opts.Tables.Tenants() {
		if allowed == nil || slices.Contains(allowed, t) {
			list = append(list, []series.Tenant{t})
		}
	}
	return object{"namespaces": list}, err
}

// namespace fails in the same way whether the tenant does not exist, has not enabled Iceberg or is not the caller's.
func (s *Server) namespace(r *http.Request, name string) (iceberg.Namespace, error) {
	allowed, err := s.opts.Access.Tenants(r.Context())
	if err != nil {
		return iceberg.Namespace{}, err
	}
	t := series.Tenant(strings.ReplaceAll(name, "\x1f", ".")) // Some clients take the dots in a name for levels.
	if n, enabled := s.opts.Tables.Namespace(t); enabled && (allowed == nil || slices.Contains(allowed, t)) {
		return n, nil
	}
	return iceberg.Namespace{}, notFound{"NoSuchNamespaceException",
		fmt.Sprintf("namespace %.160q does not exist: it must be a tenant that you can read and that has the setting iceberg=true", t)}
}

func (s *Server) loadNamespace(r *http.Request) (any, error) {
	n, err := s.namespace(r, r.PathValue("namespace"))
	return object{"namespace": []series.Tenant{n.Tenant}, "properties": object{}}, err
}

func (s *Server) tables(r *http.Request) ([]iceberg.Table, error) {
	n, err := s.namespace(r, r.PathValue("namespace"))
	if err != nil {
		return nil, err
	}
	return s.opts.Tables.Tables(r.Context(), n)
}

func (s *Server) listTables(r *http.Request) (any, error) {
	tables, err := s.tables(r)
	var list []object
	for _, t := range tables {
		list = append(list, object{"namespace": []series.Tenant{t.Tenant}, "name": t.Name})
	}
	return object{"identifiers": list}, err
}

func (s *Server) loadTable(r *http.Request) (any, error) {
	tables, err := s.tables(r)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(tables, func(t iceberg.Table) bool { return t.Name == r.PathValue("table") })
	if i < 0 {
		return nil, notFound{"NoSuchTableException", fmt.Sprintf("table %.160q does not exist: all metrics are in the table samples", r.PathValue("table"))}
	}
	if r.Method == http.MethodHead {
		return nil, nil
	}
	snapshot, err := s.opts.Tables.Load(r.Context(), tables[i])
	if err != nil {
		return nil, err
	}
	config := map[string]string{}
	if s.opts.Local {
		config, err = s.issue(r, tables[i].Namespace)
	}
	return object{"metadata-location": snapshot.Location, "metadata": snapshot.Metadata, "config": config}, err
}
