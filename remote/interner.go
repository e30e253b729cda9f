package remote

import (
	"strings"
)

// interner keeps one string for equal bytes, so that a text which comes with
// every request is allocated once.
type interner struct {
	known map[string]string
	bytes int
}

// maxInterned bounds the bytes of kept texts; beyond it the interner forgets
// them all.
const maxInterned = 1 << 20

// Text returns b as a string, with U+FFFD for what is no UTF-8.
func (n *interner) Text(b []byte) string {
	if s, ok := n.known[string(b)]; ok {
		return s
	}
	if n.known == nil {
		n.known = make(map[string]string)
	}
	s := strings.ToValidUTF8(string(b), "\uFFFD")
	n.known[string(b)] = s
	n.bytes += len(s) + 64 // The map's own share, about.
	return s
}

// Trim forgets all texts if they have become too many.
func (n *interner) Trim() {
	if n.bytes > maxInterned {
		n.known, n.bytes = nil, 0
	}
}
