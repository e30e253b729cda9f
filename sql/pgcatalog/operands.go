package pgcatalog

import "strings"

// beforeOperand are the keywords after which an operator is a prefix.
var beforeOperand = strings.Fields("select distinct where and or not when then else case by on having between limit offset")

func (it item) isNumber() bool { return it.text != "" && it.text[0] >= '0' && it.text[0] <= '9' }
func (it item) isString() bool {
	return len(it.text) > 1 && (it.text[0] == '\'' || it.text[0] == '$')
}

// endsOperand reports whether an operator after the item is binary.
func (it item) endsOperand() bool {
	return it.name != "" && !it.is(beforeOperand...) || it.is("(", "[", "?") || it.isString() || it.isNumber()
}

// literal returns the value of a list that is one string in single quotes.
func (l items) literal() (string, bool) {
	text := l.at(0).text
	if len(l) != 1 || len(text) < 2 || text[0] != '\'' || text[len(text)-1] != '\'' {
		return "", false
	}
	return strings.ReplaceAll(text[1:len(text)-1], "''", "'"), true
}

// operandEnd returns the position after the operand that starts at l[i], including its casts and subscripts.
func (l items) operandEnd(i int) int {
	switch it := l.at(i); {
	case it.is("case"):
		for depth := 1; depth > 0 && i < len(l); {
			if i++; l.at(i).is("case") {
				depth++
			} else if l.at(i).is("end") {
				depth--
			}
		}
	case it.is("$"), it.word && l.at(i+1).isString(): // $1, E'…' and text '…' are two tokens each.
		i++
	}
	for i++; i < len(l); {
		switch it := l[i]; {
		case it.is("(", "[", "varying", "precision"):
			i++
		case it.is(".", "collate", "over", "filter", "within"):
			i += 2
		case it.is(":") && l.at(i+1).is(":"):
			i += 3
		default:
			return i
		}
	}
	return len(l)
}

// patternEnd returns the position after the pattern of LIKE that starts at l[i]. It can contain operators.
func (l items) patternEnd(i int) int {
	for i = l.operandEnd(i); l.at(i).is("|", "-", "+", "*", "/", "%", "^"); i = l.operandEnd(i) {
		for l.at(i).is("|", "-", "+", "*", "/", "%", "^", ">") {
			i++
		}
	}
	return i
}

// notFunctions are the other keywords that can precede an operand in brackets or quotes.
var notFunctions = strings.Fields("like ilike to escape from for in zone all both leading trailing placing symmetric qualify")

// isExponentSign reports whether l[i] is the sign in a number such as 1e-5.
func (l items) isExponentSign(i int) bool {
	before := l.at(i - 1)
	endsWithE := before.isNumber() && strings.HasSuffix(strings.ToLower(before.text), "e")
	return endsWithE && l[i].is("+", "-") && !l[i].spaced
}

// openingBefore returns the position of the opener that the closer at l[i] belongs to, or 0.
func (l items) openingBefore(i int, opener, closer string) int {
	for depth := 1; depth > 0 && i > 0; {
		i--
		if l[i].is(closer) {
			depth++
		} else if l[i].is(opener) {
			depth--
		}
	}
	return i
}

// castOperandStart returns where the operand of the :: at l[end] starts.
func (l items) castOperandStart(end int) int {
	i := end - 1
	for i > 0 {
		it, before := l[i], l[i-1]
		named := before.name != "" && !before.is(beforeOperand...) && !before.is(notFunctions...)
		switch {
		case it.is(".") && before.isNumber() && !it.spaced: // 1.5 is three tokens.
			i--
		case it.isNumber() && l.isExponentSign(i-1):
			i -= 2
		case before.is(":") && l.at(i-2).is(":"), it.is("zone") && l.at(i-2).is("with", "without"):
			i -= 3
		case before.is(".", "over", "within") && !it.isNumber():
			i -= 2
		case it.is("end"):
			return l.openingBefore(i, "case", "end")
		case it.is("}"):
			return l.openingBefore(i, "{", "}")
		case before.is("$", "."), it.is("[") && before.endsOperand(), it.is("filter") && before.is("("),
			(it.is("(", "precision", "varying") || it.isString()) && named, it.isString() && l.at(i-3).is("with", "without"),
			it.word && before.isString() && l.at(i-2).is("interval"):
			i--
		default:
			return i
		}
	}
	return 0
}
