package pgwire

import (
	"errors"
	"slices"
	"strings"

	"herringbone/sql"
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
	errFDWExplain = errorf(fdwError, "EXPLAIN is not supported for postgres_fdw: turn off use_remote_estimate")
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

// refusalCodes are the SQLSTATEs with which the translation or the engine rejects an expression that PostgreSQL has accepted.
var refusalCodes = []string{notSupported, syntaxError, undefinedFunction, invalidStatement, dataException, outOfRange}

// withFDWAdvice tells a user of postgres_fdw how to avoid a refusal. Other advice in the message may not work for that user,
// because PostgreSQL rewrites expressions and lacks DuckDB's functions.
func (c *conn) withFDWAdvice(e *pgError) *pgError {
	if !c.settings.servesFDW() {
		return e
	}
	return adviseFDW(e)
}

func adviseFDW(e *pgError) *pgError {
	advised := *e
	if cause, lacksRows := strings.CutSuffix(e.message, sql.DownsamplingAdvice); lacksRows { // A foreign table cannot call a function.
		advised.message = cause + ". postgres_fdw does not send now(), so write time > (SELECT now() - interval '1 day')"
	} else if slices.Contains(refusalCodes, e.code) {
		advised.message = strings.TrimRight(e.message, ".\n") +
			". To compute the expression in PostgreSQL, read the foreign table in a subquery with OFFSET 0"
	}
	return &advised
}

// errFDWNotice replaces a notice that a construct may have another meaning than in PostgreSQL.
func errFDWNotice(message string) error { return errorf(notSupported, "%s", message) }

// errFDWIncomplete replaces the warning about an incomplete result.
func errFDWIncomplete(message string) error {
	return errorf(fdwError, "%s. To accept all incomplete results without a warning, "+
		"give the foreign server OPTIONS (options '-c client_min_messages=error')", message)
}

// warnIncomplete tells the client that a result lacks data. A user of postgres_fdw has to accept that in advance.
func (c *conn) warnIncomplete(reason string) error {
	message := "the result may be incomplete: " + reason
	accepted := syntax.Fold(c.settings.get("client_min_messages")) == "error"
	if c.settings.servesFDW() && !accepted {
		return errFDWIncomplete(message)
	}
	c.warn(message)
	return nil
}
