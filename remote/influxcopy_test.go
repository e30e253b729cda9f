package remote

import "testing"

// A copy counts against the memory of a request, and would make large writes fail with 413.
func TestPlainLineProtocolIsNotCopied(t *testing.T) {
	body := []byte("cpu,host=a value=1\n")
	text, err := new(influxDecoder).normalize(body)
	if err != nil || len(text) != len(body) || &text[0] != &body[0] {
		t.Errorf("got a copy %q, error %v", text, err)
	}
}
