package human

import "strings"

// Truncate returns at most limit bytes of text, as valid UTF-8. If it shortens the text, the result does not reference the rest.
func Truncate(text string, limit int) string {
	if len(text) > limit {
		text = strings.Clone(text[:limit])
	}
	return strings.ToValidUTF8(text, "")
}
