package syntax

// rejectUnsupportedQuoting rejects two forms that were errors in DuckDB 1.5, and that 2.0 accepts.
//
//   - A name in backticks. Scan does not know these quotes, so a parenthesis or a quote inside them would make the checks
//     that read the text see another statement than DuckDB does.
//   - \u and \U in an E'...' string. DuckDB drops the backslash, and reads e'\u00e4' as 'u00e4'.
func (w words) rejectUnsupportedQuoting() error {
	escaped := false // A string that directly follows another one continues it.
	for i, t := range w.Tokens {
		if w.Is(i, '`') {
			return ErrorAt(t.Start, "backticks are not supported; put a name in double quotes")
		}
		escaped = t.Kind == String && (escaped || i > 0 && escapes(w.Tokens[i-1], w.Text, t.Start))
		for at := t.Start; escaped && at+1 < t.End; at++ {
			if w.Text[at] != '\\' {
				continue
			}
			if next := w.Text[at+1]; next == 'u' || next == 'U' {
				return ErrorAt(at, "Unicode escapes are not supported; write the character itself, or use chr()")
			}
			at++
		}
	}
	return nil
}
