package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"strings"

	"github.com/alecthomas/kingpin/v2"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/adapter/terminal"
	"herringbone/adapter/transfer"
	"herringbone/internal/human"
	"herringbone/remote/table"
)

// parameter is a flag value that is passed on as the URL parameter with the same name.
type parameter struct {
	query      url.Values
	name       string
	repeatable bool
}

func (p parameter) String() string     { return p.query.Get(p.name) }
func (p parameter) IsCumulative() bool { return p.repeatable }

func (p parameter) Set(text string) error {
	if from, to, found := strings.Cut(text, ":"); found && p.name == "column" && !strings.Contains(text, "=") {
		text = from + "=" + to // --column has always accepted a colon too.
	}
	p.query.Add(p.name, text)
	return nil
}

func (c *importCommands) parameterFlag(command *kingpin.CmdClause, name, placeholder, help string) {
	command.Flag(name, help).PlaceHolder(placeholder).SetValue(parameter{c.query, strings.ReplaceAll(name, "-", "_"), strings.HasSuffix(help, "Repeatable.") || name == "time-column"})
}

// registerTable defines the column mapping, which is the same for CSV and Parquet.
func (c *importCommands) registerTable(command *kingpin.CmdClause) {
	command.Flag("dry-run", "Print the column mapping and the first series instead of importing. No node is needed.").BoolVar(&c.dryRun)
	for _, f := range [][3]string{
		{"time-column", "COLUMN", "Column with the time, by heading or number. Use the flag twice for a date column and a time-of-day column."},
		{"label-column", "COLUMN", "Column to import as a label, even if it is numeric. Repeatable."},
		{"value-column", "COLUMN", "Column to import as values. The remaining columns then become labels. Repeatable."},
		{"ignore-column", "COLUMN", "Column to skip. Repeatable."},
		{"column", "COLUMN=NAME", "Rename a column, e.g. ts=time. The names time, value and __name__ are special; other columns become labels or metrics. Repeatable."},
		{"metric", "NAME", "Metric name for the value column, if no column contains the name."},
		{"time-format", "FORMAT", "Time format: ymd, dmy, mdy, unix_s, unix_ms, unix_us, unix_ns, excel, or custom: followed by a Go time layout. Detected by default."},
		{"time-zone", "ZONE", "Time zone of times without an offset, e.g. Europe/Berlin. Defaults to UTC."},
		{"decimal", "CHARACTER", "Decimal separator of numbers in text: '.' or ','. Detected by default."},
	} {
		c.parameterFlag(command, f[0], f[1], f[2])
	}
}

func (c *importCommands) tableOptions() (table.Options, error) {
	o, err := table.ParseOptions(c.query)
	if err != nil {
		return o, err
	}
	extra, err := parseLabels(c.labels)
	for name, value := range extra {
		o.Extra = append(o.Extra, labels.Label{Name: name, Value: value})
	}
	return o, err
}

func (c *importCommands) runCSV(ctx context.Context, stdout io.Writer) error {
	o, err := c.tableOptions()
	if err != nil {
		return err
	}
	if !c.dryRun {
		return c.upload("api/v1/import/csv")(ctx, stdout)
	}
	return c.preview(stdout, func(name string) error {
		f, err := openInput(name)
		if err != nil {
			return err
		}
		defer f.Close() // Only read.
		return transfer.PreviewCSV(f, o, stdout)
	})
}

func printWarnings(file string, warnings []string) {
	for _, text := range warnings {
		fmt.Fprintf(os.Stderr, "%s: warning: %s\n", file, text)
	}
}

func (c *importCommands) preview(stdout io.Writer, show func(name string) error) (failed error) {
	for _, name := range c.inputs() {
		if len(c.files) > 1 {
			fmt.Fprintf(stdout, "%s:\n", name)
		}
		if err := show(name); err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
			failed = errReported
		}
	}
	return failed
}

func (c *importCommands) runParquet(ctx context.Context, stdout io.Writer) error {
	o, err := c.tableOptions()
	if err != nil {
		return err
	}
	with := func(name string, use func(*transfer.ParquetFile) error) error {
		f, err := transfer.OpenParquet(ctx, name, o)
		if err != nil {
			return err
		}
		return errors.Join(use(f), f.Close())
	}
	if c.dryRun {
		return c.preview(stdout, func(name string) error {
			return with(name, func(f *transfer.ParquetFile) error { return transfer.PreviewParquet(f, stdout) })
		})
	}
	to, err := c.node.transferNode()
	if err != nil {
		return err
	}
	c.node.warnIfTenantIgnored(ctx, to, os.Stderr)
	w := &transfer.Writer{Node: to, SkipRelabel: c.skipRelabel}
	var failed error
	for _, name := range c.files {
		before := w.Read.Load()
		err := with(name, func(f *transfer.ParquetFile) error {
			defer func() { printWarnings(name, f.Mapping.Warnings()) }()
			defer terminal.Show(os.Stderr, "import "+name, f.Progress)()
			return w.WriteParquet(ctx, f)
		})
		if errors.Is(err, transfer.ErrReplacedValues) {
			fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
			failed = errReported
		} else if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if w.Read.Load() == before {
			fmt.Fprintf(os.Stderr, "%s: found no samples; check the file with --dry-run\n", name)
			failed = errReported
		}
	}
	return cmp.Or(written(w, stdout, human.Count(len(c.files), "file")), failed)
}
