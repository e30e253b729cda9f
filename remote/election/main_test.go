package election

import (
	"testing"

	"herringbone/storage/packagetest"
)

func TestMain(m *testing.M) { packagetest.Main(m) }
