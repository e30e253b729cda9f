// Package runner evaluates one rule group. All that it needs from the node is in Env and Host (env.go), so it knows nothing
// about other nodes, or about where its state is saved.
//
// A Runner (runner.go) evaluates its group at fixed times, called slots, which are the same on every node. Each rule has
// its own progress, and waits for the rules that it reads (graph.go, inputs.go). Only after an outage does it also wait for
// the tenant's senders (wait.go). Three lanes (lane.go) share the work. The live lane (live.go) skips to the
// present, and alone changes alerts and decides what is sent (notice.go). At low priority, the catch-up lane (catchup.go)
// fills in what was skipped, and the repair lane (repair.go) corrects recorded series after late samples. Firing alerts
// are renewed independently of all three (send.go).
//
// The progress and the alerts are published as a Checkpoint (checkpoint.go), and the group's next runner continues from that
// saved state. It can repeat the last few slots, which writes the same samples again unless a rule reads its own results
// or its inputs have changed. Repairs go back much further, so they exclude those cases (see repair.go).
//
// Backfill (backfill.go) computes the history of one recording rule on request, without a Runner. Replay (replay.go) evaluates
// an alerting rule over stored samples, and compares it with the records that live evaluations leave (record.go). A Runner also
// uses it to check its own rules (check.go).
//
// Prometheus' rules package provides the semantics of a single rule (rule.go). Its Group and Manager are not used: they
// cannot restore keep_firing_for, do not retry, and wait for one commit per rule.
package runner
