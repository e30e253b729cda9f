package db

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/lock"

	"herringbone/storage/series"
)

const (
	// postgresConnections bounds what one node takes of the server's max_connections,
	// beside one that listens.
	postgresConnections = 4
	connectTimeout      = 5 * time.Second
	// patience is as long as SQLite waits for other writers.
	patience = 10 * time.Second
	// responseTimeout is longer than any statement takes.
	responseTimeout = time.Minute
	// maxInsertValues is below 65,535, the maximum number of parameters of a statement.
	maxInsertValues = 16_000
)

// sessionSettings hold for every connection. Commits wait for one another as long as
// SQLite's do. A node that stands still or is cut off in a transaction holds the others up for
// less than that: idle_in_transaction_session_timeout is the shorter one. They are statements,
// because PgBouncer refuses connections that begin with them.
const sessionSettings = `SET lock_timeout = '10s'; SET idle_in_transaction_session_timeout = '5s'; SET synchronous_commit = 'on'`

// OpenPostgres opens the database of a PostgreSQL URL; the first use connects. No
// error has the URL's password. Its parameter password_file names a file with nothing but
// the password, which is read for each connection: passwords are changed while nodes run.
func OpenPostgres(url string) (*DB, error) {
	config, err := pgx.ParseConfig(url)
	if err != nil { // Its text has most of the URL.
		return nil, series.Errorf(series.ErrInvalid, "the catalog URL is not a valid PostgreSQL URL (postgres://user:password@host:port/database)")
	}
	if config.ConnectTimeout == 0 {
		config.ConnectTimeout = connectTimeout
	}
	config.RuntimeParams["application_name"] = "herringbone"
	config.AfterConnect = func(ctx context.Context, c *pgconn.PgConn) error {
		_, err := c.Exec(ctx, sessionSettings).ReadAll()
		return err
	}
	if config.ValidateConnect == nil { // A server that has been taken over from answers for a while, but cannot write.
		config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	}
	db := stdlib.OpenDB(*config, stdlib.OptionBeforeConnect(readPassword))
	db.SetMaxOpenConns(postgresConnections)
	db.SetMaxIdleConns(postgresConnections)
	db.SetConnMaxIdleTime(5 * time.Minute)
	locker, err := lock.NewPostgresSessionLocker() // Nodes may start at once.
	if err != nil {
		return nil, errors.Join(fmt.Errorf("prepare migrations: %w", err), db.Close())
	}
	return &DB{
		Place:       fmt.Sprintf("%s on PostgreSQL at %s", cmp.Or(config.Database, config.User), servers(config)),
		shared:      true,
		listening:   config,
		Fingerprint: `(SELECT oid || '/' || extract(epoch FROM pg_postmaster_start_time()) FROM pg_database WHERE datname = current_database())`,
		write:       db, read: db, migrator: goose.DialectPostgres, locker: locker, patience: patience, silence: responseTimeout, maxInsertValues: maxInsertValues, now: `CAST(extract(epoch FROM clock_timestamp()) * 1000 AS BIGINT)`, placeholders: numbered, classify: classifyPostgres,
		// The transactions of the catalog lock its state row first, and then must see what
		// was committed while they waited.
		writing: &sql.TxOptions{Isolation: sql.LevelReadCommitted},
		// PostgreSQL has no check that every user may run; each row has a checksum.
		Damage: func(context.Context, bool) ([]string, error) { return nil, nil },
	}, nil
}

// servers lists the addresses of which each connection uses the first that accepts it.
func servers(config *pgx.ConnConfig) string {
	_, first := pgconn.NetworkAddress(config.Host, config.Port)
	addresses := []string{first}
	for _, fallback := range config.Fallbacks {
		_, address := pgconn.NetworkAddress(fallback.Host, fallback.Port)
		addresses = append(addresses, address)
	}
	return strings.Join(slices.Compact(addresses), " or ") // A server is there twice if TLS is optional.
}

// passwordFile is a parameter of the URL that the server does not get.
const passwordFile = "password_file"

// readPassword prepares one connection: it sets the password if the URL names a file with it.
// While that cannot be read, the database counts as away.
func readPassword(_ context.Context, c *pgx.ConnConfig) error {
	file, has := c.RuntimeParams[passwordFile]
	if !has {
		return nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return series.Errorf(series.ErrOverload, "%w: read password: %w", ErrUnavailable, err)
	}
	c.Password = strings.TrimSpace(string(text))
	c.RuntimeParams = maps.Clone(c.RuntimeParams) // Other connections have the same ones.
	delete(c.RuntimeParams, passwordFile)
	return nil
}

