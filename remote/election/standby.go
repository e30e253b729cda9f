package election

import (
	"cmp"
	"slices"
	"time"

	"herringbone/storage/series"
)

// A standby is assumed to send the same series as the elected replica, which a node cannot check. So it lists the standbys,
// and an administrator can spot one that is really another shard. The list has no effect on an election.

// maxStandbys is how many standbys a node remembers per cluster. A new one replaces the least recently seen.
const maxStandbys = 32

// Standby is a replica that has written without being elected.
type Standby struct {
	Replica  string    `json:"replica"`
	Dropped  int64     `json:"dropped_samples"` // Acknowledged, but not stored.
	LastSeen time.Time `json:"last_seen"`
}

// Standbys are the standbys that one node has seen, by the name of their election in the catalog.
type Standbys map[string][]Standby

// RecordStandby counts the samples that were dropped from a write. It ignores elected replicas, and writes that had no vote.
func (t *Tracker) RecordStandby(v Vote, dropped int64) {
	if v.cluster == nil || v.Elected {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	list := v.cluster.standbys
	if i := indexOfStandby(list, v.replica); i >= 0 {
		dropped += list[i].Dropped
		list = slices.Delete(list, i, i+1)
	} else if len(list) == maxStandbys {
		list = slices.Delete(list, 0, 1)
	}
	v.cluster.standbys = append(list, Standby{Replica: v.replica, Dropped: dropped, LastSeen: time.Now().UTC()})
}

func indexOfStandby(list []Standby, replica string) int {
	return slices.IndexFunc(list, func(s Standby) bool { return s.Replica == replica })
}

// Standbys returns a tenant's standbys that have recently written to this node.
func (t *Tracker) Standbys(name series.Tenant) Standbys {
	t.mu.Lock()
	defer t.mu.Unlock()
	of := t.tenants[name]
	if of == nil {
		return nil
	}
	found := Standbys{}
	for _, scope := range of.scopes {
		for _, c := range scope.clusters {
			for _, s := range c.standbys {
				if time.Since(s.LastSeen) <= forgetAfter {
					found[c.name] = append(found[c.name], s)
				}
			}
		}
	}
	return found
}

// mergeStandbys adds up what the nodes have seen of one election, sorted by replica. It omits a standby that has since been elected.
func mergeStandbys(nodes []Standbys, election, elected string) []Standby {
	merged := []Standby{}
	for _, node := range nodes {
		for _, s := range node[election] {
			if i := indexOfStandby(merged, s.Replica); i >= 0 {
				merged[i].Dropped += s.Dropped
				merged[i].LastSeen = later(merged[i].LastSeen, s.LastSeen)
			} else if s.Replica != elected {
				merged = append(merged, s)
			}
		}
	}
	slices.SortFunc(merged, func(a, b Standby) int { return cmp.Compare(a.Replica, b.Replica) })
	return merged
}
