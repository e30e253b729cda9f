package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/alecthomas/kingpin/v2"
	"golang.org/x/sys/unix"

	"herringbone/adapter/config"
	"herringbone/adapter/node"
	"herringbone/adapter/terminal"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

// backupCommands are backup and restore, with what their flags say.
type backupCommands struct {
	create, list, verify, restore *kingpin.CmdClause

	from     string // List, verify and restore: where the backup is.
	to       string // Create: the same. Restore: the new data directory.
	endpoint string // Of an object store that is not Amazon's, Microsoft's or Google's.
	at       string
	days     bool
	node     connection

	selection        // Restore: only these samples, into a running node.
	tenant    string // Of these.
}

func (b *backupCommands) register(app *kingpin.Application) {
	const places = "s3://bucket/prefix, azure://container/prefix, gs://bucket/prefix or a directory"
	c := app.Command("backup", "Back up a running node or cluster, list backups and verify them.")
	b.create = c.Command("create", "Copy what the backup lacks and add a point in time. No write stops.").Default()
	b.create.Flag("to", "Where the backup is kept: "+places+". Default: backup.to of --config.file.").PlaceHolder("PLACE").StringVar(&b.to)
	b.node.register(b.create)
	b.list = c.Command("list", "List the points in time to which a store can be restored.")
	b.verify = c.Command("verify", "Read everything that a restore needs, and compare it with its checksums. Exits 1 if something is missing or damaged.")
	b.restore = app.Command("restore", "Make a store of a backup: in an empty directory, or where --config.file says that catalog and files are. Can be repeated after an interruption. "+
		"With --match or --tenant, only these samples are brought back, to the running node at --url.")
	b.restore.Flag("to", "The new data directory. Default: --data.dir; with --match or --tenant, a temporary one.").PlaceHolder("DIR").StringVar(&b.to)
	b.selection.register(b.restore)
	b.restore.Flag("tenant", "The tenant whose samples are brought back. That of the running node is named by --header or a token. Default: default.").PlaceHolder("NAME").StringVar(&b.tenant)
	b.node.register(b.restore)
	for _, cmd := range []*kingpin.CmdClause{b.list, b.verify, b.restore} {
		cmd.Flag("from", "Where the backup is: "+places+". Default: backup.to of --config.file.").PlaceHolder("PLACE").StringVar(&b.from)
	}
	for _, cmd := range []*kingpin.CmdClause{b.verify, b.restore} {
		cmd.Flag("at", "Time as 2026-01-31T12:00:00Z: the last point up to then is taken. Default: the newest.").PlaceHolder("TIME").StringVar(&b.at)
	}
	b.restore.Flag("days", "Print the number of samples of each day.").BoolVar(&b.days)
	for _, cmd := range []*kingpin.CmdClause{b.create, b.list, b.verify, b.restore} {
		cmd.Flag("endpoint", "URL of the object store, if it is not that of its cloud. Credentials are those of the section bucket, or of the environment.").PlaceHolder("URL").StringVar(&b.endpoint)
	}
}

// config is the configuration with the backup that the flags name.
func (b *backupCommands) config(cfg config.Config, place string) (config.Config, error) {
	if place != "" {
		cfg.Backup.To = place
	}
	if cfg.Backup.To == "" {
		return cfg, errors.New("name the place of the backup: with --to or --from, or as backup.to in --config.file")
	}
	if b.endpoint != "" {
		store := cfg.BackupBucket()
		store.Endpoint, store.PathStyle = b.endpoint, strings.HasPrefix(cfg.Backup.To, "s3://")
		cfg.Backup.Bucket = &store
	}
	return cfg, cfg.Validate()
}

func (b *backupCommands) time() (time.Time, error) {
	if b.at == "" {
		return time.Time{}, nil
	}
	t, err := time.Parse(time.RFC3339, b.at)
	if err != nil {
		return t, fmt.Errorf("--at %q is not a time as 2026-01-31T12:00:00Z", b.at)
	}
	return t, nil
}

