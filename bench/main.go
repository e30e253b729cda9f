//go:debug netdns=go

package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/alecthomas/kingpin/v2"
	"github.com/prometheus/common/version"
)

func main() {
	const name = "herringbone-bench"
	app := kingpin.New(name, "Load-test and compare Prometheus-compatible stores.").UsageWriter(os.Stdout).Version(version.Print(name))
	app.HelpFlag.Short('h')
	commands := register(app)
	command, err := app.Parse(os.Args[1:])
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v (try --help)\n", name, err)
		os.Exit(1)
	}
	// The first signal asks for an orderly stop, a second one kills the process.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	if err := commands[command](ctx); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		os.Exit(1)
	}
}
