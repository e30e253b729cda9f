// Package rules evaluates Prometheus recording and alerting rules, and sends alerts to Alertmanagers.
//
// Groups come from rule files or from the catalog (group.go). The Manager (manager.go) starts a runner for each group
// whose lease this node holds. There is one lease per rule file, and one for all groups in the catalog.
//
// A runner (runner.go) evaluates its group at fixed times, called slots, which are the same on every node. After each slot
// it publishes a checkpoint with the state of all alerts, which is saved to the catalog within seconds. A node that takes a
// group over restores the checkpoint and evaluates the slots after it in order. Evaluating a slot twice is harmless,
// because it writes the same samples again.
//
// Prometheus' rules package provides the semantics of a single rule (rule.go). Its Group and Manager are not used: they
// cannot restore keep_firing_for, do not retry, and wait for one commit per rule.
package rules
