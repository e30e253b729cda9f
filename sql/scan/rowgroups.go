package scan

import (
	"context"

	"herringbone/storage/block"
)

// groupCounter finds how many rows a scan reads to get some series. DuckDB skips the row groups that have none of them.
type groupCounter struct {
	ahead []block.RowGroup // Those of the current file that no series has reached yet.
	rows  int64
}

// begin starts on a file.
func (c *groupCounter) begin(ctx context.Context, index *block.File) error {
	layout, err := index.Layout(ctx)
	if err == nil {
		c.ahead = layout.RowGroups
	}
	return err
}

// add counts the row groups of a series, unless they are counted already. Series must come in file order.
func (c *groupCounter) add(ref block.Ref) {
	for ; len(c.ahead) > 0 && c.ahead[0].FirstRow < ref.FirstRow+ref.Rows; c.ahead = c.ahead[1:] {
		if g := &c.ahead[0]; g.FirstRow+g.Rows > ref.FirstRow {
			c.rows += g.Rows
		}
	}
}
