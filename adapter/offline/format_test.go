package offline

import (
	"errors"
	"strings"
	"testing"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/series"
)

func TestBaseFormatIsRaisedOnlyWithoutRunningNodes(t *testing.T) {
	ctx := t.Context()
	c, err := catalog.OpenSQLite(ctx, catalogtest.Path(t), catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	running, err := c.Acquire(ctx, catalog.NodeLeasePrefix+"a", "a", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if err := RaiseBaseFormat(ctx, c); err == nil || !strings.Contains(err.Error(), "node a is running") || c.Format() != series.BaseFormat {
		t.Fatalf("beside a running node: format %d, error %v", c.Format(), err)
	}
	if err := errors.Join(c.Release(ctx, running), RaiseBaseFormat(ctx, c)); err != nil || c.Format() != series.SplitIndexFormat {
		t.Fatalf("after it has stopped: format %d, error %v", c.Format(), err)
	}
}
