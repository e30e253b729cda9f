package pgwire

import (
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"herringbone/sql/syntax"
)

// command is a statement that the connection runs itself. Only its query reaches the engine.
type command struct {
	tag         string // As in CommandComplete. Empty for an empty statement.
	name, value string
	local       bool // SET LOCAL.
	reset       bool // SET … TO DEFAULT.
	savepoint   bool // ROLLBACK TO.

	query        string // In DECLARE and COPY.
	binary, hold bool
	count        int64 // Of the rows for FETCH and MOVE. 0 is all.
	copy         copyOptions
}

// endsFailure reports whether the command is allowed in a failed transaction.
func (m *command) endsFailure() bool { return m.tag == "" || m.tag == "COMMIT" || m.tag == "ROLLBACK" }

func (c *conn) commandColumns(m *command) ([]column, error) {
	if m.tag != "FETCH" {
		return m.columns(), nil
	}
	cursor, err := c.cursor(m.name)
	if err != nil {
		return nil, err
	}
	return cursor.columns, nil
}

func (m *command) columns() []column {
	switch {
	case m.tag == stopTag:
		return []column{{name: m.name, oid: pgtype.BoolOID}}
	case m.tag != "SHOW":
		return nil
	case m.name == "all":
		return []column{{name: "name", oid: pgtype.TextOID}, {name: "setting", oid: pgtype.TextOID}}
	}
	return []column{{name: knownSettings[m.name].name, oid: pgtype.TextOID}}
}

// maxCommandWords is more than any valid session statement has: each word of a value adds to maxSettingBytes.
const maxCommandWords = 4 * maxSettingBytes

// words returns the first tokens of a statement: keywords in lower case, and names and strings without their quotes.
func words(text string) []string {
	var list []string
	for t := range syntax.Scan(text) {
		word := text[t.Start:t.End]
		if q := word[:1]; len(word) > 1 && (q == `"` || q == "'") {
			word = strings.ReplaceAll(word[1:len(word)-1], q+q, q)
		} else {
			word = syntax.Fold(word)
		}
		if list = append(list, word); len(list) == maxCommandWords {
			break
		}
	}
	return list
}

// parseCommand returns nil if text is a statement for the engine.
func parseCommand(text string) (*command, error) {
	w := words(text)
	if len(w) == 0 {
		return &command{}, nil
	}
	verb, rest := w[0], strings.Join(w[1:], " ")
	switch verb {
	case "select":
		return parseStop(text), nil
	case "begin":
		return &command{tag: "BEGIN", value: rest}, nil
	case "start":
		return &command{tag: "START TRANSACTION", value: rest}, nil
	case "commit", "end":
		return &command{tag: "COMMIT"}, nil
	case "rollback", "abort":
		return &command{tag: "ROLLBACK", savepoint: slices.Contains(w, "to")}, nil
	case "savepoint", "release", "unlisten":
		return &command{tag: strings.ToUpper(verb)}, nil
	case "discard":
		return &command{tag: "DISCARD " + strings.ToUpper(cString(rest))}, nil
	case "deallocate":
		if name := strings.TrimPrefix(rest, "prepare "); name != "all" {
			return &command{tag: "DEALLOCATE", name: name}, nil
		}
		return &command{tag: "DEALLOCATE ALL"}, nil
	case "set":
		return parseSet(w[1:])
	case "reset":
		return &command{tag: "RESET", name: settingName(rest), reset: true}, nil
	case "show":
		if name := settingName(rest); name == "all" || knownSettings[name].name != "" {
			return &command{tag: "SHOW", name: name}, nil
		}
		if rest != "tables" && rest != "all tables" {
			return nil, errorf(undefinedObject, "unrecognized configuration parameter %.100q", rest)
		}
	case "close":
		if rest == "all" {
			return &command{tag: "CLOSE CURSOR ALL"}, nil
		}
		return &command{tag: "CLOSE CURSOR", name: rest}, nil
	case "copy":
		return parseCopy(text)
	case "declare":
		return parseDeclare(text, w)
	case "fetch", "move":
		return parseFetch(strings.ToUpper(verb), w[1:])
	case "prepare", "execute", "listen", "notify", "call", "do":
		return nil, errorf(notSupported, "%s is not supported", strings.ToUpper(verb))
	case "insert", "update", "delete", "merge", "truncate", "create", "alter", "drop", "grant", "revoke", "comment", "vacuum":
		if syntax.CreatesView(text) {
			return nil, errorf(readOnly, syntax.NoCreateView)
		}
		return nil, errorf(readOnly, "cannot execute %s: this connection is read-only", strings.ToUpper(verb))
	}
	return nil, nil
}

