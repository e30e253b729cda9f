package series

// Origin is where a batch comes from. It decides which stages of the write pipeline apply.
type Origin uint8

const (
	// OriginLive is current data from a client. Only live data takes part in HA deduplication.
	OriginLive Origin = iota
	// OriginImport is historical data: imports and partial restores.
	OriginImport
	// OriginRule is the output of rules. It is not relabelled, and not rejected by the limits per team.
	OriginRule
	// OriginSelf is the node's own metrics, and RuleResultMetric. They are not relabelled, limited, metered or forwarded.
	OriginSelf
)

// External reports whether the batch was received from outside the node.
func (o Origin) External() bool { return o == OriginLive || o == OriginImport }
