package syntax

// The checker reads the parse tree in the form of DuckDB 0.10.2, while DuckDB runs the text. Whatever that form omits is bound
// without being checked, and binding can evaluate functions. These are the differences in DuckDB 2.0.1, which are the calls of
// ShouldSerialize in its parser and in src/storage/serialization. Review them with every upgrade.
//
//   - Arguments of lag and lead after the third are omitted. This file rejects them.
//   - NEAREST joins, CTEs that write, and PIVOT values that are not literals cannot be serialized, which is an error.
//   - A name with more than three parts has the field qualified_name, which the checker rejects.
//   - A row in the values of PIVOT or UNPIVOT is reduced to its elements. The binder ignores the rest of the call too.
//   - A type is reduced to the built-in type of that name. Its modifiers can only be constants.
//   - MATERIALIZED, RESPECT NULLS, the spelling of a lambda, and whether a join is a comma contain no expressions.

// maxLagArguments is the number of arguments of lag and lead that the tree has fields for.
const maxLagArguments = 3

// omittedArguments rejects a window function that has more arguments in the text than in the tree.
func (c *checker) omittedArguments(n Node, name string) error {
	if n["default_expr"] == nil { // The third argument is missing, so there is no fourth.
		return nil
	}
	i := c.words.At(n.Position())
	for i >= 0 && c.words.Is(i+1, '.') {
		i += 2
	}
	last := c.words.closing(i + 1)
	if c.words.Name(i) != name || last < 0 {
		return ErrorAt(n.Position(), "cannot resolve this call to %s; write it as %[1]s(value, offset, default)", name)
	}
	if len(c.words.arguments(i+1, c.words.endOfArguments(i+1, last))) > maxLagArguments {
		return ErrorAt(n.Position(), "%s accepts at most %d arguments", name, maxLagArguments)
	}
	return nil
}

// endOfArguments returns the ORDER BY of the call whose parentheses are the tokens first and last, or last if it has none.
func (w words) endOfArguments(first, last int) int {
	for i, depth := first+1, 0; i < last; i++ {
		switch {
		case w.Is(i, '('):
			depth++
		case w.Is(i, ')'):
			depth--
		case depth == 0 && w.Name(i) == "order" && w.Name(i+1) == "by":
			return i
		}
	}
	return last
}
