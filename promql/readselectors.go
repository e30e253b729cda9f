package promql

import (
	"fmt"
	"iter"
	"strings"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
	"google.golang.org/protobuf/encoding/protowire"

	"herringbone/internal/human"
	"herringbone/storage/budget"
)

var matchOperators = map[prompb.LabelMatcher_Type]string{
	prompb.LabelMatcher_EQ: "=", prompb.LabelMatcher_NEQ: "!=", prompb.LabelMatcher_RE: "=~", prompb.LabelMatcher_NRE: "!~",
}

// remoteReadSelectors returns the selectors of a remote read request, for the query log and blocked_queries. It runs before
// admission, so it decodes one matcher at a time. It ignores malformed parts, which the handler rejects. parsedBytes is the memory
// that the handler needs for the decoded request and its matchers.
func remoteReadSelectors(compressed []byte) (selectors string, parsedBytes int64) {
	const queriesField, matchersField = 1, 3
	request, _ := snappy.Decode(nil, compressed)
	parsedBytes = 2 * int64(len(request))
	var text strings.Builder
	for query := range messagesIn(request, queriesField) {
		text.WriteString(" {")
		separator := ""
		for encoded := range messagesIn(query, matchersField) {
			var m prompb.LabelMatcher
			if m.Unmarshal(encoded) == nil {
				fmt.Fprintf(&text, "%s%s%s%q", separator, m.Name, matchOperators[m.Type], m.Value)
				separator = ","
				parsedBytes += budget.MatcherBytes(m.Type == prompb.LabelMatcher_RE || m.Type == prompb.LabelMatcher_NRE, m.Name, m.Value)
			}
		}
		text.WriteString("}")
	}
	// The text is held while the request is queued, so it may be no larger than the body.
	return strings.Clone(human.Truncate(strings.TrimSpace(text.String()), maxRead)), parsedBytes
}

// messagesIn yields the values of a repeated field of a protobuf message.
func messagesIn(message []byte, field protowire.Number) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := message; ; {
			number, kind, size := protowire.ConsumeField(rest)
			if size < 0 {
				return
			}
			if number == field && kind == protowire.BytesType {
				_, _, tagSize := protowire.ConsumeTag(rest)
				if value, _ := protowire.ConsumeBytes(rest[tagSize:]); !yield(value) {
					return
				}
			}
			rest = rest[size:]
		}
	}
}
