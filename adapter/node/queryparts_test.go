package node

import (
	"log/slog"
	"net/http"
	"testing"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
)

func TestUnprotectedAddressAcceptsPartsOnlyIfInsecure(t *testing.T) {
	for _, insecure := range []bool{false, true} {
		n := &node{cfg: config.Default(), dir: &datadir.Dir{}, log: slog.New(slog.DiscardHandler)}
		n.cfg.Cluster.Listen, n.cfg.Cluster.Insecure = "0.0.0.0:9295", insecure
		if n.preparePeerRoutes(t.Context(), nil, http.NotFoundHandler()); (n.parts.handler != nil) != insecure {
			t.Errorf("with cluster.insecure: %v, accepts parts: %v", insecure, !insecure)
		}
	}
}
