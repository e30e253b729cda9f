package duck

// This file defines PostgreSQL's operators on numbers, times and arrays. postgresql.go explains the techniques.

// The operands in the body of a binaryOperator.
const (
	rawLeft  = "__v[1]"
	rawRight = "__v[2]"
	// In these two, a string has the type of the other operand, like the literal in '6' / 2 in PostgreSQL.
	leftOperand  = "replace_type(" + rawLeft + ", NULL::VARCHAR, " + rawRight + ")"
	rightOperand = "replace_type(" + rawRight + ", NULL::VARCHAR, " + rawLeft + ")"
)

// binaryOperator returns the definition of a macro that evaluates each of its two operands once.
func binaryOperator(body string) string { return "(a, b) AS " + once("row(a, b)", body) }

// rejectZeroDivisor fails where DuckDB would return NULL or infinity. NULL / 0 is NULL in PostgreSQL too.
var rejectZeroDivisor = reject(rawRight+"::DOUBLE = 0 AND "+rawLeft+" IS NOT NULL", "division by zero")

// remainder defines a % b.
func remainder() string {
	return binaryOperator("CASE " + rejectZeroDivisor + " ELSE " + sqlCall("system.main.mod", leftOperand, rightOperand) + " END")
}

// division defines a / b, which truncates if both are integers.
func division() string {
	// divide does not accept an interval. An interval never takes this branch, and the cast only keeps the branch valid.
	quotient := sqlCall("divide", "replace_type("+leftOperand+", NULL::INTERVAL, NULL::DOUBLE)", rightOperand)
	intervalQuotient := sqlCall(`system.main."/"`, rawLeft+"::INTERVAL", rawRight+"::DOUBLE")
	// The type of this product is INTERVAL if a is an interval, and otherwise that of the quotient.
	resultType := sqlCall("multiply", leftOperand, quotient)

	// HUGEINT is the type of every sum of integers. PostgreSQL truncates the quotient for a sum of integer but not of
	// bigint, and DuckDB has BIGINT for many expressions that are integer there.
	rejectSum := reject(hasType(quotient, "HUGEINT"), "the division of a sum of integers is ambiguous: cast the sum to bigint or numeric")

	return binaryOperator("CASE " + rejectZeroDivisor + rejectSum +
		" WHEN " + hasType(rawLeft, "INTERVAL") + " THEN " + sqlCall("cast_to_type", intervalQuotient, resultType) +
		" ELSE " + sqlCall("cast_to_type", quotient, resultType) + " END")
}

// subtraction defines -a and a - b. It subtracts timestamps in days of 24 hours. DuckDB counts calendar days, which is
// the same only in UTC.
func subtraction() string {
	builtIn := sqlCall(`system.main."-"`, leftOperand, rightOperand)
	eitherIsZoned := zonedType + " IN (typeof(" + rawLeft + "), typeof(" + rawRight + "))"
	subtractsZonedTimes := hasType(builtIn, "INTERVAL") + " AND " + eitherIsZoned

	inUTC := func(x string) string { return "make_timestamp(epoch_us(" + x + "::TIMESTAMPTZ))" }
	elapsed := sqlCall("subtract", inUTC(rawLeft), inUTC(rawRight))

	const negation = "(a) AS subtract(a)" // The macro hides the unary operator too.
	return negation + ", " + binaryOperator(shortcut(subtractsZonedTimes, elapsed, builtIn))
}

// containment defines @> or <@, where whole and part are the names of the operands a and b. DuckDB ignores a NULL in part,
// whereas no array contains it in PostgreSQL.
func containment(whole, part string) string {
	list := part + "::VARCHAR[]" // It can be a string constant.
	hasNoNulls := sqlCall("list_count", list) + " = " + sqlCall("len", list)
	return "(a, b) AS CASE WHEN " + whole + " IS NOT NULL THEN " + sqlCall("list_has_all", whole, part) + " AND " + hasNoNulls + " END"
}
