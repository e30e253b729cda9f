package e2e

import (
	"fmt"
	"net/http"
	"testing"
)

// onPostgres is the part of a configuration that puts a node's catalog on a server.
func onPostgres(url, node string) string {
	return fmt.Sprintf("catalog: {url: %q, node: %s}\n", url, node)
}

// inPair makes a node one of two replicas.
func inPair(t testing.TB) string {
	return fmt.Sprintf("cluster: {replicas: 2, listen: %q}\n", freeAddress(t))
}

// startReplicas starts all nodes at once, because none is ready without a quorum.
func startReplicas(nodes ...*runningNode) {
	for _, n := range nodes {
		n.start()
	}
	for _, n := range nodes {
		n.ready()
		n.awaitStatus("/-/ready?for=writes", http.StatusOK)
	}
}
