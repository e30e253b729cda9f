//go:debug netdns=go

// Command herringbone is a Prometheus-compatible remote store in one binary. This package has
// its flags and its commands. Its second name is adapter, as the folder is called.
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

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/node"
	"herringbone/adapter/server"
	"herringbone/sql/worker"
	"herringbone/storage/human"
)

func main() {
	if worker.IsChild() {
		worker.Main()
	}
	os.Exit(execute(os.Args[1:], os.Stdout, os.Stderr))
}

// execute runs one command line and returns the exit code: 0, or 1 with a
// message on stderr, or with findings. The manual page says so, too.
func execute(args []string, stdout, stderr io.Writer) int {
	cli := newCommandLine()
	if rest, ok := cli.benchArgs(args); ok {
		fmt.Fprintf(stderr, "herringbone: %v\n", startBench(rest))
		return 1
	}
	command, err := cli.app.Parse(args)
	if err != nil {
		fmt.Fprintf(stderr, "herringbone: %v (try --help)\n", err)
		return 1
	}
	ctx, stop := untilSignal()
	defer stop()
	err = dispatch(ctx, cli, command, stdout)
	switch {
	case err == nil:
		return 0
	case !errors.Is(err, errFindings):
		fmt.Fprintf(stderr, "herringbone: %v\n", err)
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
	case cli.checkHealth.FullCommand():
		return checkHealth(ctx, cli.healthURL, stdout)
	case cli.checkConfig.FullCommand():
		return checkConfig(ctx, cli, stdout)
	case cli.sql.FullCommand():
		return cli.shell.run(ctx, os.Stdin, stdout, os.Stderr)
	}
	if run := cli.tenants.commands[command]; run != nil {
		return run(ctx, stdout)
	}
	for _, commands := range []map[string]func(context.Context, io.Writer) error{cli.exports.commands, cli.imports.commands} {
		if run := commands[command]; run != nil {
			return run(ctx, stdout)
		}
	}
	cfg, err := cli.config()
	if err != nil {
		return err
	}
	switch command {
	case cli.printConfig.FullCommand():
		return configCommand(cli, cfg, stdout)
	case cli.fsck.FullCommand():
		return runFsck(ctx, cli.flags, cfg, stdout)
	case cli.compact.FullCommand():
		return compact(ctx, cli.flags, cfg, stdout)
	case cli.migrate.FullCommand():
		return migrateStorage(ctx, cli.flags, cfg, stdout)
	case cli.rebuild.FullCommand():
		return rebuildCatalog(ctx, cli.flags, cfg, stdout)
	case cli.claim.FullCommand():
		return claimBucket(ctx, cli.flags, cfg, stdout)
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

// checkConfig says whether a node would accept its configuration, without
// starting one.
func checkConfig(ctx context.Context, cli *commandLine, stdout io.Writer) error {
	cfg, err := cli.config()
	if err != nil {
		return err
	}
	if err := checkWeb(cli.flags, cfg); err != nil {
		return err
	}
	if err := errors.Join(checkDataDir(cli.DataDir, cfg), checkOutside(cfg)); err != nil {
		return err
	}
	if cli.connect {
		if err := node.Reach(ctx, cfg, stdout); err != nil {
			return err
		}
	}
	result := cli.ConfigFile + " is a valid configuration file"
	if cli.ConfigFile == "" {
		result = "the built-in defaults are valid, but no file was checked: specify one with --config.file"
	}
	if _, err := fmt.Fprintln(stdout, "SUCCESS:", result); err != nil {
		return err
	}
	return printCapacity(cfg, stdout)
}

// checkOutside checks what a start reads beside the configuration, as files and the limits of this
// process. It asks no database and no object store.
func checkOutside(cfg config.Config) error {
	if _, err := node.DivideDescriptors(cfg.Storage.MaxOpenFiles); err != nil {
		return err
	}
	if err := node.CheckCatalog(cfg.Catalog); err != nil {
		return err
	}
	if !cfg.Bucket.Directory() {
		if _, err := node.OpenObjectStore(cfg, prometheus.NewRegistry()); err != nil {
			return err
		}
	}
	return node.CheckCluster(context.Background(), cfg)
}

// checkWeb checks what the flags say about the HTTP server, without listening.
func checkWeb(f flags, cfg config.Config) error {
	if _, err := server.ParseLocation(f.ExternalURL, f.RoutePrefix); err != nil {
		return err
	}
	e, err := server.ReadExposure(f.WebConfigFile)
	if err != nil {
		return err
	}
	if access.Mode(cfg.Tenants.Mode) == access.ByToken {
		if e, err = e.WithTokens(); err != nil {
			return err
		}
	}
	if _, err := e.Check(context.Background(), f.ListenAddress, f.Insecure); err != nil {
		return fmt.Errorf("--web.listen-address: %w", err)
	}
	if cfg.Web.GRPCListenAddress == "" {
		return nil
	}
	if _, err := e.Check(context.Background(), cfg.Web.GRPCListenAddress, f.Insecure); err != nil {
		return fmt.Errorf("--web.grpc-listen-address: %w", err)
	}
	return nil
}

// printCapacity says how many series a node with this configuration can take on a
// machine like this one.
func printCapacity(cfg config.Config, stdout io.Writer) error {
	if err := node.TuneRuntime(cfg); err != nil {
		return err
	}
	limit, err := node.Memory()
	if err != nil {
		return err
	}
	o := cfg.StorageOptions("data", limit)
	_, err = fmt.Fprintf(stdout, "Memory for series and unflushed samples: %s, enough for about %d active series with 10 labels each.\n",
		human.Bytes(o.MemoryBytes), o.SeriesCapacity())
	return err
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
