package remote

import (
	"fmt"
	"strings"
	"testing"
)

func TestInternerForgets(t *testing.T) {
	var n interner
	for i := range 1000 {
		n.Text([]byte(strings.Repeat("x", 3000) + fmt.Sprint(i)))
		n.Trim()
	}
	if len(n.known) > maxInterned/3000 {
		t.Errorf("interner keeps %d texts of 3000 bytes", len(n.known))
	}
	if got := n.Text([]byte("a\xff")); got != "a\uFFFD" {
		t.Errorf("bad UTF-8 became %q", got)
	}
}
