package duck

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	duckdb "github.com/duckdb/duckdb-go-bindings"

	"herringbone/sql/syntax"
	"herringbone/storage/series"
)

// Version is that of DuckDB, as in v2.0.1.
func Version() string { return duckdb.LibraryVersion() }

// Open makes an instance, sets it up and locks it (see Options). It starts
// DuckDB's threads; Close ends them.
func Open(o Options) (_ *Instance, err error) {
	if err := o.Validate(); err != nil {
		return nil, fmt.Errorf("open DuckDB: %w", err)
	}
	i := &Instance{created: map[macro]bool{}}
	defer func() {
		if err != nil {
			i.Close()
			err = fmt.Errorf("open DuckDB: %w", err)
		}
	}()
	if err := i.open(o); err != nil {
		return nil, err
	}
	if err := i.exec(o.settings()); err != nil {
		return nil, err
	}
	if !o.Unlocked {
		if err := i.checkLocks(); err != nil {
			return nil, err
		}
	}
	return i, i.exec(o.Prepare)
}

// open creates the database with the options that DuckDB takes only there, or in
// any order.
func (i *Instance) open(o Options) error {
	var cfg duckdb.Config
	if duckdb.CreateConfig(&cfg) != duckdb.StateSuccess {
		return fmt.Errorf("create configuration: out of memory")
	}
	defer duckdb.DestroyConfig(&cfg)
	options := [][2]string{
		{"threads", fmt.Sprint(max(1, o.Threads))},
		{"async_threads", "0"}, // Their stacks would use up the worker's RLIMIT_DATA.
		{"pin_threads", "off"}, // Above 64 cores, DuckDB would pin the threads of every worker to the same first cores.
		{"autoinstall_known_extensions", "false"},
		{"autoload_known_extensions", "false"},
		{"allow_community_extensions", "false"},
		{"allow_unsigned_extensions", "false"},
		{"allow_persistent_secrets", "false"},
		{"temp_directory", ""}, // Not ".tmp" in the working directory; see settings.
	}
	if o.MemoryBytes > 0 {
		// Here, because without a limit DuckDB asks /proc how much there is, and
		// aborts the process where it may not look.
		options = append(options, [2]string{"memory_limit", fmt.Sprintf("%d bytes", o.MemoryBytes)})
	}
	for _, opt := range options {
		if duckdb.SetConfig(cfg, opt[0], opt[1]) != duckdb.StateSuccess {
			return fmt.Errorf("set %s: DuckDB rejected %q", opt[0], opt[1])
		}
	}
	var message string
	if duckdb.OpenExt(":memory:", &i.db, cfg, &message) != duckdb.StateSuccess {
		return parse(message)
	}
	if duckdb.Connect(i.db, &i.conn) != duckdb.StateSuccess {
		return fmt.Errorf("failed to connect to DuckDB")
	}
	return nil
}

func (i *Instance) checkLocks() error {
	var wanted, settings []string
	for _, lock := range locks {
		wanted = append(wanted, lock[0]+"="+lock[1])
		settings = append(settings, fmt.Sprintf("%s || current_setting(%s)::VARCHAR", Quote(lock[0]+"="), Quote(lock[0])))
	}
	got, err := i.text("SELECT concat_ws(' ', " + strings.Join(settings, ", ") + ")")
	if err != nil {
		return fmt.Errorf("read settings back: %w", err)
	}
	if want := strings.Join(wanted, " "); got != want {
		return fmt.Errorf("settings are %s, expected %s", got, want)
	}
	return nil
}

// Instance is one in-memory DuckDB with one connection.
//
// Concurrency: one call at a time. A Result holds the instance until it is
// closed.
type Instance struct {
	db   duckdb.Database
	conn duckdb.Connection

	// These are prepared when they are first used.
	listDrops          duckdb.PreparedStatement // Of dropStatements.
	parseSQL, printSQL duckdb.PreparedStatement // Of AST and SQL.

	created  map[macro]bool
	settings Settings
}

// Close throws the instance away with everything in it. Results must be closed
// before. It may be called twice.
func (i *Instance) Close() {
	duckdb.DestroyPrepare(&i.listDrops)
	duckdb.DestroyPrepare(&i.parseSQL)
	duckdb.DestroyPrepare(&i.printSQL)
	duckdb.Disconnect(&i.conn)
	duckdb.Close(&i.db)
}

