package node

import (
	"fmt"
	"hash/crc32"
	"net/netip"
	"os"
	"time"

	"herringbone/adapter/config"
	"herringbone/adapter/telemetry"
)

// newSelfMonitor requires the store and the write pipeline to be open.
func (n *node) newSelfMonitor() *telemetry.Monitor {
	instance := selfInstance(n.cfg, n.server.Address())
	host, _ := os.Hostname() // It only distinguishes standalone nodes with the same address.
	return telemetry.NewScraper(telemetry.ScrapeOptions{
		Gatherer: selfMetrics{n.gatherer, n.auth}, Sink: n.pipeline, Source: n.store,
		Instance: instance, ID: crc32.ChecksumIEEE(fmt.Appendln(nil, host, instance, n.dir.Node)),
		Interval: time.Duration(n.cfg.SelfMonitoring.Interval), Logger: n.log, Metrics: n.selfMetrics,
	})
}

// selfInstance returns the instance label of a node that listens on address. Nodes that share a store can all have the
// same wildcard or loopback address, so the node's name replaces it.
func selfInstance(c config.Config, address string) string {
	listen, err := netip.ParseAddrPort(address)
	if err != nil || c.Catalog.Embedded() || listen.Addr().IsGlobalUnicast() {
		return address
	}
	name, _ := c.Catalog.Name() // Opening the catalog has checked it.
	return fmt.Sprintf("%s:%d", name, listen.Port())
}
