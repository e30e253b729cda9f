package pgwire

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"herringbone/internal/human"
	"herringbone/sql"
	"herringbone/sql/pgcatalog"
	"herringbone/sql/syntax"
	"herringbone/storage/series"
)

// statement is a prepared statement. It holds no resources in the engine.
type statement struct {
	source
	command  *command // A session statement, or nil.
	declared []uint32 // The types in the Parse message.
	params   []uint32 // The types. 0 is a type that is neither declared nor inferred yet.
	columns  []column // As described to the client, or nil.

	lastColumns []column                   // Of the last portal. JDBC describes one portal and reuses that description.
	uses        map[int]pgcatalog.ParamUse // Of the parameters whose types are not declared, by number.
	keepNumeric bool                       // See decimalColumns.
}

func (s *statement) size() int {
	return len(s.text) + 4*(len(s.params)+len(s.declared)) + 48*len(s.uses) + columnBytes(s.columns) + columnBytes(s.lastColumns)
}

func columnBytes(columns []column) (n int) {
	for _, c := range columns {
		n += len(c.name) + 48
	}
	return n
}

// portal is a statement with parameter values.
type portal struct {
	*statement
	values  []any
	formats []int16
	bytes   int

	hold      bool // It outlives its transaction if that commits.
	committed bool

	columns []column
	rows    *result // Nil until the query has started.
}

func (c *conn) newStatement(src source, declared []uint32) (*statement, error) {
	if err := syntax.CheckSize(src.text); err != nil {
		return nil, err
	}
	if err := c.checkFDWStatement(src.text); err != nil {
		return nil, err
	}
	command, err := parseCommand(src.text)
	if err != nil {
		return nil, err
	}
	count := max(syntax.CountParams(src.text), len(declared))
	if count > maxParams {
		return nil, errorf(limitExceeded, "a statement can have at most %d parameters", maxParams)
	}
	s := &statement{source: src, command: command, declared: slices.Clone(declared), params: make([]uint32, count)}
	for i, oid := range declared {
		if oid != unknownOID {
			s.params[i] = oid
		}
	}
	for _, number := range syntax.ListParams(src.text) {
		s.params[number-1] = cmp.Or(s.params[number-1], pgtype.TextArrayOID)
	}
	if slices.Contains(s.params, 0) {
		s.uses = pgcatalog.ParamUses(src.text)
		maps.DeleteFunc(s.uses, func(number int, _ pgcatalog.ParamUse) bool { return number > count || s.params[number-1] != 0 })
	}
	return s, c.checkTransaction(s)
}

func (c *conn) checkTransaction(s *statement) error {
	if c.status == 'E' && (s.command == nil || !s.command.endsFailure()) {
		return errAborted
	}
	return nil
}

// reserve returns an error if the connection cannot keep so many more bytes.
func (c *conn) reserve(size int) error {
	for name, s := range c.statements {
		size += len(name) + s.size()
	}
	for _, p := range c.portals {
		size += p.bytes
	}
	if size > maxSessionBytes {
		return errorf(limitExceeded, "the prepared statements and portals of this connection exceed %s: close some", human.Bytes(maxSessionBytes))
	}
	return nil
}

func (c *conn) parse(m *pgproto3.Parse) error {
	if m.Name == "" {
		delete(c.statements, "")
	}
	if c.statements[m.Name] != nil {
		return errorf(duplicateStatement, "prepared statement %.100q already exists", m.Name)
	}
	if m.Name != "" && len(c.statements) >= maxStatements {
		return errorf(limitExceeded, "a connection can have at most %d prepared statements: close some", maxStatements)
	}
	var only source
	for src := range split(m.Query) {
		if only.text != "" {
			return errorf(syntaxError, "cannot insert multiple commands into a prepared statement")
		}
		only = src
	}
	s, err := c.newStatement(only, m.ParameterOIDs)
	if err != nil {
		return err
	}
	if err := c.reserve(len(m.Name) + s.size()); err != nil {
		return err
	}
	c.statements[m.Name] = s
	c.send(&pgproto3.ParseComplete{})
	return nil
}

func (c *conn) statement(name string) (*statement, error) {
	s := c.statements[name]
	if s == nil {
		return nil, errorf(undefinedStatement, "prepared statement %.100q does not exist", name)
	}
	return s, c.checkTransaction(s)
}

func (c *conn) portal(name string) (*portal, error) {
	p := c.portals[name]
	if p == nil {
		return nil, errorf(undefinedPortal, "portal %.100q does not exist", name)
	}
	return p, c.checkTransaction(p.statement)
}