// Progress returns how much of the running statement is done, in percent, as DuckDB
// estimates it; a negative number if it does not know. It may be called while another call
// runs.
func (i *Instance) Progress() float64 {
	p := duckdb.QueryProgress(i.conn)
	percent, _, _ := duckdb.QueryProgressTypeMembers(&p)
	return percent
}

// interruptEvery repeats an interrupt: DuckDB forgets one that comes between two
// phases of a statement.
const interruptEvery = 5 * time.Millisecond

// watch interrupts whatever runs, from the end of ctx until the returned function
// has been called. That function returns only when no more interrupt will come.
func (i *Instance) watch(ctx context.Context) (stop func()) {
	done, ended := make(chan struct{}), make(chan struct{})
	notCalled := context.AfterFunc(ctx, func() {
		defer close(ended)
		tick := time.NewTicker(interruptEvery)
		defer tick.Stop()
		for {
			duckdb.Interrupt(i.conn)
			select {
			case <-done:
				return
			case <-tick.C:
			}
		}
	})
	return func() {
		close(done)
		if !notCalled() {
			<-ended
		}
	}
}

// Options say what an instance may use. The zero value of a field is explained
// there; Validate names what is wrong.
type Options struct {
	// Threads is the number of DuckDB's threads; 0 means 1.
	Threads int
	// MemoryBytes bounds what DuckDB accounts for (not every allocation is);
	// 0 leaves DuckDB's default of 80 % of the machine.
	MemoryBytes int64
	// TempDir is where DuckDB spills; empty: it does not spill. Absolute.
	// DuckDB lets statements read and write below it.
	TempDir string
	// TempBytes bounds the spilled bytes; 0 means no spilling.
	TempBytes int64
	// FilesDir is the directory whose files statements may read; empty: none.
	// Absolute.
	FilesDir string
	// ExpressionDepth bounds the nesting of expressions; 0 means 1,000.
	ExpressionDepth int
	// Unlocked leaves external access and the configuration open: for tests and
	// for a client that works on its user's own files.
	Unlocked bool
	// Prepare are statements that run at the end of Open.
	Prepare []string
}

// defaultExpressionDepth must fit the stack, because deep recursion in DuckDB's planner ends in a crash, not in an error.
// This depth fits in 2 MiB, and a thread usually has 8 MiB.
const defaultExpressionDepth = 1000

// Validate checks o. Errors wrap series.ErrInvalid.
func (o Options) Validate() error {
	if o.Threads < 0 || o.MemoryBytes < 0 || o.TempBytes < 0 || o.ExpressionDepth < 0 {
		return series.Errorf(series.ErrInvalid, "negative limit in %+v", o)
	}
	for _, dir := range []string{o.TempDir, o.FilesDir} {
		if dir != "" && !filepath.IsAbs(dir) {
			return series.Errorf(series.ErrInvalid, "directory %q is not absolute", dir)
		}
	}
	return nil
}

// Quote returns s as a SQL string literal.
func Quote(s string) string { return syntax.QuoteText(s) }

// settings are the statements that prepare an instance, in the order that DuckDB
// needs: directories before access is closed, the lock last.
func (o Options) settings() []string {
	temp := ""
	if o.TempBytes > 0 {
		temp = o.TempDir
	}
	out := []string{
		"SET errors_as_json = true",
		"SET TimeZone = 'UTC'",
		"SET Calendar = 'gregorian'",
		fmt.Sprintf("SET threads = %d", max(1, o.Threads)),
		"SET temp_directory = " + Quote(temp),
		fmt.Sprintf("SET max_expression_depth = %d", o.expressionDepth()),
		// A file is read at most once or twice by an instance that lives for one
		// query; keeping its bytes would only take memory from the query.
		"SET enable_external_file_cache = false",
		"SET allow_unredacted_secrets = false",
		// Without it, wide integers, bit strings, zones of times and UUIDs lose their
		// type or their digits on the way to Arrow.
		"SET arrow_lossless_conversion = true",
		// These rules return wrong results:
		//   - window_self_join evaluates the input of a window function twice, which can differ, as with random().
		//   - statistics_propagation ignores LIMIT above a LEFT JOIN whose right side is filtered to nothing.
		//   - deliminator loses rows if an IN list contains a correlated subquery.
		"SET disabled_optimizers = 'window_self_join,statistics_propagation,deliminator'",
		"SET explain_output = 'all'",
		"SET profiling_renderer_settings = MAP {'operator_casing': 'upper', 'expand_all': 'true'}", // All operators, as in HASH_JOIN.
		"SET streaming_buffer_size = '2MiB'",
		"SET enable_progress_bar = true", // Else there is no Progress.
		"SET enable_progress_bar_print = false",
	}
	out = append(out, syntax.DialectSettings...)
	if temp != "" {
		out = append(out, fmt.Sprintf("SET max_temp_directory_size = '%d bytes'", o.TempBytes))
	}
	if o.Unlocked {
		return out
	}
	if o.FilesDir != "" {
		out = append(out, "SET allowed_directories = ["+Quote(o.FilesDir)+"]")
	}
	return append(out,
		"SET enable_external_access = false",
		"SET allowed_configs = "+unlockedSettings,
		"SET lock_configuration = true",
	)
}

