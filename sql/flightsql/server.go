// Package flightsql serves read-only SQL over Arrow Flight SQL, and to InfluxDB 3's clients, which use plain Flight.
//
// The server keeps no state between calls. A ticket or a prepared statement's handle contains the statement and its
// parameters, and every call is authorized, so consecutive calls can go to different nodes.
package flightsql

import (
	"context"
	"encoding/base64"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow/flight"
	arrowsql "github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	pb "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	grpcstatus "google.golang.org/grpc/status"

	"herringbone/sql"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// maxRequestBytes bounds a message from a client.
const maxRequestBytes = 1 << 20

const tenantHeader = "x-scope-orgid"

// Options configure New.
type Options struct {
	Authorize sql.Authorize
	// Tokens reports whether passwords are tokens.
	Tokens func() bool
	// DatabaseLabel is the label in which line protocol writes store their database, or empty.
	DatabaseLabel string
	Version       string
	Logger        *slog.Logger
}

// service adds authorization and our tickets to arrow-go's Flight SQL server.
type service struct {
	flight.FlightServer
	opts            Options
	ignoredDatabase rate.Sometimes // Limits the warnings in the server log.
}

// New returns the handler for an HTTP/2 server, which provides TLS and the connection limit.
func New(o Options) (http.Handler, error) {
	commands, err := newCommands(o.Version)
	if err != nil {
		return nil, err
	}
	s := &service{FlightServer: arrowsql.NewFlightServer(commands), opts: o, ignoredDatabase: rate.Sometimes{Interval: time.Hour}}
	server := grpc.NewServer(grpc.MaxRecvMsgSize(maxRequestBytes), grpc.UnaryInterceptor(s.unary), grpc.StreamInterceptor(s.stream))
	pb.RegisterFlightServiceServer(server, s)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, abort := context.WithCancel(r.Context())
		defer abort()
		r = r.WithContext(context.WithValue(ctx, abortKey{}, abort))
		r.Body = http.MaxBytesReader(w, r.Body, 2*maxRequestBytes) // gRPC reads ahead without a bound, but has the better error.
		if s.lacksToken(r) {                                       // gRPC would buffer the message first. Give it an empty one, and the call fails as usual.
			r.Body = io.NopCloser(strings.NewReader(emptyMessage))
		}
		server.ServeHTTP(w, r)
	}), nil
}

// emptyMessage is the gRPC frame of a message without fields.
const emptyMessage = "\x00\x00\x00\x00\x00"

// lacksToken reports whether a call will be rejected as unauthenticated, whichever tenant its message specifies.
func (s *service) lacksToken(r *http.Request) bool {
	if !s.opts.Tokens() { // The HTTP server has checked the password, if there is one.
		return false
	}
	ctx := metadata.NewIncomingContext(r.Context(), metadata.MD{"authorization": r.Header.Values("Authorization")})
	if r.TLS != nil { // gRPC has not added the peer yet.
		ctx = peer.NewContext(ctx, &peer.Peer{Addr: &net.TCPAddr{}, AuthInfo: credentials.TLSInfo{State: *r.TLS}})
	}
	err := s.authorized(ctx, "", func(context.Context) error { return nil })
	if err == nil {
		return false
	}
	code, _ := status.Of(err)
	return code == http.StatusUnauthorized
}

type (
	abortKey struct{} // For the function that ends the call even if the client does not read.
	grantKey struct{}
)

func grantOf(ctx context.Context) *sql.Grant { return ctx.Value(grantKey{}).(*sql.Grant) }

