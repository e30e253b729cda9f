package node

import (
	"fmt"
	"net/http"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/remote"
)

// openWrite creates the handler of all write protocols. It lasts as long as the node; reloads only change its settings.
func (n *node) openWrite() (http.Handler, error) {
	if !n.cfg.Roles.Has(config.Ingest) {
		return http.HandlerFunc(n.routes.rejectWithoutIngestRole), nil
	}
	o, err := writeOptions(n.cfg)
	if err != nil {
		return nil, err
	}
	o.Pipeline, o.Tenant, o.Filter, o.Registerer, o.Logger = n.pipeline, access.TenantID, access.Filter, n.registry, n.log
	o.Unconfirmed, o.RecordedTime = access.Unconfirmed, n.admission.RecordedTime
	o.Rejected, o.Caller = n.routes.rejected, callerName
	if n.write, err = remote.NewWriteHandler(o); err != nil {
		return nil, fmt.Errorf("open remote write: %w", err)
	}
	return n.write, nil
}

func (n *node) configureWrite(c config.Config) error {
	if n.write == nil {
		return nil
	}
	o, err := writeOptions(c)
	if err != nil {
		return err
	}
	return n.write.Configure(o.Settings)
}

func writeOptions(c config.Config) (remote.Options, error) {
	limit, err := Memory()
	if err != nil {
		return remote.Options{}, err
	}
	return c.WriteOptions(limit)
}
