package ring

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// A node uses TLS for all connections to other nodes or for none, so a rolling restart cannot turn it on or off. This file
// recognises both sides of such a mismatch by the response of Go's HTTP server, which also works with earlier releases.

var errTLSMismatch = errors.New("TLS is enabled on only one of the two nodes (cluster.cert_file), which a rolling restart cannot change: " +
	"give all nodes the same TLS settings, and restart all nodes together")

// explainHandshake names the mismatch if a TLS handshake got a response in plain HTTP.
func explainHandshake(err error) error {
	record, ok := errors.AsType[tls.RecordHeaderError](err)
	if ok && string(record.RecordHeader[:]) == "HTTP/" {
		return fmt.Errorf("the other node does not use TLS: %w", errTLSMismatch)
	}
	return err
}

// explainPlainRequest names the mismatch if a response came from a node that expected a TLS handshake. Otherwise it returns nil.
func explainPlainRequest(status int, text string) error {
	if status == http.StatusBadRequest && strings.HasPrefix(text, "Client sent an HTTP request to an HTTPS server") {
		return fmt.Errorf("the other node requires TLS: %w", errTLSMismatch)
	}
	return nil
}

// tlsMismatch returns an error if the last connection to another replica failed for that reason.
func (r *Ring) tlsMismatch() error {
	others := r.members.Load().others
	r.quorum.mu.Lock()
	defer r.quorum.mu.Unlock()
	for _, n := range others {
		if p := r.quorum.nodes[n.ID]; p != nil && !p.connected && p.tlsMismatch {
			return fmt.Errorf("cannot connect to %s: %w", n.Name, errTLSMismatch)
		}
	}
	return nil
}

// logTLSMismatch has its own rate limit, because the restart of the other node has usually just caused a different error.
func (r *Ring) logTLSMismatch(err error) {
	if !errors.Is(err, errTLSMismatch) {
		return
	}
	if _, due := r.tlsMismatches.Again(time.Now()); due {
		r.log.Error("cannot connect to another node", "err", err)
	}
}
