package remote

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"

	"herringbone/remote/pipeline"
)

const (
	grpcMethod = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"
	grpcType   = "application/grpc"
	grpcPrefix = 5 // Bytes before a message: whether it is compressed, and its length.
)

// GRPC returns a handler for OTLP over gRPC. It passes each call to next, the node's root handler, as an OTLP/HTTP
// request, so the same tenants, tokens and limits apply. The server must support HTTP/2.
func GRPC(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !IsGRPC(r) {
			http.Error(w, "this port accepts only OTLP metrics over gRPC; everything else is served on --web.listen-address", http.StatusUnsupportedMediaType)
			return
		}
		response := &reply{header: http.Header{}, status: http.StatusOK}
		if r.URL.Path != grpcMethod {
			http.Error(response, fmt.Sprintf("only %s is supported, got method %.200q", grpcMethod[1:], r.URL.Path), http.StatusNotFound)
		} else if inner, err := unframe(r); err != nil {
			http.Error(response, err.Error(), http.StatusBadRequest)
		} else {
			next.ServeHTTP(response, inner)
		}
		response.sendGRPC(w)
	})
}

// IsGRPC reports whether a request is a gRPC call.
func IsGRPC(r *http.Request) bool {
	return r.ProtoMajor >= 2 && strings.HasPrefix(r.Header.Get("Content-Type"), grpcType)
}

// IsOTLPOverGRPC reports whether a request is meant for the handler that GRPC returns.
func IsOTLPOverGRPC(r *http.Request) bool { return r.URL.Path == grpcMethod }

// reply buffers the response to the OTLP/HTTP request. It is an http.ResponseWriter.
type reply struct {
	header http.Header
	status int
	text   bytes.Buffer
}

func (r *reply) Header() http.Header { return r.header }

func (r *reply) WriteHeader(status int) { r.status = status }

func (r *reply) Write(p []byte) (int, error) { return r.text.Write(p) }

// unframe turns a gRPC request into an OTLP/HTTP request.
func unframe(r *http.Request) (*http.Request, error) {
	var prefix [grpcPrefix]byte
	if _, err := io.ReadFull(r.Body, prefix[:]); err != nil {
		return nil, refuse(http.StatusBadRequest, "the request has no message: %v", err)
	}
	inner := r.WithContext(r.Context())
	inner.URL, inner.Header = &url.URL{Path: otlpPath, RawQuery: r.URL.RawQuery}, r.Header.Clone()
	inner.Header.Set("Content-Type", mediaType)
	inner.Header.Del("Content-Encoding")
	if prefix[0] != 0 {
		coding := r.Header.Get("Grpc-Encoding")
		if coding == snappyCoding {
			coding = framedSnappy
		}
		inner.Header.Set("Content-Encoding", coding)
	}
	inner.ContentLength = int64(binary.BigEndian.Uint32(prefix[1:]))
	inner.Body = &message{ReadCloser: r.Body, left: inner.ContentLength}
	return inner, nil
}

// message is the body of a request up to the end of its message, which must be the only one.
type message struct {
	io.ReadCloser
	left int64
}

func (m *message) Read(p []byte) (int, error) {
	if m.left == 0 {
		var more [1]byte
		n, err := m.ReadCloser.Read(more[:])
		if n > 0 {
			err = errors.New("the request has more than one message")
		}
		return 0, err
	}
	n, err := m.ReadCloser.Read(p[:min(int64(len(p)), m.left)])
	m.left -= int64(n)
	if err == io.EOF && m.left > 0 {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// sendGRPC sends the buffered response.
func (r *reply) sendGRPC(w http.ResponseWriter) {
	h := w.Header()
	h.Set("Content-Type", grpcType)
	if r.header.Get("Connection") == "close" { // HTTP/2 then sends GOAWAY, and the client reconnects.
		h.Set("Connection", "close")
	}
	if r.status == http.StatusOK {
		h.Set(http.TrailerPrefix+"Grpc-Status", "0")
		framed := binary.BigEndian.AppendUint32(make([]byte, 1, grpcPrefix+r.text.Len()), uint32(r.text.Len()))
		_, _ = w.Write(append(framed, r.text.Bytes()...)) // The only possible error is that the client has disconnected.
		return
	}
	status := &spb.Status{Code: grpcCode(r.status), Message: pipeline.OneLine(errorMessage(r.header, r.text.Bytes()))}
	if after, err := strconv.Atoi(r.header.Get("Retry-After")); err == nil {
		if info, err := anypb.New(&errdetails.RetryInfo{RetryDelay: durationpb.New(time.Duration(after) * time.Second)}); err == nil {
			status.Details = append(status.Details, info)
		}
	}
	if details, err := proto.Marshal(status); err == nil {
		h.Set("Grpc-Status-Details-Bin", base64.RawStdEncoding.EncodeToString(details))
	}
	if r.status == http.StatusUnsupportedMediaType {
		h.Set("Grpc-Accept-Encoding", "identity,gzip,zstd,snappy")
	}
	h.Set("Grpc-Status", strconv.Itoa(int(status.Code)))
	h.Set("Grpc-Message", strings.ReplaceAll(url.PathEscape(status.Message), "%20", " "))
	w.WriteHeader(http.StatusOK)
}
