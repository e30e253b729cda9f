package series

// The metrics that rules write besides recorded series.
const (
	AlertsMetric   = "ALERTS"
	ForStateMetric = "ALERTS_FOR_STATE"
	// RuleResultMetric has a sample for each evaluation of a rule. The number of rules bounds it, so it counts toward no
	// limit and no usage.
	RuleResultMetric = "RULE_RESULT"
)
