package journal

import (
	"context"
	"errors"

	"herringbone/internal/work"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/logstore"
)

// This file finds out whether a starting node with another address has the same bucket as the running nodes.
//
// Nothing that the node reads in its bucket can show that, because a live mirror has every entry too. So the node writes an
// object with a random name, and asks the running nodes through the database whether their bucket has it.

// The value of an address check is the name of its object, until a node replaces it with one of these.
const (
	objectFound   = "found"
	objectMissing = "missing"
)

const isOpenAddressCheck = `name LIKE '` + addressCheckPrefix + `%' AND value NOT IN ('` + objectFound + `', '` + objectMissing + `')`

// AnswersAddressChecks reports whether starting nodes should ask this one about their bucket. They should not while it has
// only served queries, and has never joined the log: it cannot answer, and nodes that start during an outage would wait for
// each other. It cannot commit either, and its own address is checked before it joins. It does no I/O.
func (j *Journal) AnswersAddressChecks() bool {
	// In this order, because join sets the instance before it clears provisional.
	return j.log != nil && (!j.Provisional() || j.log.instance() != "")
}

// challengeNodes asks the running nodes whether they see a new object in this bucket. The object is trimmed with the log.
func (r *reconciler) challengeNodes(ctx context.Context) error {
	id := newLogID()
	object, property := logstore.EntryName(r.view.Last+1)+"."+id+logstore.ChallengeSuffix, addressCheckPrefix+id
	if written, err := r.writeChallenge(ctx, object); !written {
		return err
	}
	r.Logger.Info("this node has another bucket address than the last writer of the catalog; checking that the running nodes use the same bucket",
		"address", r.Address, "last_address", r.db.Log.Bucket)
	err := r.j.Write(ctx, db.NotLogged, func(t *Tx) error { return WriteBucketProperty(ctx, t, property, object) })
	if err != nil {
		return err
	}
	answer, err := r.awaitAnswer(ctx, property)
	r.facts.Evidence.NodesAnswered, r.facts.Evidence.NodesDenied = answer == objectFound, answer == objectMissing
	r.facts.Evidence.NodeRounds++
	// If this fails, the row remains, and a running node answers it once.
	removal := r.j.Write(ctx, db.NotLogged, func(t *Tx) error { return DeleteProperties(ctx, t, property) })
	return thenAgain(errors.Join(err, removal))
}

// awaitAnswer returns the answer to an address check, or "" if there is none within three poll intervals.
func (r *reconciler) awaitAnswer(ctx context.Context, property string) (string, error) {
	for range challengePolls {
		if err := work.Sleep(ctx, r.Interval/pollsPerInterval); err != nil {
			return "", err
		}
		var value string
		err := r.j.db.Read(ctx, func(t *Tx) (err error) {
			value, err = ReadBucketProperty(ctx, t, property)
			return err
		})
		if err != nil || value == objectFound || value == objectMissing {
			return value, err
		}
	}
	return "", nil
}

// answerAddressChecks tells starting nodes whether this node's bucket has their objects.
func (l *bucketLog) answerAddressChecks(ctx context.Context) error {
	var objects []string
	err := l.j.db.Read(ctx, func(t *Tx) error {
		objects = nil
		return t.Each(ctx, "address checks", func(row db.Scanner) error {
			var object string
			err := row.Scan(&object)
			objects = append(objects, object)
			return err
		}, `SELECT value FROM bucket WHERE `+isOpenAddressCheck)
	})
	if err != nil {
		return err
	}
	for _, object := range objects {
		found, err := l.objects.Exists(ctx, object)
		if err != nil {
			return err
		}
		answer := objectMissing
		if found {
			answer = objectFound
		}
		err = l.j.Write(ctx, db.NotLogged, func(t *Tx) error {
			_, err := t.Exec(ctx, `UPDATE bucket SET value = ? WHERE value = ? AND `+isOpenAddressCheck, answer, object)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