// runCreate makes a point of what a running node has.
func (b *backupCommands) runCreate(ctx context.Context, cfg config.Config, stdout io.Writer) error {
	cfg, err := b.config(cfg, b.to)
	if err != nil {
		return err
	}
	from, err := newRemoteStore(b.node)
	if err != nil {
		return err
	}
	to, closed, err := node.OpenBackup(cfg, "")
	if err != nil {
		return err
	}
	makeWay()
	run := backup.New(backup.Source{Files: from, Export: from.Export}, to, nil)
	shown := terminal.Show(os.Stderr, "backup", run.Of)
	p, err := run.Run(ctx, 0)
	shown()
	if err := errors.Join(err, closed()); err != nil {
		return err
	}
	fmt.Fprintf(stdout, "Backed up to %s as of %s: %d files of %d bytes, %d of them copied now.\n", cfg.Backup.To, p.Time.Format(time.RFC3339), p.Files, p.Bytes, run.Copied())
	return leftOut(p, stdout)
}

// makeWay lets other processes go first where all want the processor: the node that is backed up may be on this machine.
func makeWay() {
	threads, err := os.ReadDir("/proc/self/task") // Those to come inherit it. Elsewhere than on Linux there is none.
	if err != nil {
		return
	}
	for _, t := range threads {
		if id, err := strconv.Atoi(t.Name()); err == nil {
			_ = unix.Setpriority(unix.PRIO_PROCESS, id, 10) // Without it the backup runs as well.
		}
	}
}

// leftOut says what is not in a backup. It returns errFindings if there is something.
func leftOut(p backup.Point, stdout io.Writer) error {
	for _, name := range slices.Sorted(maps.Keys(p.Left)) {
		fmt.Fprintf(stdout, "left out: %s\n", p.Left[name])
	}
	if len(p.Left) > 0 {
		return errFindings
	}
	return nil
}

func (b *backupCommands) runList(ctx context.Context, cfg config.Config, stdout io.Writer) (err error) {
	from, closed, err := b.open(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closed()) }()
	all, err := backup.Points(ctx, from)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return fmt.Errorf("there is no complete backup here: %w", backup.ErrNoPoint)
	}
	table := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "TIME\tFILES\tBYTES\tROWS\tLEFT OUT")
	for _, p := range all {
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%d\n", p.Time.Format(time.RFC3339), p.Files, p.Bytes, p.Rows, len(p.Left))
	}
	return table.Flush()
}

func (b *backupCommands) open(cfg config.Config) (from bucket.Bucket, closed func() error, err error) {
	if cfg, err = b.config(cfg, b.from); err != nil {
		return nil, nil, err
	}
	return node.ReadBackup(cfg)
}

func (b *backupCommands) runVerify(ctx context.Context, cfg config.Config, stdout io.Writer) (err error) {
	from, closed, err := b.open(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closed()) }()
	at, err := b.time()
	if err != nil {
		return err
	}
	p, err := backup.Find(ctx, from, at)
	if err != nil {
		return err
	}
	var progress backup.Progress
	shown := terminal.Show(os.Stderr, "backup verify", progress.Of)
	found, err := backup.Verify(ctx, from, p, os.TempDir(), &progress)
	shown()
	if err != nil {
		return err
	}
	for _, what := range found {
		fmt.Fprintln(stdout, what)
	}
	if len(found) > 0 {
		return errFindings
	}
	_, err = fmt.Fprintf(stdout, "The backup of %s is sound: %d files of %d bytes.\n", p.Time.Format(time.RFC3339), p.Files, p.Bytes)
	return err
}

