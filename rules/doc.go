// Package rules evaluates Prometheus recording and alerting rules, and sends alerts to Alertmanagers.
//
// Groups come from rule files or from the catalog (package spec). The Manager (manager.go) starts a runner for each group
// that is assigned to this node (ownership.go, peers.go). In a cluster, that continues without the catalog database: nodes then
// request reports and state from each other (direct.go, states.go, copies.go).
//
// A runner (runner.go) evaluates its group at fixed times, called slots, which are the same on every node. Each rule has
// its own progress, and waits for the rules that it reads (inputs.go). Only after an outage does it also wait for the
// tenant's senders (package senders, wait.go). Three lanes (lane.go) share the work. The live lane (live.go) skips to the
// present, and alone changes alerts and decides what is sent (notice.go). At low priority, the catch-up lane (catchup.go)
// fills in what was skipped, and the repair lane (repair.go) corrects recorded series after late samples. Firing alerts
// are renewed independently of all three (renew.go).
//
// The progress and the alerts are saved to the catalog within seconds, and the group's next owner continues from that
// saved state. It can repeat the last few slots, which writes the same samples again unless a rule reads its own results
// or its inputs have changed. Repairs go back much further, so they exclude those cases (see repair.go).
//
// Prometheus' rules package provides the semantics of a single rule (rule.go). Its Group and Manager are not used: they
// cannot restore keep_firing_for, do not retry, and wait for one commit per rule.
package rules