// clientOf reads the metadata of a call. database is from an InfluxDB 3 ticket, or empty.
func clientOf(ctx context.Context, database string) (c sql.Client, err error) {
	md, _ := metadata.FromIncomingContext(ctx)
	for _, name := range append(append(md.Get(tenantHeader), md.Get("database")...), database) {
		if name != "" && c.Tenant != "" && name != c.Tenant { // A client must not override the header that a proxy sets.
			return c, series.Errorf(series.ErrInvalid, "the call specifies different tenants: %.100q and %.100q; "+
				"in a query, the database selects the tenant, so set it to %.100[1]q, and filter by the database label instead", c.Tenant, name)
		}
		if name != "" {
			c.Tenant = name
		}
	}
	c.Agent = strings.Join(md.Get("user-agent"), " ")
	if p, ok := peer.FromContext(ctx); ok {
		secure, _ := p.AuthInfo.(credentials.TLSInfo)
		c.Address, c.Chains = p.Addr.String(), secure.State.VerifiedChains
	}
	scheme, secret, _ := strings.Cut(strings.Join(md.Get("authorization"), ","), " ")
	if c.Password = secret; strings.EqualFold(scheme, "basic") {
		plain, _ := base64.RawStdEncoding.DecodeString(strings.TrimRight(secret, "=")) // Some clients omit the padding.
		c.User, c.Password, _ = strings.Cut(string(plain), ":")
	}
	return c, nil
}

// authorized calls f with a context that has the caller's grant.
func (s *service) authorized(ctx context.Context, database string, f func(context.Context) error) error {
	grant, err := s.authorize(ctx, database)
	if err != nil {
		return err
	}
	defer grant.End()
	if err = f(context.WithValue(grant.Context, grantKey{}, grant)); err != nil && grant.Context.Err() != nil {
		return context.Cause(grant.Context)
	}
	return err
}

func (s *service) unary(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (response any, err error) {
	defer s.finish(&err)
	err = s.authorized(ctx, "", func(ctx context.Context) error {
		response, err = next(ctx, request)
		return err
	})
	return response, err
}

func (s *service) stream(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) (err error) {
	defer s.finish(&err)
	if strings.HasSuffix(info.FullMethod, "/DoGet") || strings.HasSuffix(info.FullMethod, "/Handshake") { // They authorize themselves.
		return next(server, stream)
	}
	return s.authorized(stream.Context(), "", func(ctx context.Context) error { return next(server, &checkedStream{ServerStream: stream, ctx: ctx}) })
}

var grpcCodes = map[int]codes.Code{
	http.StatusBadRequest: codes.InvalidArgument, http.StatusUnauthorized: codes.Unauthenticated, http.StatusForbidden: codes.PermissionDenied,
	http.StatusMethodNotAllowed: codes.PermissionDenied, http.StatusRequestEntityTooLarge: codes.ResourceExhausted,
	http.StatusUnprocessableEntity: codes.InvalidArgument, http.StatusTooManyRequests: codes.ResourceExhausted, status.Cancelled: codes.Canceled,
	http.StatusServiceUnavailable: codes.Unavailable, http.StatusGatewayTimeout: codes.DeadlineExceeded,
}

// finish is deferred by each call. It gives an error its gRPC code, and turns a panic into an error.
func (s *service) finish(err *error) {
	if p := recover(); p != nil {
		s.opts.Logger.Error("panic in a Flight SQL call", "panic", p, "stack", string(debug.Stack()))
		*err = grpcstatus.Error(codes.Internal, "internal error; see the server log")
	}
	if _, ok := grpcstatus.FromError(*err); ok {
		return
	}
	f := sql.Explain(*err)
	code, ok := grpcCodes[f.Status]
	switch {
	case errors.Is(*err, series.ErrLimit):
		code = codes.ResourceExhausted
	case !ok:
		code = codes.Internal
		s.opts.Logger.Error("SQL query failed", "err", *err)
	}
	*err = grpcstatus.Error(code, f.Message)
}

// Handshake serves the clients that exchange a user name and password for the header of their further calls.
func (s *service) Handshake(stream flight.FlightService_HandshakeServer) error {
	ctx := stream.Context()
	header := metadata.ValueFromIncomingContext(ctx, "authorization")
	if s.opts.Tokens() { // Otherwise the HTTP server has checked the password.
		err := s.authorized(ctx, "", func(context.Context) error { return nil })
		if code, _ := status.Of(err); err != nil && code != http.StatusBadRequest { // The tenant may follow in later calls.
			return err
		}
		client, _ := clientOf(ctx, "")
		header = []string{"Bearer " + client.Password}
	}
	return stream.SendHeader(metadata.MD{"authorization": header})
}