func (o Options) expressionDepth() int {
	if o.ExpressionDepth == 0 {
		return defaultExpressionDepth
	}
	return o.ExpressionDepth
}

// locks are the settings that Open reads back, with the value each must have.
var locks = [][2]string{
	{"enable_external_access", "false"},
	{"lock_configuration", "true"},
	{"autoinstall_known_extensions", "false"},
	{"autoload_known_extensions", "false"},
	{"allow_community_extensions", "false"},
	{"allow_unsigned_extensions", "false"},
	{"allow_persistent_secrets", "false"},
	{"TimeZone", "UTC"},
}

// Load makes the table from rows, which it reads to their end. A table, and not a
// view on the rows, because DuckDB would read such a view once, by one thread,
// and wrong the second time.
func (i *Instance) Load(ctx context.Context, table string, rows array.RecordReader) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("load table %s: %w", table, err)
		}
	}()
	defer i.watch(ctx)()
	view := "loading " + table
	release, err := scanArrow(i.conn, view, rows)
	if err != nil {
		return err
	}
	defer release()
	err = i.runOwn(fmt.Sprintf("CREATE TABLE %s AS SELECT * FROM %s", syntax.QuoteName(table), syntax.QuoteName(view)))
	if dropErr := i.runOwn("DROP VIEW " + syntax.QuoteName(view)); err == nil {
		err = dropErr
	}
	if readErr := rows.Err(); readErr != nil {
		return readErr // The cause; DuckDB only repeats it.
	}
	return err
}

// Clear resets the Settings and drops every table and view, which is all that Exec and Load make: an
// instance that ran nothing but queries is then as Open left it, at a small part of
// the cost of a new one.
func (i *Instance) Clear(ctx context.Context) error {
	defer i.watch(ctx)()
	if err := i.Configure(Settings{}); err != nil {
		return fmt.Errorf("clear DuckDB: %w", err)
	}
	drops, err := i.drops()
	if err == nil && len(drops) > 0 {
		if err = i.runOwn(strings.Join(drops, ";")); err == nil {
			drops, err = i.drops()
		}
	}
	if err != nil {
		return fmt.Errorf("clear DuckDB: %w", err)
	}
	if len(drops) > 0 {
		return fmt.Errorf("clear DuckDB: %d tables or views remain", len(drops))
	}
	return nil
}

// dropStatements returns a DROP for each view and table, separated by NUL bytes.
const dropStatements = `SELECT string_agg(format('DROP {} "{}"."{}"', kind, replace(schema_name, '"', '""'), replace(name, '"', '""')), chr(0)) FROM (
	SELECT 'VIEW' AS kind, schema_name, view_name AS name FROM duckdb_views() WHERE NOT internal
	UNION ALL SELECT 'TABLE', schema_name, table_name FROM duckdb_tables())`

// drops runs dropStatements. It prepares them only once, because planning takes longer than running them and every
// statement pays for it. DuckDB reads the catalog anew in each run.
func (i *Instance) drops() (_ []string, err error) {
	if i.listDrops.Ptr == nil {
		if i.listDrops, err = i.prepareUnbound(dropStatements); err != nil {
			return nil, err
		}
	}
	text, err := preparedText(i.listDrops)
	if err != nil || text == "" {
		return nil, err
	}
	return strings.Split(text, "\x00"), nil
}
