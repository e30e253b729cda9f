package series

// The metrics that rules write besides recorded series.
const (
	AlertsMetric   = "ALERTS"
	ForStateMetric = "ALERTS_FOR_STATE"
	// RuleResultMetric has a sample for each evaluation of a rule. It counts toward no limit and no usage, so only the node
	// may write it. It describes the rules of all teams, so no restricted caller may read it.
	RuleResultMetric = "RULE_RESULT"
)

// The labels of RuleResultMetric. It must have no others, because package restrict relies on that.
const (
	RuleNameLabel    = "rule_name"
	RuleIDLabel      = "rule_id"
	RuleVersionLabel = "rule_version"
)
