package catalog

import (
	"fmt"

	"herringbone/storage/catalog/bucketlog"
)

// This file holds the conditions of version 0.5.0, with its side effects replaced by the actions that they correspond to.
// Every test in this package compares them with bucketlog.Decide.

func init() {
	checkDecision = func(r *reconciler, d bucketlog.Decision) {
		o := oracle{r, r.facts.Evidence}
		newRule := r.view.gap || d.State == bucketlog.NewAddress || d.State == bucketlog.Superseded || d.State == bucketlog.Unchecked || d.State == bucketlog.Incomplete ||
			d.Permission == bucketlog.OtherWriter || d.Permission == bucketlog.Unwritable || o.revertedEpoch()
		if want := o.step(); want != d.Action && !newRule {
			panic(fmt.Sprintf("0.5.0: %s, now: %+v\n%+v\nhead %+v\nstaged %+v", want, d, r.facts, r.facts.Log.Head, r.facts.DB.Staged))
		}
	}
}

type oracle struct {
	*reconciler
	e bucketlog.Evidence
}

func (v logView) endsAt(p LogPosition) bool {
	return p.Seq == v.last && (!v.intact() || v.head.ID == p.ID)
}

func (r oracle) checkpointAhead() bool { return r.view.checkpointAfter(r.db.Log) }
func (r oracle) lacks() bool           { return r.facts.DB.LacksSeen }
func (r oracle) revertedEpoch() bool {
	s, head := r.db, r.view.head
	return head != nil && s.Log.Epoch > head.Epoch && s.Log.SameBranch(head.LogPosition) && r.atRecordedAddress() && r.view.intact()
}

func (r oracle) step() bucketlog.Action {
	s, v := r.db, r.view
	advanced := r.facts.DB.Earlier.Before(s.Log) && v.intact() && s.Log.Instance == v.head.Instance && s.Log.Seq > v.last
	usable := s.owned() || r.ReadOnly && s.Log.Fingerprint != ""
	switch e := s.staged; {
	case e != nil && v.intact() && e.ID == v.head.ID:
		if !s.owned() || e.Instance != r.instance() || !v.covers(e.LogPosition) {
			return bucketlog.Apply
		}
		return bucketlog.ApplyAndServe
	case e != nil && e.Seq > v.last && e.Seq >= v.trimmed && e.Fingerprint == s.fingerprint && (e.startsEpoch() && e.Bucket == r.Address || e.Instance != s.Log.Instance && v.endsAt(s.Log)):
		return bucketlog.Finish
	case usable && (advanced || v.endsAt(s.Log) && v.intact() && !r.lacks() && !r.checkpointAhead()):
		return bucketlog.Join
	case r.facts.DB.Changed:
		return bucketlog.Reread
	case v.last == 0:
		return r.startLog()
	}
	return r.recover()
}

func (r oracle) startLog() bucketlog.Action {
	s := r.db
	switch {
	case r.inOtherBucket() && !r.mayMove(), r.lacks() || r.checkpointAhead() || s.Log.Seq > 0 && s.Log.Fingerprint == "":
		return bucketlog.Stop
	case s.schema < schemaOf(logFormat) || r.ReadOnly && s.Log.Seq == 0:
		return bucketlog.ServeUnlogged
	case r.ReadOnly:
		return bucketlog.Wait
	}
	return bucketlog.StartLog
}

