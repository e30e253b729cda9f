//go:debug netdns=go

// Command herringbone is a Prometheus-compatible remote store in one binary. This package has
// its flags and its commands.
//
// Flags and the YAML file become one Config. The command run hands it to package node;
// the other commands work on the data of a node that does not run, or ask one that does.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"herringbone/adapter/config"
	"herringbone/adapter/node"
	"herringbone/adapter/terminal"
	"herringbone/sql/worker"
)

func main() {
	if worker.IsChild() {
		worker.Main()
	}
	os.Exit(execute(os.Args[1:], os.Stdout, os.Stderr))
}

// errReported means that a command has already written its errors to standard error.
var errReported = errors.New("errors were reported")

// execute runs one command line and returns the exit code: 0, or 1 with a
// message on stderr. The manual page says so, too.
func execute(args []string, stdout, stderr io.Writer) int {
	cli := newCommandLine()
	if rest, ok := cli.benchArgs(args); ok {
		fmt.Fprintf(stderr, "herringbone: %v\n", startBench(rest))
		return 1
	}
	args = joinNegativeValues(args)
	var command string
	rewritten, err := cli.withoutBooleanValues(args)
	if err == nil {
		command, err = cli.app.Parse(rewritten)
	}
	if err != nil {
		fmt.Fprintf(stderr, "herringbone: %v (%s)\n", err, cli.hint(args, err))
		return 1
	}
	ctx, stop := untilSignal()
	defer stop()
	err = withOutputFile(cli.tenants.outputFile, stdout, func(out io.Writer) error { return dispatch(ctx, cli, command, out) })
	switch {
	case err == nil:
		return 0
	case !errors.Is(err, errReported):
		fmt.Fprintln(stderr, "herringbone:", terminal.Escape(err.Error()))
	}
	return 1
}

// untilSignal returns a context that the first SIGINT or SIGTERM ends: it asks
// for an orderly stop. A second one kills the process, because the handler is
// removed before the context ends.
func untilSignal() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	first := make(chan os.Signal, 1)
	signal.Notify(first, syscall.SIGINT, syscall.SIGTERM)
	go func() {
		select {
		case <-first:
		case <-ctx.Done():
		}
		signal.Stop(first)
		cancel()
	}()
	return ctx, cancel
}

func dispatch(ctx context.Context, cli *commandLine, command string, stdout io.Writer) error {
	switch command {
	case cli.version.FullCommand():
		_, err := fmt.Fprintln(stdout, versionText())
		return err
	case cli.completion.FullCommand():
		_, err := io.WriteString(stdout, completions[cli.shellName])
		return err
	case cli.pause.FullCommand():
		<-ctx.Done()
		return nil
	case cli.checkHealth.FullCommand():
		return cli.health.run(ctx, cli.flags, stdout)
	case cli.checkConfig.FullCommand():
		return checkConfig(ctx, cli, stdout)
	case cli.sql.FullCommand():
		return cli.shell.run(ctx, os.Stdin, stdout, os.Stderr)
	}
	if run := cli.tenants.commands[command]; run != nil {
		return run(ctx, stdout)
	}
	for _, commands := range []map[string]func(context.Context, io.Writer) error{cli.exports.commands, cli.imports.commands, cli.cluster.commands, cli.retentionCommands.commands} {
		if run := commands[command]; run != nil {
			return run(ctx, stdout)
		}
	}
	return dispatchWithConfig(ctx, cli, command, stdout)
}

// dispatchWithConfig loads the configuration and runs a command that needs it.
func dispatchWithConfig(ctx context.Context, cli *commandLine, command string, stdout io.Writer) error {
	cfg, source, err := cli.configs(command)
	if err != nil {
		return err
	}
	if err := cli.switchUser(command, &cfg, &source); err != nil {
		return err
	}
	switch command {
	case cli.printConfig.FullCommand():
		return configCommand(cli, cfg, stdout)
	case cli.rules.check.FullCommand():
		return cli.rules.runCheck(cfg, stdout)
	case cli.rules.backfill.FullCommand():
		return cli.rules.runBackfill(ctx, cfg, stdout)
	case cli.rules.replay.FullCommand():
		return cli.rules.replay.run(ctx, cfg, stdout)
	case cli.fsck.FullCommand():
		return runFsck(ctx, cli.flags, cfg, stdout)
	case cli.compact.FullCommand():
		return compact(ctx, cli.flags, cfg, stdout)
	case cli.migrate.FullCommand():
		if cli.ifNeeded {
			return migrateIfNeeded(ctx, cli.flags, cfg, stdout)
		}
		return migrateStorage(ctx, cli.flags, source, cfg, stdout)
	case cli.rebuild.FullCommand():
		return rebuildCatalog(ctx, cli.flags, cfg, stdout)
	case cli.claim.FullCommand():
		return claimBucket(ctx, cli.flags, cfg, stdout)
	case cli.resumeCollection.FullCommand():
		return resumeCollection(ctx, cli.flags, cfg, stdout)
	case cli.resumeRetention.FullCommand():
		return resumeRetention(ctx, cli.flags, cfg, stdout)
	case cli.backup.create.FullCommand():
		return cli.backup.runCreate(ctx, cfg, stdout)
	case cli.backup.list.FullCommand():
		return cli.backup.runList(ctx, cfg, stdout)
	case cli.backup.verify.FullCommand():
		return cli.backup.runVerify(ctx, cfg, stdout)
	case cli.backup.restore.FullCommand():
		return cli.backup.runRestore(ctx, cli.flags, cfg, stdout)
	case cli.imports.tsdb.FullCommand():
		return cli.imports.runTSDB(ctx, cfg, stdout)
	case cli.tenants.mode.FullCommand():
		return cli.tenants.runMode(ctx, cli.flags, cfg, stdout)
	case cli.tenants.first.FullCommand():
		return firstToken(ctx, cli.flags, cfg, stdout)
	}
	if err := checkDataDir(cli.DataDir, cfg); err != nil {
		return err
	}
	level := new(slog.LevelVar)
	level.Set(cfg.Log.Severity())
	log, err := newLogger(level, cli.logFormat, os.Stderr)
	if err != nil {
		return err
	}
	return node.Run(ctx, cli.node(), cfg, log, level)
}

// configs loads the configuration, and for migrate-storage also that of the source.
func (c *commandLine) configs(command string) (cfg, source config.Config, err error) {
	if cfg, err = c.config(); err != nil || command != c.migrate.FullCommand() {
		return cfg, source, err
	}
	if source, err = config.LoadFile(c.migrateFrom, c.expandEnv, func(c *config.Config) error { return c.Validate() }); err != nil {
		err = fmt.Errorf("load the source configuration (--from): %w", err)
	}
	if cfg.Catalog.Embedded() && c.name != "" { // SQLite has no node names, so the flag can only mean the source.
		source.Catalog.Node = c.name
	}
	return cfg, source, err
}

// newLogger writes lines of level and above to w, as "logfmt" or "json".
func newLogger(level slog.Leveler, format string, w io.Writer) (*slog.Logger, error) {
	o := &slog.HandlerOptions{Level: level}
	switch format {
	case "logfmt":
		return slog.New(slog.NewTextHandler(w, o)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(w, o)), nil
	}
	return nil, fmt.Errorf("invalid --log.format %q: must be logfmt or json", format)
}
