package forward

import (
	"testing"

	"herringbone/storage/packagetest"
)

func TestMain(m *testing.M) { packagetest.Main(m) }
