package offline

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// RaiseBaseFormat raises a store at format version 1 to version 2, which starts its log. A command must call it before it
// writes files. Later versions are left to the nodes.
func RaiseBaseFormat(ctx context.Context, c *catalog.Catalog) error {
	if c.Format() > series.BaseFormat {
		return nil
	}
	const ever = 100 * 365 * 24 * time.Hour
	nodes, err := c.Descriptions(ctx, catalog.NodeLeasePrefix, ever)
	if err != nil {
		return err
	}
	for _, node := range nodes { // A node that was only cut off from the catalog stops when it returns.
		err := c.Revoke(ctx, node.Name)
		if errors.Is(err, catalog.ErrHeld) {
			return fmt.Errorf("the store must be raised from format version 1, but node %s is running: stop all nodes first", strings.TrimPrefix(node.Name, catalog.NodeLeasePrefix))
		}
		if err != nil {
			return err
		}
	}
	return c.RaiseFormat(ctx, series.SplitIndexFormat)
}