func (b *backupCommands) runRestore(ctx context.Context, f flags, cfg config.Config, stdout io.Writer) error {
	cfg, err := b.config(cfg, b.from)
	if err != nil {
		return err
	}
	at, err := b.time()
	if err != nil {
		return err
	}
	if len(b.match) > 0 || b.tenant != "" {
		return b.restorePart(ctx, cfg, at, stdout)
	}
	if b.start != "" || b.end != "" {
		return errors.New("--start and --end need --match or --tenant: a whole store is restored without them")
	}
	dir := f.DataDir
	if b.to != "" {
		dir = b.to
	}
	var progress backup.Progress
	shown := terminal.Show(os.Stderr, "restore", progress.Of)
	r, err := node.Restore(ctx, cfg, dir, at, nil, &progress)
	shown()
	if err != nil {
		return fmt.Errorf("%w (run the command again to continue)", err)
	}
	fmt.Fprintf(stdout, "Restored to %s as of %s: %d files with %d samples, and %d bytes of write-ahead log.\n", dir, r.Time.Format(time.RFC3339), r.Files, r.Rows, r.Joined.Bytes)
	if b.days {
		for _, day := range slices.Sorted(maps.Keys(r.Days)) {
			fmt.Fprintf(stdout, "%s  %d\n", time.Unix(day*24*3600, 0).UTC().Format(time.DateOnly), r.Days[day])
		}
	}
	for _, what := range r.Damaged {
		fmt.Fprintf(stdout, "damaged: %s\n", what)
	}
	if err := leftOut(r.Point, stdout); err != nil || len(r.Damaged) > 0 {
		return errFindings
	}
	return nil
}

// remoteStore is a running node as the source of a backup.
type remoteStore struct {
	connection
	base *url.URL
}

func newRemoteStore(c connection) (r *remoteStore, err error) {
	r = &remoteStore{connection: c}
	if r.base, err = url.Parse(c.url); err != nil || r.base.Host == "" {
		return nil, fmt.Errorf("--url %q is not the URL of a node", c.url)
	}
	return r, nil
}

func (r *remoteStore) get(ctx context.Context, what string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, r.base.JoinPath(node.BackupPath, what).String(), nil)
	if err != nil {
		return nil, err
	}
	if err := r.authorize(req); err != nil {
		return nil, err
	}
	answer, err := http.DefaultClient.Do(req)
	if err != nil || answer.StatusCode == http.StatusOK {
		return answer, err
	}
	defer answer.Body.Close() // Only read.
	text, _ := io.ReadAll(io.LimitReader(answer.Body, 4096))
	err = fmt.Errorf("%s answered %s: %s", r.url, answer.Status, strings.TrimSpace(string(text)))
	if answer.StatusCode == http.StatusNotFound {
		err = fmt.Errorf("%w: %w", err, bucket.ErrNotFound)
	}
	return nil, err
}

// Export writes the catalog, as that of a backup.Source. Which version that is, is in what it writes.
func (r *remoteStore) Export(ctx context.Context, begin func() (io.Writer, error)) (version int64, err error) {
	answer, err := r.get(ctx, "catalog")
	if err != nil {
		return 0, err
	}
	defer answer.Body.Close() // Only read.
	w, err := begin()
	if err != nil {
		return 0, err
	}
	_, err = io.Copy(w, answer.Body)
	return 0, err
}

// Open implements backup.Opener.
func (r *remoteStore) Open(ctx context.Context, name string) (bucket.Object, error) {
	answer, err := r.get(ctx, "files/"+name) //nolint:bodyclose // streamed closes it.
	if err != nil {
		return nil, err
	}
	return &streamed{ReadCloser: answer.Body, size: answer.ContentLength}, nil
}

// streamed is an object that can be read once, from front to back.
type streamed struct {
	io.ReadCloser
	size, at int64
}

func (s *streamed) Size() int64 { return s.size }

// ReadAt implements io.ReaderAt for what follows what was read.
func (s *streamed) ReadAt(p []byte, off int64) (int, error) {
	if off != s.at {
		return 0, series.Errorf(series.ErrInvalid, "read at %d after %d bytes of a stream", off, s.at)
	}
	n, err := io.ReadFull(s, p)
	s.at += int64(n)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = io.EOF
	}
	return n, err
}
