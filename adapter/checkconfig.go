package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/adapter/node"
	"herringbone/adapter/server"
	"herringbone/internal/human"
	"herringbone/rules/spec"
	"herringbone/storage"
)

// checkConfig says whether a node would accept its configuration, without
// starting one.
func checkConfig(ctx context.Context, cli *commandLine, stdout io.Writer) error {
	if cli.checkedFile != "" {
		if cli.configFileGiven {
			return errors.New("specify the configuration file either as an argument or with --config.file, not both")
		}
		cli.ConfigFile = cli.checkedFile
	}
	cfg, err := cli.config()
	if err != nil {
		return err
	}
	if err := checkDataDir(cli.DataDir, cfg); err != nil {
		return err
	}
	if err := checkAccess(ctx, cli, cfg, stdout); err != nil {
		return err
	}
	ruleSet, err := cfg.LoadRuleFiles(nil)
	if err != nil {
		return err
	}
	warnings := append(cfg.Warnings(), spec.IgnoredSettings(ruleSet.Groups...)...)
	for _, text := range node.DiskWarnings(cfg, cli.DataDir) {
		warnings = append(warnings, text+" (set --data.dir if the node uses another directory)")
	}
	// A configuration is often validated on a machine, or by a user, without access to the secrets.
	onlyWarns := func(err error) bool {
		return !cli.connect && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission))
	}
	for _, err := range access.CheckTokenFiles(cfg.Declarations()) {
		if !onlyWarns(err) {
			return err
		}
		warnings = append(warnings, fmt.Sprintf("%v (the token does not work without this file)", err))
	}
	for _, err := range checkOutside(ctx, cfg) {
		if onlyWarns(err) {
			warnings = append(warnings, fmt.Sprintf("%v (the node needs this file to start)", err))
		} else if err != nil {
			return err
		}
	}
	if err := errors.Join(printLabelled(stdout, "WARNING:", warnings), printLabelled(stdout, "NOTE:", cfg.UpgradeNotes())); err != nil {
		return err
	}
	if cli.connect {
		if err := node.CheckConnectivity(ctx, cfg, stdout); err != nil {
			return err
		}
	}
	result := cli.ConfigFile + " is a valid configuration file"
	if cli.ConfigFile == "" {
		result = "the built-in defaults are valid, but no file was checked: run herringbone check-config FILE"
	}
	if _, err := fmt.Fprintln(stdout, "SUCCESS:", result); err != nil {
		return err
	}
	return printCapacity(cfg, stdout)
}

func printLabelled(w io.Writer, label string, lines []string) error {
	for _, line := range lines {
		if _, err := fmt.Fprintln(w, label, line); err != nil {
			return err
		}
	}
	return nil
}

// checkOutside checks the files and process limits that a node needs to start, and returns the result of
// each check. It does not connect to the database or the object store.
func checkOutside(ctx context.Context, cfg config.Config) []error {
	_, descriptors := datadir.DivideDescriptors(cfg.Storage.MaxOpenFiles)
	var password, bucket error
	if !cfg.Catalog.Embedded() {
		_, password = cfg.Catalog.Address()
		cfg.Catalog.PasswordFile = "" // Check the URL even if the file is missing.
	}
	if !cfg.Bucket.Directory() {
		_, bucket = datadir.OpenObjectStore(cfg, prometheus.NewRegistry())
	}
	return []error{descriptors, password, datadir.CheckCatalog(cfg.Catalog), bucket, node.CheckCluster(ctx, cfg)}
}

// checkAccess makes the checks of a start that depend on the store's tenant mode.
func checkAccess(ctx context.Context, cli *commandLine, cfg config.Config, stdout io.Writer) error {
	mode, err := datadir.StartMode(ctx, cfg, cli.DataDir, cli.connect)
	if err != nil { // A node can start while its catalog is unavailable.
		if _, err := fmt.Fprintf(stdout, "WARNING: could not read the tenant mode from the catalog, assuming %s: %v\n", mode, err); err != nil {
			return err
		}
	}
	if err := cfg.Tenants.Authenticator().CheckStart(mode, cfg.Declarations()); err != nil {
		return fmt.Errorf("%w (checked with --data.dir=%s)", err, cli.DataDir)
	}
	return checkWeb(cli.flags, cfg, mode)
}

// checkWeb checks what the flags say about the HTTP server, without listening.
func checkWeb(f flags, cfg config.Config, mode access.Mode) error {
	if _, err := server.ParseLocation(f.ExternalURL, f.RoutePrefix); err != nil {
		return err
	}
	e, err := server.ReadExposure(f.WebConfigFile)
	if err != nil {
		return err
	}
	if mode == access.ByToken {
		if e, err = e.WithTokens(); err != nil {
			return err
		}
	}
	if _, err := e.Check(context.Background(), f.ListenAddress, f.Insecure); err != nil {
		return fmt.Errorf("--web.listen-address: %w", err)
	}
	for _, l := range cfg.Listeners() {
		if _, err := e.Check(context.Background(), l.Address, f.Insecure); err != nil {
			return fmt.Errorf("%s: %w", l.Setting, err)
		}
	}
	return nil
}

// printCapacity says how many series a node with this configuration can take on a
// machine like this one.
func printCapacity(cfg config.Config, stdout io.Writer) error {
	if err := node.TuneRuntime(cfg); err != nil {
		return err
	}
	capacity, err := node.SeriesCapacity(cfg)
	if err != nil || capacity.LimitedBy == "" {
		return err
	}
	text := fmt.Sprintf("Capacity: about %.2f million active series, as from Kubernetes at a 15s interval. The limit is %s: for more, %s.\n",
		float64(capacity.Series)/1e6, capacity.LimitedBy, capacity.Remedy)
	if cfg.Roles.Has(config.Ingest) {
		text += fmt.Sprintf("WAL: that many series need a storage.max_log of %s, or the node flushes more than four times per hour.\n",
			human.Bytes(storage.LogBytesFor(capacity.Series)))
	}
	_, err = io.WriteString(stdout, text)
	return err
}
