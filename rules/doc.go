// Package rules evaluates Prometheus recording and alerting rules, and sends alerts to Alertmanagers. It decides which node
// evaluates a group, and serves the HTTP APIs (api.go, configapi.go, backfillapi.go). The packages below it do the rest:
//
//	runner   evaluates one group, and sees the Manager only through host.go
//	senders  tracks which senders are late
//	notify   delivers alerts
//	spec     parses groups, and has their schedules and the settings
//
// The Manager (manager.go) knows the groups of the rule files and of the catalog. While its node is available
// (availability.go), it starts a runner for each group that the node owns (ownership.go). Owners follow from the reports that
// nodes publish in the catalog (peers.go), with or without a cluster. Checkpoints are saved within seconds
// (checkpointstore.go), and a group's next owner continues from the latest one (states.go). Until then, its firing alerts
// are renewed (renew.go).
//
// A cluster continues without the catalog database. Its nodes then request reports and state from each other (direct.go,
// copies.go), and a node that has lost the database on its own gives up its groups (fence.go).
package rules