func settingName(phrase string) string {
	switch phrase = syntax.Fold(phrase); phrase {
	case "time zone":
		return "timezone"
	case "transaction isolation level":
		return "transaction_isolation"
	}
	return phrase
}

// parseSet parses what follows SET.
func parseSet(w []string) (*command, error) {
	m := &command{tag: "SET"}
	if len(w) > 0 && (w[0] == "session" || w[0] == "local") {
		m.local, w = w[0] == "local", w[1:]
	}
	switch {
	case len(w) > 1 && (w[0] == "transaction" || w[0] == "characteristics"):
		m.value = strings.Join(w, " ")
		return m, nil
	case len(w) > 2 && w[0] == "time" && w[1] == "zone":
		m.name, w = "timezone", w[2:]
		m.reset = w[0] == "local"
	case len(w) == 2 && w[0] == "names":
		m.name, w = "client_encoding", w[1:]
	case len(w) > 2 && (w[1] == "=" || w[1] == "to"):
		m.name, w = settingName(w[0]), w[2:]
	default:
		return nil, errorf(syntaxError, "expected SET name TO value")
	}
	m.value = strings.ReplaceAll(strings.Join(w, ""), ",", ", ")
	m.value = strings.ReplaceAll(m.value, ",  ", ", ")
	m.reset = m.reset || m.value == "default"
	return m, nil
}

// runCommand executes a session statement. Transactions only track their state, because there is nothing to commit.
func (c *conn) runCommand(p *portal, limit int64) error {
	m, tag := p.command, p.command.tag
	switch m.tag {
	case "":
		c.send(&pgproto3.EmptyQueryResponse{})
		return nil
	case "BEGIN", "START TRANSACTION":
		c.status = 'T'
		c.warnIsolation(m.value)
	case "SAVEPOINT", "RELEASE":
		if c.status == 'I' {
			return errorf(noTransaction, "%s can only be used in transaction blocks", m.tag)
		}
	case "COMMIT", "ROLLBACK":
		if c.status == 'E' {
			tag = "ROLLBACK"
		}
		if tag == "ROLLBACK" && !m.savepoint {
			c.releaseHolds()
		}
		c.endTransaction(m.savepoint)
	case "SET", "RESET":
		if err := c.set(m); err != nil {
			return err
		}
	case "SHOW":
		c.show(m.name)
	case stopTag:
		c.stop(p)
	case "DEALLOCATE":
		if _, err := c.statement(m.name); err != nil {
			return err
		}
		delete(c.statements, m.name)
	case "DEALLOCATE ALL":
		clear(c.statements)
	case "COPY":
		return c.copyOut(p)
	case "FETCH", "MOVE":
		return c.fetchCursor(p, limit)
	case "DECLARE CURSOR":
		if err := c.declare(p); err != nil {
			return err
		}
	case "CLOSE CURSOR":
		if _, err := c.portal(m.name); err != nil {
			return err
		}
		c.closePortal(m.name)
	case "CLOSE CURSOR ALL":
		c.closePortals()
	case "DISCARD ALL":
		clear(c.statements)
		c.closePortals()
		c.settings.reset("all")
	}
	c.send(&pgproto3.CommandComplete{CommandTag: []byte(tag)})
	return nil
}

// releaseHolds makes the WITH HOLD cursors of a transaction that will not commit end with it.
func (c *conn) releaseHolds() {
	for _, p := range c.portals {
		p.hold = p.hold && p.committed
	}
}

func (c *conn) endTransaction(toSavepoint bool) {
	if toSavepoint && c.status != 'I' {
		c.status = 'T'
		return
	}
	c.status = 'I'
	for name, p := range c.portals {
		if p.committed = true; !p.hold {
			c.closePortal(name)
		}
	}
	c.settings.endTransaction()
}

func (c *conn) warnIsolation(modes string) {
	if c.settings.servesFDW() { // It always asks for a snapshot, and would write the warning to PostgreSQL's log for each query.
		return
	}
	if strings.Contains(modes, "serializable") || strings.Contains(modes, "repeatable") {
		c.warn("the isolation level is always READ COMMITTED: each statement sees the latest samples")
	}
}

func (c *conn) set(m *command) error {
	switch {
	case m.name == "":
		c.warnIsolation(m.value)
	case m.reset:
		c.settings.reset(m.name)
	default:
		return c.settings.set(m.name, m.value, m.local)
	}
	return nil
}

func (c *conn) show(name string) {
	if name != "all" {
		c.send(&pgproto3.DataRow{Values: [][]byte{[]byte(c.settings.get(name))}})
		return
	}
	for _, s := range settingList {
		c.send(&pgproto3.DataRow{Values: [][]byte{[]byte(s.name), []byte(c.settings.get(syntax.Fold(s.name)))}})
	}
}
