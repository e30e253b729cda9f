package pgwire

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"herringbone/sql"
	"herringbone/sql/pgcatalog"
	"herringbone/sql/syntax"
	"herringbone/storage/human"
	"herringbone/storage/series"
)

// statement is a prepared statement. It holds no resources in the engine.
type statement struct {
	source
	command *command // A session statement, or nil.
	params  []uint32 // The types. 0 is a type that is neither declared nor inferred yet.
	columns []column // As described to the client, or nil.
}

func (s *statement) size() int {
	n := len(s.text) + 4*len(s.params)
	for _, c := range s.columns {
		n += len(c.name) + 32
	}
	return n
}

// portal is a statement with parameter values.
type portal struct {
	*statement
	values  []any
	formats []int16
	bytes   int

	opened  bool
	columns []column
	answer  *sql.Answer // Not nil while the portal holds a worker.
	ctx     context.Context
	cancel  context.CancelCauseFunc
	release func()
	batch   *batch
	expires time.Time             // When a parked portal loses its worker.
	expiry  error                 // What the client gets after that.
	unpark  func() (expired bool) // Set while it is parked. See park.
	err     error                 // Why it was stopped early.
}

func (c *conn) newStatement(src source, declared []uint32) (*statement, error) {
	if err := syntax.CheckSize(src.text); err != nil {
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
	s := &statement{source: src, command: command, params: make([]uint32, count)}
	for i, oid := range declared {
		if oid != unknownOID {
			s.params[i] = oid
		}
	}
	for _, number := range syntax.ListParams(src.text) {
		s.params[number-1] = cmp.Or(s.params[number-1], pgtype.TextArrayOID)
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
	switch {
	case c.portals[m.DestinationPortal] != nil:
		return errorf(duplicatePortal, "portal %.100q already exists", m.DestinationPortal)
	case len(c.portals) >= maxPortals:
		return errorf(limitExceeded, "a connection can have at most %d portals: close some", maxPortals)
	case len(m.Parameters) != len(s.params):
		return errorf(protocolViolation, "the statement has %s, but got %s", human.Count(len(s.params), "parameter"), human.Count(len(m.Parameters), "value"))
	}
	if err := checkFormats(m.ParameterFormatCodes, len(s.params)); err != nil {
		return err
	}
	p := &portal{statement: s, formats: m.ResultFormatCodes, bytes: len(m.DestinationPortal) + s.size() + 2*len(m.ResultFormatCodes)}
	for i, raw := range m.Parameters {
		format := formatOf(m.ParameterFormatCodes, i)
		// The engine converts strings by itself, but not binary values, array literals or dates with an offset.
		if s.params[i] == 0 && raw != nil && (format == pgproto3.BinaryFormat || bytes.HasPrefix(raw, []byte("{")) || dateWithOffset.Match(raw)) {
			if err := c.infer(s); err != nil {
				return err
			}
		}
		value, err := decodeParam(c.types, s.params[i], format, raw)
		if err != nil {
			return errorf(invalidText, "parameter $%d: %.200v", i+1, err)
		}
		text, _ := value.(string)
		p.values, p.bytes = append(p.values, value), p.bytes+max(len(raw), len(text))+32
	}
	if err := c.reserve(p.bytes); err != nil {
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
			err = c.open(p)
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

// request makes the engine's request for a statement.
func (c *conn) request(s *statement, values []any) (sql.Request, error) {
	text, err := pgcatalog.Rewrite(castParams(renameSchema(s.text), s.params), c.session)
	return sql.Request{SQL: text, Params: sql.UsedParams(text, values), Timeout: c.settings.timeout(), ReadOnly: true}, err
}

func (c *conn) session() pgcatalog.Session {
	s := pgcatalog.Session{Database: cmp.Or(c.client.Tenant, string(c.tenant)), User: c.client.User, ProcessID: c.id, Settings: map[string]string{}}
	for key, known := range knownSettings {
		s.Settings[known.name] = c.settings.get(key)
	}
	return s
}

// failure converts an error of the engine. ctx is the statement's context, and text is what the engine was given.
func (s *statement) failure(ctx context.Context, err error, text string) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if len(text) != len(s.text) { // It was rewritten, so positions do not apply.
		text = ""
	}
	e := *classify(err, text)
	if e.position > 0 {
		e.position += s.offset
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

// infer determines a statement's columns, and the parameter types that the client did not declare.
func (c *conn) infer(s *statement) error {
	if s.command != nil {
		s.columns = s.command.columns()
		return nil
	}
	if s.columns != nil {
		return nil
	}
	d, err := c.describeStatement(s)
	if err != nil {
		return err
	}
	before := castParams(s.text, s.params)
	for i, oid := range s.params {
		if oid == 0 {
			s.params[i] = typeOID(d.ParamType(i + 1))
		}
	}
	if castParams(s.text, s.params) != before { // Casts can change the names and types of columns.
		if d, err = c.describeStatement(s); err != nil {
			return err
		}
	}
	described := statement{}
	if described.columns, err = columnsOf(d.Schema); err != nil {
		return err
	}
	if err := c.reserve(described.size()); err != nil {
		return err
	}
	s.columns = described.columns
	return nil
}

func (c *conn) describeStatement(s *statement) (*sql.Description, error) {
	examples := make([]any, len(s.params))
	for i, oid := range s.params {
		examples[i] = sql.Example(paramType(oid))
	}
	r, err := c.request(s, examples)
	if err != nil {
		return nil, err
	}
	grant, cancel, err := c.authorize()
	if err != nil {
		return nil, err
	}
	defer cancel(nil)
	defer grant.End()
	r.Examples = true
	d, err := grant.Engine.Describe(grant.Context, grant.Tenant, r)
	if err != nil {
		return nil, s.failure(grant.Context, err, r.SQL)
	}
	return d, nil
}

// open starts a portal's query, which determines its columns. Session statements run later, in fetch.
func (c *conn) open(p *portal) error {
	if p.opened {
		return p.err
	}
	if p.command != nil {
		p.columns = p.command.columns()
		return checkFormats(p.formats, len(p.columns))
	}
	c.expirePortals(time.Time{})
	if c.running() >= maxRunning {
		return errorf(limitExceeded, "a connection can have at most %d unfinished results: fetch or close one", maxRunning)
	}
	r, err := c.request(p.statement, p.values)
	if err != nil {
		return err
	}
	grant, cancel, err := c.authorize()
	if err != nil {
		return err
	}
	p.opened, p.ctx, p.cancel, p.release = true, grant.Context, cancel, grant.End
	if p.answer, err = grant.Engine.Run(grant.Context, grant.Tenant, r); err != nil {
		return p.stop(p.failure(p.ctx, err, r.SQL))
	}
	p.park()
	if p.columns, err = columnsOf(p.answer.Schema); err != nil {
		return p.stop(err)
	}
	if described := p.statement.columns; described != nil {
		if !slices.EqualFunc(described, p.columns, func(a, b column) bool { return a.name == b.name }) {
			return p.stop(errorf(notSupported, "cached plan must not change result type")) // Drivers recognize this text.
		}
		p.columns = described
	}
	if err := checkFormats(p.formats, len(p.columns)); err != nil {
		return p.stop(err)
	}
	return nil
}

// park starts a timer that releases the portal's worker unless rows are fetched in time. The connection's goroutine
// cannot do that, because it may be blocked in a write or in another statement. It must call resume before it uses the
// rows again.
func (p *portal) park() {
	answer, closed := p.answer, make(chan struct{})
	p.expires, p.expiry = time.Now().Add(stallTimeout), errorf(queryCancelled, "the result was closed because no rows were fetched for %v", stallTimeout)
	if answer.Deadline().Before(p.expires) {
		p.expires, p.expiry = answer.Deadline(), context.DeadlineExceeded
	}
	timer := time.AfterFunc(time.Until(p.expires), func() {
		defer close(closed)
		_ = answer.Close() // The client gets p.expiry instead.
	})
	p.unpark = func() bool {
		if timer.Stop() {
			return false
		}
		<-closed
		return true
	}
}

// resume undoes park. It returns an error if the portal has expired.
func (p *portal) resume() error {
	unpark := p.unpark
	if p.unpark = nil; unpark != nil && unpark() {
		return p.expiry
	}
	return nil
}

// stop releases the portal's worker and returns why, which is nil at the end of the rows.
func (p *portal) stop(why error) error {
	if p.release == nil {
		return why
	}
	_ = p.resume() // It no longer matters whether it has expired.
	if p.answer != nil {
		_ = p.answer.Close() // The error was already returned by Err.
	}
	p.release()
	p.cancel(nil)
	p.answer, p.release, p.batch, p.err = nil, nil, nil, why
	return why
}

func (c *conn) execute(m *pgproto3.Execute) error {
	p, err := c.portal(m.Portal)
	if err == nil {
		err = c.open(p)
	}
	if err != nil {
		return err
	}
	return c.fetch(p, int64(m.MaxRows))
}

// fetch sends at most limit rows of an open portal, or all of them if limit is 0.
func (c *conn) fetch(p *portal, limit int64) error {
	if p.command != nil {
		return c.runCommand(p.command)
	}
	if err := p.resume(); err != nil {
		return p.stop(err)
	}
	sent := int64(0)
	if p.answer != nil {
		c.interrupt.Store(&p.cancel)
		var more bool
		var err error
		if sent, more, err = c.sendRows(p, limit); err != nil {
			return p.stop(p.failure(p.ctx, err, ""))
		}
		if more {
			c.interrupt.Store(nil)
			p.park()
			c.send(&pgproto3.PortalSuspended{})
			return nil
		}
		for _, lack := range series.PartialOf(p.ctx).Lack() {
			c.warn("the result may be incomplete: " + lack)
		}
	}
	c.send(&pgproto3.CommandComplete{CommandTag: strconv.AppendInt([]byte("SELECT "), sent, 10)})
	return p.stop(nil)
}

// running returns the number of portals that hold a worker.
func (c *conn) running() (n int) {
	for _, p := range c.portals {
		if p.answer != nil {
			n++
		}
	}
	return n
}

// expirePortals stops the portals that have waited too long. It returns the next expiry, or next if that is earlier.
func (c *conn) expirePortals(next time.Time) time.Time {
	now := time.Now()
	for _, p := range c.portals {
		switch {
		case p.answer == nil:
		case !now.Before(p.expires):
			_ = p.stop(p.expiry)
		case p.expires.Before(next):
			next = p.expires
		}
	}
	return next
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
		_ = p.stop(nil)
		delete(c.portals, name)
	}
}

func (c *conn) closePortals() {
	for name := range c.portals {
		c.closePortal(name)
	}
}