// numbered turns the placeholders of a statement from ? into $1, $2 … None of the
// catalog's statements has one in a text.
func numbered(statement string) string {
	parts := strings.Split(statement, "?")
	var b strings.Builder
	for i, part := range parts {
		if i > 0 {
			b.WriteString("$" + strconv.Itoa(i))
		}
		b.WriteString(part)
	}
	return b.String()
}

// classifyPostgres adds the class to an error of PostgreSQL or of the way to it:
// damage, or busy, away or short of something for now.
func classifyPostgres(err error) error {
	if err == nil || errors.Is(err, series.ErrCorrupt) || errors.Is(err, series.ErrOverload) || errors.Is(err, series.ErrInvalid) {
		return err
	}
	// The code of a rejected connection says nothing about a statement or the catalog's rows.
	var failure *pgconn.PgError
	if errors.As(err, new(*pgconn.ConnectError)) || !errors.As(err, &failure) {
		if connectionLost(err) {
			return series.Errorf(series.ErrOverload, "%w: %w", ErrUnavailable, err)
		}
		return err
	}
	switch code := failure.Code; {
	case code == "XX001" || code == "XX002", // Damaged pages or indexes.
		// Our statements are fixed, so it is the tables that are not ours any more.
		code == "42P01" || code == "42703":
		return series.Errorf(series.ErrCorrupt, "catalog is corrupt: %w", err)
	case code == "42P05", code == "26000": // The session has a prepared statement of another connection, or lacks one of this.
		return series.Errorf(series.ErrOverload, "%w: %w. If a connection pooler is in transaction mode, %s", ErrUnavailable, err, sessionModeAdvice)
	// What is too long for an index; what is no value of a column; what a constraint forbids.
	case code == "54000", code[:2] == "22", code[:2] == "23":
		return fmt.Errorf("%w: %w", errRefused, err)
	case code == "53100":
		return series.Errorf(series.ErrOverload, "%w: %w", err, syscall.ENOSPC)
	case code == "53200":
		return series.Errorf(series.ErrOverload, "%w: %w", err, syscall.ENOMEM)
	case code[:2] == "40", code == "55P03": // Serialisation, deadlock; a lock that took too long.
		return series.Errorf(series.ErrOverload, "%w", err)
	// The server lacks resources, has ended the session or has become a standby, or this node stood still in a transaction.
	case code[:2] == "53", code[:2] == "57", code[:2] == "08", code[:2] == "28", code == "3D000", code == "25006", code == "25P03":
		return series.Errorf(series.ErrOverload, "%w: %w", ErrUnavailable, err)
	}
	return err
}

// ClassifyWrite makes the error of a failed write an outage if it comes from PostgreSQL and is not about the rows or the
// catalog's contents. The statements are fixed, so the cause is in the server, whatever the code. err must be classified.
func ClassifyWrite(err error) error {
	if !errors.As(err, new(*pgconn.PgError)) || errors.Is(err, series.ErrOverload) || IsAboutContent(err) {
		return err
	}
	return series.Errorf(series.ErrOverload, "%w: %w", ErrUnavailable, err)
}

// IsAboutContent reports whether a write has failed because of its rows or the stored ones, so that a retry would fail too.
func IsAboutContent(err error) bool {
	return errors.Is(err, errRefused) || errors.Is(err, series.ErrInvalid) || errors.Is(err, series.ErrCorrupt)
}

// isStandby: the session cannot write, as those of a standby.
func isStandby(err error) bool {
	failure, ok := errors.AsType[*pgconn.PgError](err)
	return ok && failure.Code == "25006"
}

// IsMissingTable reports whether err means that a table does not exist in PostgreSQL.
func IsMissingTable(err error) bool {
	failure, ok := errors.AsType[*pgconn.PgError](err)
	return ok && failure.Code == "42P01"
}

