package pgcatalog

import (
	"regexp"
	"slices"
)

// This file keeps postgres_fdw from computing with numeric and real, whose precision differs here. The result of its user's
// query would otherwise depend on which side the plan gives an expression to.
//
// The check needs no types, because of how postgres_fdw writes expressions: every operation has its own brackets, and every
// constant and parameter has a cast, except for integers and for a numeric with a decimal point. So value * 0.5 arrives as
// (value * 0.5::double precision), and count(*) * 0.5 as (count(*) * 0.5).

// checkFDWNumbers sends a notice if a statement of postgres_fdw computes with numeric or real.
func (r *rewriter) checkFDWNumbers(l items) {
	if r.session.FDW && r.strict() && l.computesNumericOrReal() {
		r.notify("calculations with numeric or real may be rounded differently than in PostgreSQL")
	}
}

// computesNumericOrReal reports whether l has a value of these types, other than a constant that is only compared.
func (l items) computesNumericOrReal() bool {
	if i := l.index("=", "<", ">"); i < len(l) {
		left, right := l[:i], l[i+1:]
		if right.at(0).is("=", ">") {
			right = right[1:]
		}
		return slices.ContainsFunc([]items{left, right}, func(side items) bool { return !side.isConstant() && side.hasNumericOrReal() })
	}
	return l.hasNumericOrReal()
}

func (l items) hasNumericOrReal() bool {
	for i, it := range l {
		isCast := l.isType(i, "") && it.is("numeric", "real")
		isFraction := it.is(".") && l.at(i-1).isNumber() && digits.MatchString(l.at(i+1).text) && !l.at(i+2).is(":")
		roundsToScale := it.is("round", "trunc") && len(l.at(i+1).inner.split(",")) == 2 // Only a numeric has that form.
		if isCast || isFraction || roundsToScale {
			return true
		}
		isNegativeWithCast := it.is("(") && l.at(i+1).is(":") && l[i:i+1].isConstant() // As in (-0.5)::double precision.
		if !isNegativeWithCast && it.inner.computesNumericOrReal() {
			return true
		}
	}
	return false
}

var (
	digits          = regexp.MustCompile(`^\d+$`)
	constantOrParam = regexp.MustCompile(`^ ?([\d.]+|\(-[\d.]+\)|'[^']*'|\$\d+)$`)
)

// isConstant reports whether an operand is a number, a string or a parameter. It can have a cast, and be the list of ANY or ALL.
func (l items) isConstant() bool {
	if l.at(0).is("any", "all") {
		l = l.at(1).inner
	}
	return constantOrParam.MatchString(l[:l.index(":")].String())
}