func (r oracle) recover() bucketlog.Action {
	s, v, floor := r.db, r.view, r.facts.Process.Seen
	if r.facts.DB.Restoring {
		return bucketlog.Wait
	}
	if a := r.checkStore(); a != "" {
		return a
	}
	if r.inOtherBucket() {
		if !r.mayMove() || r.lacks() || s.Log.Fingerprint == "" {
			return bucketlog.Stop
		}
		if a := r.getPermission(false); a != "" {
			return a
		}
		return bucketlog.StartEpoch
	}
	if r.Confirmed && s.Store == "" && v.head != nil && !floor.SameBranch(v.head.LogPosition) {
		if r.facts.Process.SeenStore == v.head.Store && floor.Settled().Bucket != r.Address && floor.Includes(v.head.LogPosition) && !v.head.Includes(floor) {
			return bucketlog.Stop
		}
	}
	otherLog := s.Log.Seq > 0 && v.head != nil && !s.Log.SameBranch(v.head.LogPosition)
	ahead := s.Log.Seq > v.last && !otherLog && (v.head == nil || s.Log.Epoch == v.head.Epoch)
	behind := !ahead && !v.endsAt(s.Log) || r.checkpointAhead()
	if !behind && r.lacks() {
		return bucketlog.Stop
	}
	if behind || !s.owned() || r.ReadOnly {
		if a := r.getPermission(behind); a != "" {
			return a
		}
	}
	if behind && otherLog && s.Log.Tentative && !r.e.Reloaded {
		return bucketlog.LoadCheckpoint
	}
	if behind {
		return bucketlog.Replay
	}
	migrated := s.Log.Fingerprint != "" && r.instance() == ""
	switch epoch := ahead || !v.intact() || !v.covers(s.Log) || migrated; {
	case epoch:
		return bucketlog.StartEpoch
	case s.staged != nil && !s.staged.startsEpoch():
		return bucketlog.Finish
	}
	return bucketlog.TakeOver
}

func (r oracle) checkStore() bucketlog.Action {
	s, head := r.db, r.view.head
	empty := s.Store == "" && s.Version == 0
	switch {
	case head == nil && !r.view.covers(s.Log) && (!empty || !r.Confirmed && !r.Alone):
		return bucketlog.Wait
	case head == nil:
		return ""
	case !empty && s.Store != head.Store:
		return bucketlog.Stop
	case empty && !r.Confirmed && !r.Alone && r.Seen.Store != head.Store && r.instance() == "":
		if !r.c.opts.Later || !r.c.Shared() || !head.Shared || r.Seen.Store != "" || r.c.Known() || r.waitingAt > 0 && r.view.last > r.waitingAt+1 {
			return bucketlog.Stop
		}
		return bucketlog.Wait
	case !empty && s.Restored != head.Restored, empty && !r.Confirmed && r.Seen.Store == head.Store && r.Seen.Restored != head.Restored:
		return bucketlog.Stop
	}
	return ""
}

func (r oracle) getPermission(behind bool) bucketlog.Action {
	head, running := r.view.head, r.instance() != ""
	switch {
	case r.ReadOnly:
		return bucketlog.Wait
	case head == nil || !running && r.e.Silent || r.c.Shared() && r.instance() == head.Instance:
		return ""
	case behind && head.Shared != r.c.Shared() && !r.Confirmed:
		return bucketlog.Stop
	case r.Alone && !running:
		return ""
	case !running && (r.db.refused && !r.Confirmed || r.e.Answers > 1):
		return bucketlog.Stop
	case !running:
		return bucketlog.Challenge
	case r.c.Shared() && !r.e.Silent:
		return bucketlog.Watch
	}
	return bucketlog.Stop
}

func (r oracle) inOtherBucket() bool {
	p, v := r.db.Log, r.view
	if p.Seq == 0 || v.head == nil {
		return p.Seq > 0 && v.last == 0
	}
	if p.SameBranch(v.head.LogPosition) {
		return p.Seq > v.last && !r.atRecordedAddress()
	}
	return !v.endsAt(p) && !v.head.Includes(p)
}

// Version 0.5.0 also accepted the address of any node of the same instance.
func (r oracle) atRecordedAddress() bool { return r.db.Log.Bucket == r.Address }

func (r oracle) mayMove() bool {
	p, head, files := r.db.Log, r.view.head, r.e.Files
	switch {
	case r.facts.Log.Invited:
		return true
	case head != nil && !p.SameBranch(head.LogPosition) && !p.Includes(head.LogPosition):
		return false
	case head != nil && !head.Tentative && head.Branch != p.Branch && head.Branch != p.Origin.Branch:
		return false
	case files == nil:
		return true
	case r.atRecordedAddress():
		return files.Live == 0 || files.Missing < files.Live
	}
	return r.instance() == "" && files.Missing == 0 && (r.MayMove || head == nil && files.Live > 0)
}