func (c *conn) bind(m *pgproto3.Bind) error {
	s, err := c.statement(m.PreparedStatement)
	if err != nil {
		return err
	}
	if m.DestinationPortal == "" {
		c.closePortal("")
	}
	if len(m.Parameters) != len(s.params) {
		return errorf(protocolViolation, "the statement has %s, but got %s", human.Count(len(s.params), "parameter"), human.Count(len(m.Parameters), "value"))
	}
	if err := checkFormats(m.ParameterFormatCodes, len(s.params)); err != nil {
		return err
	}
	p := &portal{statement: s, formats: m.ResultFormatCodes, bytes: len(m.DestinationPortal) + s.size() + 2*len(m.ResultFormatCodes)}
	for i, raw := range m.Parameters {
		value, err := c.paramValue(s, i, formatOf(m.ParameterFormatCodes, i), raw)
		if err != nil {
			return err
		}
		text, _ := value.(string)
		p.values, p.bytes = append(p.values, value), p.bytes+max(len(raw), len(text))+32
	}
	if err := c.admitPortal(m.DestinationPortal, p); err != nil {
		return err
	}
	c.portals[m.DestinationPortal] = p
	c.send(&pgproto3.BindComplete{})
	return nil
}

func (c *conn) describe(m *pgproto3.Describe) error {
	var columns []column
	var formats []int16
	if m.ObjectType == 'S' {
		s, err := c.statement(m.Name)
		if err == nil {
			err = c.infer(s)
		}
		if err != nil {
			return err
		}
		c.send(&pgproto3.ParameterDescription{ParameterOIDs: s.params})
		columns = s.columns
	} else {
		p, err := c.portal(m.Name)
		if err == nil {
			err = c.open(p, true)
		}
		if err != nil {
			return err
		}
		columns, formats = p.columns, p.formats
	}
	if columns == nil {
		c.send(&pgproto3.NoData{})
	} else {
		c.send(rowDescription(columns, formats))
	}
	return nil
}

// admitPortal returns an error if the connection cannot keep another portal.
func (c *conn) admitPortal(name string, p *portal) error {
	switch {
	case c.portals[name] != nil:
		return errorf(duplicatePortal, "portal %.100q already exists", name)
	case len(c.portals) >= maxPortals:
		return errorf(limitExceeded, "a connection can have at most %d portals and cursors: close some", maxPortals)
	}
	return c.reserve(p.bytes)
}

// request makes the engine's request for a statement. examples says that it is only described.
func (c *conn) request(s *statement, values []any, examples bool) (sql.Request, error) {
	settings := c.settings.engine()
	text, err := pgcatalog.Rewrite(engineNames(s.castParams(), c.database()), func() pgcatalog.Session {
		session := c.session()
		session.PostgreSQL, session.KeepNumeric, session.NumericParams = settings.PostgreSQL, s.keepNumeric, s.numericParams()
		if !examples {
			session.Params, session.Set, session.Notice = values, c.settings.setConfig, c.notify
		}
		return session
	})
	return sql.Request{
		SQL: text, Params: sql.UsedParams(text, values), Timeout: c.settings.timeout(), Settings: settings, ReadOnly: true, Examples: examples,
		ImplicitCasts: s.implicitCasts(),
	}, err
}

func (c *conn) database() string { return cmp.Or(c.client.Tenant, string(c.tenant)) }

func (c *conn) session() pgcatalog.Session {
	s := pgcatalog.Session{Database: c.database(), User: c.client.User, ProcessID: c.id, Settings: map[string]string{}}
	s.FDW = c.settings.servesFDW()
	for key, known := range knownSettings {
		s.Settings[known.name] = c.settings.get(key)
	}
	return s
}

// failure converts an error of the engine. ctx is the statement's context, and text is what the engine was given.
func (c *conn) failure(ctx context.Context, s *statement, err error, text string) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	e := *classify(err)
	if at := originalPosition(engineNames(s.text, c.database()), text, sql.Explain(err).Position); at >= 0 && s.offset >= 0 {
		e.position = s.offset + utf8.RuneCountInString(s.text[:at]) + 1
	}
	return &e
}

// authorize starts a statement that a cancel request can interrupt.
func (c *conn) authorize() (*sql.Grant, context.CancelCauseFunc, error) {
	ctx, cancel := context.WithCancelCause(c.ctx)
	c.interrupt.Store(&cancel)
	grant, err := c.server.opts.Authorize(series.WithLack(ctx), c.client)
	if err == nil && grant.Tenant != c.tenant {
		grant.End()
		err = errorf(insufficientPrivilege, "the tenant mode has changed: reconnect")
	}
	if err != nil {
		cancel(nil)
	}
	return grant, cancel, err
}

func (c *conn) describeStatement(s *statement) (*sql.Description, error) {
	examples := make([]any, len(s.params))
	for i, oid := range s.params {
		examples[i] = sql.Example(paramType(oid))
		if oid == pgtype.DateOID && c.settings.engine().PostgreSQL { // generate_series ignores the type of a NULL.
			examples[i] = "1970-01-01"
		}
	}
	r, err := c.request(s, examples, true)
	if err != nil {
		return nil, err
	}
	grant, cancel, err := c.authorize()
	if err != nil {
		return nil, err
	}
	defer cancel(nil)
	defer grant.End()
	d, err := grant.Engine.Describe(grant.Context, grant.Tenant, r)
	if err != nil {
		return nil, c.failure(grant.Context, s, err, r.SQL)
	}
	return d, nil
}

