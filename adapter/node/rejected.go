package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"herringbone/adapter/access"
	"herringbone/remote"
	"herringbone/remote/rejected"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// This file records the rejected writes that never reach the write handler.

func callerName(r *http.Request) string {
	c, _ := access.CallerOf(r.Context()) // An unknown caller has no name.
	return cmp.Or(c.User, c.TokenName)
}

func (r *routes) recordDeniedWrite(req *http.Request, code int, err error) {
	if canonicalPath(req.URL.Path) != "/api/v1/status/identity" { // That route only tests for the permission.
		r.rejected.AddLogged(rejected.SenderOf(req), code, rejected.Request(code, err.Error()))
	}
}

// authenticatedSender describes the sender of a request that has passed the access check.
func authenticatedSender(req *http.Request) rejected.Sender {
	from := rejected.SenderOf(req)
	from.Tenant, _ = access.TenantID(req)
	from.Caller = callerName(req)
	return from
}

// recordUnserved records the writes that next is about to reject because of their origin, or because the node is starting or stopping.
func (r *routes) recordUnserved(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if err := r.origins.Check(req); err != nil {
			r.rejected.Add(authenticatedSender(req), http.StatusForbidden, series.Rejection{Reason: rejected.WrongEndpoint, Example: err.Error()})
		} else if now := r.life.now(); now != phaseReady && req.Method == http.MethodPost {
			const code = http.StatusServiceUnavailable
			r.rejected.Add(authenticatedSender(req), code, rejected.Request(code, fmt.Sprint("the node is ", now)))
		}
		next.ServeHTTP(w, req)
	})
}

// rejectWithoutIngestRole replaces the write handler on a node that accepts no writes.
func (r *routes) rejectWithoutIngestRole(w http.ResponseWriter, req *http.Request) {
	r.rejected.Add(authenticatedSender(req), http.StatusServiceUnavailable, series.Rejection{Reason: rejected.WrongEndpoint, Example: errNoWrites.Error()})
	refuseWrites(w, req)
}

// rejectGRPC responds to OTLP over gRPC on the HTTP port.
func (r *routes) rejectGRPC(w http.ResponseWriter, req *http.Request) {
	const message = "this port does not accept OTLP over gRPC: use the protocol http/protobuf, or the port of --web.grpc-listen-address"
	r.rejected.Add(rejected.SenderOf(req), http.StatusNotFound, rejected.Request(http.StatusNotFound, message))
	w.Header().Set("Grpc-Status", "12") // Unimplemented, which is also what clients make of a 404.
	w.Header().Set("Grpc-Message", message)
	http.Error(w, message, http.StatusNotFound)
}

// reportHTTPWrites records the plain HTTP writes that the handler of the gRPC port is about to reject.
func (r *routes) reportHTTPWrites(grpc http.Handler) http.Handler {
	const message = "this port accepts only OTLP over gRPC: use the protocol grpc, or the port of --web.listen-address"
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Method == http.MethodPost && !remote.IsGRPC(req) {
			r.rejected.Add(rejected.SenderOf(req), http.StatusUnsupportedMediaType, rejected.Request(http.StatusUnsupportedMediaType, message))
		}
		grpc.ServeHTTP(w, req)
	})
}

// ruleSink records the results of rules that are rejected. Rules retry after temporary errors, and report those themselves.
type ruleSink struct {
	next     series.Sink
	rejected *rejected.List
}

// Append implements series.Sink.
func (s ruleSink) Append(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	written, err := s.next.Append(ctx, t, b)
	from := rejected.Sender{Tenant: t, Client: "rules"}
	s.rejected.Add(from, 0, written.Rejected...)
	if errors.Is(err, series.ErrLimit) || errors.Is(err, series.ErrInvalid) {
		code, _ := status.Of(err)
		s.rejected.Add(from, 0, rejected.Request(code, err.Error()))
	}
	return written, err
}
