package guard

import (
	"herringbone/storage/catalog"
)

// The tests are in package guard_test, because they use package rebuild, which imports this one.

const PositionName = positionName

func (g *Guard) Saved() catalog.Position { return g.saved }