// open starts a portal's query, which determines its columns. Session statements run later, in fetch. describes says that
// the client is about to be told the columns.
func (c *conn) open(p *portal, describes bool) (err error) {
	if p.rows != nil {
		return nil
	}
	if p.command != nil {
		if p.columns, err = c.commandColumns(p.command); err != nil {
			return err
		}
		return checkFormats(p.formats, len(p.columns))
	}
	var decimal []column
	if p.statement.columns == nil {
		if decimal, err = c.decimalColumns(p.statement); err != nil {
			return err
		}
	}
	request, err := c.request(p.statement, p.values, false)
	if err != nil {
		return err
	}
	grant, cancel, err := c.authorize()
	if err != nil {
		return err
	}
	answer, err := grant.Engine.Run(grant.Context, grant.Tenant, request)
	if err != nil {
		defer cancel(nil)
		defer grant.End()
		return c.failure(grant.Context, p.statement, err, request.SQL)
	}
	r := &result{
		grant: grant, cancel: cancel, answer: answer, formats: p.formats, zone: c.settings.zone(), types: pgtype.NewMap(),
		spool: spool{create: grant.Engine.TempFile, write: grant.Engine.WriteTemp, space: c.server.spoolSpace},
	}
	r.working.Store(true)
	if p.columns, err = numericColumns(answer.Schema, decimal); err == nil {
		p.hideDeclaredCasts(p.columns)
		err = c.checkColumns(p, describes)
	}
	if err == nil {
		err = c.noteUnverified(p.statement)
	}
	if err != nil {
		r.close()
		return err
	}
	p.rows, r.columns = r, p.columns
	r.park()
	return nil
}

// noteUnverified sends a notice if a statement in the PostgreSQL dialect calls functions that could give other results there.
func (c *conn) noteUnverified(s *statement) error {
	if !c.settings.engine().PostgreSQL {
		return nil
	}
	names := pgcatalog.Unverified(s.text)
	isFDWAnalyze := c.settings.servesFDW() && slices.Equal(names, []string{"pg_relation_size"}) // It only estimates costs with the size.
	if len(names) == 0 || isFDWAnalyze {
		return nil
	}
	return c.notify("these functions are not tested against PostgreSQL, and their results may differ: " + strings.Join(names, ", "))
}

// notify sends a notice, unless client_min_messages hides it. It returns an error if the client would not show it.
func (c *conn) notify(message string) error {
	level := syntax.Fold(c.settings.get("client_min_messages"))
	if level == "warning" || level == "error" {
		return nil
	}
	if c.settings.servesFDW() {
		return errFDWNotice(message)
	}
	notice := pgError{code: successful, message: message}
	c.send((*pgproto3.NoticeResponse)(notice.response("NOTICE")))
	return nil
}

// checkColumns makes sure that the client reads a result with the right description. A new label changes SELECT *.
func (c *conn) checkColumns(p *portal, describes bool) error {
	known := p.statement.columns
	if known == nil && (!describes || len(p.formats) > 1 && len(p.formats) != len(p.columns)) {
		known = p.lastColumns
	}
	switch {
	case known == nil:
		if err := c.reserve(columnBytes(p.columns) - columnBytes(p.lastColumns)); err != nil {
			return err
		}
		p.lastColumns = p.columns
	case slices.EqualFunc(known, p.columns, func(a, b column) bool { return a.name == b.name }):
		p.columns = known
	default:
		return errStalePlan
	}
	return checkFormats(p.formats, len(p.columns))
}

func (p *portal) close() {
	if p.rows != nil {
		p.rows.close()
	}
}

func (c *conn) execute(m *pgproto3.Execute) error {
	p, err := c.portal(m.Portal)
	if err == nil {
		err = c.open(p, false)
	}
	if err != nil {
		return err
	}
	return c.fetch(p, int64(m.MaxRows))
}

// fetch sends at most limit rows of an open portal, or all of them if limit is 0.
func (c *conn) fetch(p *portal, limit int64) error {
	if p.command != nil {
		return c.runCommand(p, limit)
	}
	sent, more, err := c.sendRows(p.rows, limit, nil)
	if more {
		c.send(&pgproto3.PortalSuspended{})
	} else if err == nil {
		c.complete("SELECT", sent)
	}
	return err
}

func (c *conn) complete(tag string, rows int64) {
	c.send(&pgproto3.CommandComplete{CommandTag: strconv.AppendInt([]byte(tag+" "), rows, 10)})
}

// working reports whether a portal holds a worker.
func (c *conn) working() bool {
	for _, p := range c.portals {
		if p.rows != nil && p.rows.working.Load() {
			return true
		}
	}
	return false
}

func (c *conn) closeObject(m *pgproto3.Close) {
	if m.ObjectType == 'S' {
		delete(c.statements, m.Name)
	} else {
		c.closePortal(m.Name)
	}
	c.send(&pgproto3.CloseComplete{})
}

func (c *conn) closePortal(name string) {
	if p := c.portals[name]; p != nil {
		p.close()
		delete(c.portals, name)
	}
}

func (c *conn) closePortals() {
	for name := range c.portals {
		c.closePortal(name)
	}
}
