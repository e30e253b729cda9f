package pgwire

import (
	"errors"
	"slices"

	"herringbone/sql/syntax"
)

// This file adapts a session to postgres_fdw, which differs from other clients in three ways:
//
//   - It sends parts of its user's query, and assumes that they mean the same here. So it needs the PostgreSQL dialect.
//   - It relies on our order of text, for example in a merge join. So the catalog tells it that labels have the collation C.
//   - It does not pass notices and warnings on to its user. So those that cast doubt on a result are errors.

// fdwSearchPath is the search path that postgres_fdw sets on each connection, and by which we recognize it. It names the schema
// of every table, so the path does not change how names are resolved here.
const fdwSearchPath = "pg_catalog"

var (
	errFDWDialect = errors.New("postgres_fdw requires the PostgreSQL dialect: set postgres.dialect to postgresql, " +
		"or give the foreign server OPTIONS (options '-c dialect=postgresql')")
	errFDWExplain = errorf(notSupported, "EXPLAIN is not supported for postgres_fdw: turn off use_remote_estimate")
)

func checkSearchPath(path string) (string, error) {
	if syntax.Fold(path) == fdwSearchPath {
		return fdwSearchPath, nil
	}
	return fixed("public", "public")(path)
}

func (s *settings) servesFDW() bool { return s.get("search_path") == fdwSearchPath }

// checkFDWStatement rejects the request for a cost estimate, because postgres_fdw cannot read our plans.
func (c *conn) checkFDWStatement(text string) error {
	if c.settings.servesFDW() && slices.Index(words(text), "explain") == 0 {
		return errFDWExplain
	}
	return nil
}

// errFDWNotice replaces a notice that a construct may have another meaning than in PostgreSQL.
func errFDWNotice(message string) error {
	return errorf(notSupported, "%s. postgres_fdw cannot show this notice: to compute the expression in PostgreSQL, "+
		"read the foreign table in a subquery with OFFSET 0", message)
}

// warnIncomplete tells the client that a result lacks data. A user of postgres_fdw has to accept that in advance.
func (c *conn) warnIncomplete(reason string) error {
	message := "the result may be incomplete: " + reason
	accepted := syntax.Fold(c.settings.get("client_min_messages")) == "error"
	if c.settings.servesFDW() && !accepted {
		return errorf(dataException, "%s. postgres_fdw cannot show this warning: to accept such results, "+
			"give the foreign server OPTIONS (options '-c client_min_messages=error')", message)
	}
	c.warn(message)
	return nil
}
