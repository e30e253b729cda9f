package syntax

import (
	"slices"
	"time"

	"herringbone/storage/series"
)

// This file bounds expressions of now() and current_date. Files are chosen before the statement runs, so a bound must hold
// at any time until the deadline.
//
// The values at the start and at the deadline are not enough, because such expressions can decrease. Local time goes back when
// daylight saving time ends, and now() - INTERVAL 1 MONTH goes back to the start of 28 February each midnight from 29 to 31 March.
// But those jumps happen only when their input is a whole minute. DuckDB therefore evaluates the expression at every tick
// until the deadline, and returns the least or greatest result. That is a bound for two kinds of expression:
//
//   - A continuous one only shifts the clock, by intervals and time zones. If each shift is a multiple of a tick, the
//     expression jumps only at ticks, and in between it stays within one tick of an evaluated value.
//   - A stepwise one uses the clock only by truncating a continuous expression to a minute or more, as current_date does. It is
//     constant between ticks, whatever it computes from there. A bucket without an origin counts as such a truncation if its
//     width is a multiple of a tick.

// Clock describes what now() can be for a statement.
type Clock struct {
	Zone            string // "" is UTC.
	Start, Deadline time.Time
}

// clockSlack: now() is when a transaction began, by a clock that need not be read as ours is.
const clockSlack = time.Second

func (c Clock) first() time.Time { return c.Start.Add(-clockSlack) }
func (c Clock) last() time.Time  { return c.Deadline.Add(clockSlack) }

// tick returns the distance between ticks in microseconds. Seconds suit more expressions, but a long timeout has too many.
func (c Clock) tick() int64 {
	if c.Deadline.Sub(c.Start) > time.Hour {
		return 60 * second
	}
	return second
}

const tickColumn = "__tick"

// ticks returns a table of all ticks from before the start to after the deadline.
func (c Clock) ticks() Node {
	tick := c.tick()
	from, to := series.FloorDiv(c.first().UnixMicro(), tick)*tick, c.last().UnixMicro()+tick
	return Node{
		"type": "TABLE_FUNCTION", "alias": "ticks", "column_name_alias": []any{tickColumn},
		"function": callNode("generate_series", constantNode("BIGINT", from), constantNode("BIGINT", to), constantNode("BIGINT", tick)),
	}
}

// tickNode is the time of a row of ticks.
func tickNode() object {
	return callNode("make_timestamptz", object{"class": "COLUMN_REF", "type": "COLUMN_REF", "column_names": []any{tickColumn}})
}

func isTick(n Node) bool {
	return isCall(n, 1, "make_timestamptz") && n.Nodes("children")[0].Str("class") == "COLUMN_REF"
}

func usesTick(n Node) bool { return !every(n, func(n Node) bool { return !isTick(n) }) }

// atTick copies a part of a parse tree, and replaces the clock with tickNode.
func atTick(v any) any {
	switch v := v.(type) {
	case []any:
		list := make([]any, len(v))
		for i, element := range v {
			list[i] = atTick(element)
		}
		return list
	case object:
		n := make(Node, len(v))
		for field, child := range v {
			n[field] = atTick(child)
		}
		replaced := replaceClock(n)
		if n["alias"] != nil { // It names an argument.
			replaced["alias"] = n["alias"]
		}
		return replaced
	}
	return v
}

func replaceClock(n Node) object {
	switch word := keyword(n); {
	case word == "current_timestamp" || isCall(n, 0, "now", "get_current_timestamp", "transaction_timestamp"):
		return tickNode()
	case word == "current_date" || isCall(n, 0, "current_date", "today"):
		return tryCastNode(tickNode(), "DATE")
	case word == "localtimestamp" || isCall(n, 0, "current_localtimestamp"):
		return tryCastNode(tickNode(), "TIMESTAMP")
	case isCall(n, 1, "ago"):
		difference := callNode("-", tickNode(), tryCastNode(n.Nodes("children")[0], "INTERVAL"))
		difference["is_operator"] = true
		return difference
	}
	return n
}

// movement describes how an expression follows the clock.
type movement struct {
	atTick     Node // The expression for a row of ticks.
	continuous bool
	aligned    []Node // The results of its shifts and the widths of its buckets, which must be multiples of a tick.
}

// followsClock reports whether an expression without columns is constant, continuous or stepwise.
func (c *checker) followsClock(e Node) bool {
	_, ok := c.params.movement(e)
	return ok
}

// movement returns false for an expression that is neither continuous nor stepwise.
func (p Params) movement(e Node) (m movement, ok bool) {
	m.atTick = atTick(object(e)).(object)
	if moves(m.atTick) {
		return m, false
	}
	m.aligned, m.continuous = p.shifts(m.atTick)
	if !m.continuous {
		ok = p.stepwise(object(m.atTick), &m.aligned)
		return m, ok
	}
	if len(m.aligned) == 1 {
		m.aligned = nil // A single shift may jump between ticks, because there is an evaluated value on either side.
	}
	return m, true
}

// maxShifts bounds the work for a deeply nested expression.
const maxShifts = 16

// shifts returns the operations of a continuous expression, or false for another one.
func (p Params) shifts(n Node) (shifts []Node, continuous bool) {
	for !isTick(n) {
		if len(shifts) == maxShifts || p.truncatesTicks(n) != nil {
			return nil, false
		}
		shifts = append(shifts, n)
		cast, args := n.Node("cast_type").Str("id"), n.Nodes("children")
		switch {
		case cast == "TIMESTAMP" || cast == timestampTZ:
			n = n.Node("child")
		case isCall(n, 2, "+", "-", "date_add") && !usesTick(args[1]):
			n = args[0]
		case isCall(n, 2, "+", "timezone", "date_trunc", "datetrunc") && !usesTick(args[0]):
			n = args[1]
		default:
			return nil, false
		}
	}
	return shifts, true
}

// truncatesTicks returns the operand of a truncation to a minute or more, or nil.
func (p Params) truncatesTicks(n Node) Node {
	if unit, x := p.truncation(n); unit != "second" {
		return x
	}
	return nil
}

// stepwise reports whether a part of a parse tree is stepwise, and collects the shifts below its truncations.
func (p Params) stepwise(v any, aligned *[]Node) bool {
	switch v := v.(type) {
	case []any:
		return !slices.ContainsFunc(v, func(element any) bool { return !p.stepwise(element, aligned) })
	case object:
		if shifts, continuous := p.shifts(p.truncatesTicks(v)); continuous {
			*aligned = append(*aligned, shifts...)
			return true
		}
		if args := Node(v).Nodes("children"); isCall(v, 2, bucketFunctions...) && !usesTick(args[0]) {
			if shifts, continuous := p.shifts(args[1]); continuous {
				*aligned = append(append(*aligned, shifts...), afterEpoch(args[0]))
				return true
			}
		}
		for _, child := range v {
			if !p.stepwise(child, aligned) {
				return false
			}
		}
		return !isTick(v)
	}
	return true
}
