package runner

import (
	"testing"

	"herringbone/internal/packagetest"
)

func TestMain(m *testing.M) { packagetest.Main(m) }
