package storagetest

import (
	"context"
	"fmt"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
)

// Databases is a test's access to a PostgreSQL server.
type Databases struct {
	Address string // Host and port.

	t testing.TB
}

var lastDatabase atomic.Int64

// Database returns the URL of a new, empty database on the package's shared server.
func Database(t testing.TB) string {
	t.Helper()
	return SharedPostgres(t).Database()
}

// Database makes a new, empty database and returns its URL.
func (s *Databases) Database() string {
	s.t.Helper()
	name := fmt.Sprintf("catalog%d", lastDatabase.Add(1))
	if err := s.Exec("postgres", `CREATE DATABASE `+name); err != nil {
		s.t.Fatal(err)
	}
	return s.URL(s.Address, name)
}

// URL leads to a database at an address, which may be a proxy's.
func (s *Databases) URL(address, database string) string {
	u := url.URL{Scheme: "postgres", User: url.UserPassword("herringbone", PostgresPassword), Host: address, Path: database, RawQuery: "sslmode=disable"}
	return u.String()
}

// Exec runs a statement in a database.
func (s *Databases) Exec(database, statement string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := pgx.Connect(ctx, s.URL(s.Address, database))
	if err != nil {
		return err
	}
	defer c.Close(ctx)
	_, err = c.Exec(ctx, statement)
	return err
}
