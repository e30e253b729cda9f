package terminal

import (
	"testing"

	"go.uber.org/goleak"

	"herringbone/internal/packagetest"
)

func TestMain(m *testing.M) {
	// These libraries leave their goroutines running until the command exits.
	packagetest.Main(m,
		goleak.IgnoreAnyFunction("github.com/schollz/progressbar/v3.NewOptions64.func1"),
		goleak.IgnoreAnyFunction("github.com/ergochat/readline/internal/platform.DefaultOnSizeChanged.func1.1"))
}
