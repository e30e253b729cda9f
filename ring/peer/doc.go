// Package peer owns the HTTP connections to other nodes, and what this node knows of their health. A Pool has one Peer for
// each address, which all callers share.
//
// Health only chooses which peer to call and when to give up. It can be wrong in both directions for a few seconds, so it must never
// count towards a quorum or replace a check. A caller that draws a conclusion from silence sets Policy.IgnoreHealth.
//
// # States
//
//	Healthy  Nothing speaks against the peer. This is the initial state.
//	Avoided  The last probe was refused or waited for DNS, or a caller has reported a failure within avoidFor. Callers prefer
//	         other peers. Requests are still sent: a refused connection costs little, and a restarted peer must be usable at once.
//	Down     The last probe timed out. Requests fail at once, and open no connection. Any response ends this state.
//
// # Probes
//
// A request can be slow because it is expensive, so its own timeout is long. When a peer owes a response and has sent nothing
// for probeAfter, it gets a probe, which costs it no work. At most one is in flight, and an idle or responsive peer gets none.
//
// A probe that times out closes the idle connections, which may all lead to a lost host. If the peer has sent nothing else meanwhile,
// it also ends the requests that wait. Any status counts as a response, as does any part of a body, so a busy peer is not down.
//
// Failing probes back off to one per probeTimeout, and no further, so that a return is noticed within five seconds.
//
// # Timeouts
//
//	probeAfter    1 s     Silence before a probe.
//	probeTimeout  3 s     Silence during a probe. A request to a hung peer therefore fails after 4 s.
//	avoidFor      10 s    The effect of a reported failure, unless the peer was unreachable and has returned.
//	dialTimeout   10 s    A new connection with its handshake, even if the request that needed it has ended.
//	unusedAfter   10 min  An idle connection is closed, and a peer that nobody looks up is no longer probed.
package peer
