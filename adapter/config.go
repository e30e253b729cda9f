package main

import (
	"io"

	"herringbone/adapter/config"
)

// configCommand is herringbone config: the effective configuration as a file, or the
// reference of all keys.
func configCommand(cli *commandLine, cfg config.Config, stdout io.Writer) error {
	if cli.docs {
		text, err := config.Docs()
		if err != nil {
			return err
		}
		_, err = io.WriteString(stdout, text)
		return err
	}
	cli.printed.File, cli.printed.Expand = cli.ConfigFile, cli.expandEnv
	text, err := config.Print(cfg, cli.printed)
	if err != nil {
		return err
	}
	_, err = io.WriteString(stdout, text)
	return err
}