// connectionLost reports whether a connection has failed or could not be opened, unless the caller cancelled it.
func connectionLost(err error) bool {
	if errors.Is(err, context.Canceled) {
		return false
	}
	var connect *pgconn.ConnectError
	var network net.Error
	if errors.As(err, &connect) || errors.Is(err, driver.ErrBadConn) || errors.Is(err, sql.ErrConnDone) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) {
		return true
	}
	return errors.As(err, &network) || pgconn.SafeToRetry(err) // It was not sent: the connection had ended.
}

// channel is where PostgreSQL tells the number of each commit.
const channel = "herringbone_catalog"

// Announce tells listeners of other processes the version that t commits, once it has.
func (t *Tx) Announce(ctx context.Context, version int64) error {
	if !t.db.isPostgres() {
		return nil
	}
	if _, err := t.Exec(ctx, `SELECT pg_notify(?, ?)`, channel, strconv.FormatInt(version, 10)); err != nil {
		return fmt.Errorf("announce version: %w", err)
	}
	return nil
}

// CanListen reports whether the database supports Listen.
func (d *DB) CanListen() bool { return d.isPostgres() }

// Listen calls heard with the version of each commit of any process, until ctx or the
// connection ends. It first calls it with 0, when it has begun to listen: what was
// committed before is not announced again.
func (d *DB) Listen(ctx context.Context, heard func(version int64)) error {
	config := d.listening.Copy()
	if err := readPassword(ctx, config); err != nil {
		return fmt.Errorf("connect for notifications: %w", err)
	}
	c, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return fmt.Errorf("connect for notifications: %w", d.classify(err))
	}
	defer c.Close(context.WithoutCancel(ctx)) //nolint:errcheck // Nothing was written.
	if _, err := c.Exec(ctx, `LISTEN `+channel); err != nil {
		return fmt.Errorf("listen for notifications: %w", d.classify(err))
	}
	heard(0)
	for {
		n, err := c.WaitForNotification(ctx)
		if err != nil {
			return fmt.Errorf("listen for notifications: %w", d.classify(err))
		}
		if version, err := strconv.ParseInt(n.Payload, 10, 64); err == nil {
			heard(version)
		}
	}
}

// Now is Tx.Now for Select and HasRows.
func (d *DB) Now() string { return d.now }

// DigestOf returns an SQL aggregate whose text changes whenever the set of values of a text expression does. PostgreSQL adds up
// their 64-bit hashes, which costs far less than sorting them for SHA-256. SQLite has no hash function and no network to spare, so
// it joins the values.
func (d *DB) DigestOf(text string) string {
	if !d.isPostgres() {
		return `coalesce(string_agg(` + text + `, ' ' ORDER BY ` + text + `), '')`
	}
	return `coalesce(CAST(sum(hashtextextended(` + text + `, 0)) AS TEXT), '')`
}

// HasRows reports whether a table exists in PostgreSQL, and has a row that meets a condition. It needs no migration.
func (d *DB) HasRows(ctx context.Context, table, condition string) (found bool, err error) {
	query := `SELECT EXISTS (SELECT 1 FROM ` + table + ` WHERE ` + condition + `)`
	if _, err := readOnly.check(query); err != nil {
		return false, err
	}
	err = d.read.QueryRowContext(ctx, `SELECT to_regclass($1) IS NOT NULL`, table).Scan(&found)
	if err == nil && found {
		err = d.read.QueryRowContext(ctx, query).Scan(&found)
	}
	return found, err
}

// WriteAccess is what decides whether a user can write to a catalog in PostgreSQL.
type WriteAccess struct {
	Standby   bool
	HasTables bool
	MayCreate bool // Tables in the schema.
	MayChange bool // The rows of all tables that exist.
}

// WriteAccess needs no migration.
func (d *DB) WriteAccess(ctx context.Context) (a WriteAccess, err error) {
	// With a list of privileges, has_table_privilege would be satisfied by any one.
	err = d.read.QueryRowContext(ctx, `SELECT pg_is_in_recovery(), to_regclass('files') IS NOT NULL,
		coalesce(has_schema_privilege(current_schema(), 'CREATE'), false), coalesce(bool_and(has_table_privilege(to_regclass(name), privilege)), false)
		FROM unnest(string_to_array($1, ',')) AS name, unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS privilege`,
		strings.Join(slices.Sorted(maps.Keys(tablesByName)), ",")).Scan(&a.Standby, &a.HasTables, &a.MayCreate, &a.MayChange)
	return a, err
}
