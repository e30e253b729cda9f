package db

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"herringbone/storage/series"
)

// sessionModeAdvice follows errors that a pooler causes. Prepared statements, LISTEN, sessionSettings and the lock for migrations
// all belong to a session.
const sessionModeAdvice = "set its pool mode to session (pool_mode in PgBouncer), or connect to PostgreSQL directly"

// checkSessions returns an error if connections do not have a server session of their own. It sets and prepares nothing, because
// a pooler would pass that on to its other clients.
func (d *DB) checkSessions(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	config := d.listening.Copy()
	config.AfterConnect = nil
	if err := readPassword(ctx, config); err != nil {
		return err
	}
	var connections [2]*pgconn.PgConn
	for i := range connections {
		c, err := pgconn.ConnectConfig(ctx, &config.Config)
		if err != nil {
			return d.classify(err)
		}
		defer c.Close(ctx) //nolint:errcheck // Nothing was written.
		connections[i] = c
	}
	// A pooler that reuses its last session gives it to both connections. One that rotates its sessions gives two of them to
	// consecutive statements of one connection.
	var processes [2]string
	for _, i := range []int{0, 0, 1, 1, 0, 1} {
		result := connections[i].ExecParams(ctx, `SELECT pg_backend_pid()`, nil, nil, nil, nil).Read()
		if result.Err != nil {
			return d.classify(result.Err)
		}
		if len(result.Rows) != 1 {
			return fmt.Errorf("pg_backend_pid returned %d rows", len(result.Rows))
		}
		process := string(result.Rows[0][0])
		moved, shared := processes[i] != "" && process != processes[i], process == processes[1-i]
		if moved || shared {
			return series.Errorf(series.ErrInvalid, "%s is behind a connection pooler in transaction or statement mode: %s", d.Place, sessionModeAdvice)
		}
		processes[i] = process
	}
	return nil
}
