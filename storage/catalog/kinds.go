package catalog

import (
	"strings"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/manifest"
)

// This file declares every kind of row in the tables bucket and leases. The database checks each row that a statement changes
// against it: a transaction cannot write a name that is not declared, or that needs more durability than the transaction has.
//
// Stored rows with other names, such as those of a later release, are not affected. The log, dumps and copies carry them in
// db.Direct transactions.
//
// A name that ends with a slash is a prefix. FORMAT.md describes the values, and a test keeps its lists equal to these.

// Names of bucket properties. The others are in package owner, position.go and log.go.
const (
	RetentionDefaultsProperty  = "retention-defaults"
	RetentionAppliedProperty   = "retention-applied"
	RetentionConfirmedProperty = "retention-confirmed"
	RetentionClockProperty     = "retention-clock"
	LossesProperty             = "losses"
	WALInUseProperties         = "losses/in-use/" // Followed by the name of a WAL.
	ScrubProperties            = "scrub/"

	// recoveredProperty was written by version 0.4.0. Nothing reads it.
	recoveredProperty = "recovered"
	appliedPrefix     = "applied-deletes/" // Followed by the ID of a node.
	// retentionStateProperty holds Snapshot.RetentionState. Only commits change it, so that other nodes notice.
	retentionStateProperty = "retention-state"
	// erasurePrefix is followed by a tenant, and holds its latest Erasure.Request. The requests of the name's next owner do not
	// displace that one.
	erasurePrefix = "erasure/"

	layoutProperty  jsonProperty[storedLayout]    = "shard-layout"
	flushesProperty jsonProperty[Flushes]         = "flushes/"          // Followed by the name of a WAL.
	droppedProperty jsonProperty[droppedReceipts] = "dropped-receipts/" // Followed by a tenant.
	appliedProperty jsonProperty[appliedDeletes]  = appliedPrefix

	runningDeleteProperty jsonProperty[int64]           = "running-delete/" // Followed by a tenant.
	runningDropsProperty  jsonProperty[[]manifest.Drop] = "running-drops/"  // Followed by a tenant.
)

var propertyKinds = []rowKind{
	{owner.IdentityProperty, textValue, db.DatabaseFirst},
	{owner.CopiesProperty, textValue, db.DatabaseFirst},
	{journal.EpochProperty, numberValue, db.DatabaseFirst},
	{RestoredProperty, numberValue, db.DatabaseFirst},
	{journal.StaleProperty, textValue, db.DatabaseFirst},
	{recoveredProperty, numberValue, db.DatabaseFirst},
	{owner.BlockedDeletionProperty(""), numberValue, db.DatabaseFirst},
	{owner.RetentionPausedProperty, textValue, db.DatabaseFirst},
	{RetentionDefaultsProperty, jsonValue, db.DatabaseFirst},
	{RetentionAppliedProperty, jsonValue, db.DatabaseFirst},
	{RetentionConfirmedProperty, jsonValue, db.DatabaseFirst},
	{LossesProperty, jsonValue, db.DatabaseFirst},
	{WALInUseProperties, textValue, db.DatabaseFirst},
	appliedProperty.kind(db.DatabaseFirst),

	{retentionStateProperty, jsonValue, db.LogFirst},
	{erasurePrefix, textValue, db.LogFirst},
	layoutProperty.kind(db.LogFirst),
	flushesProperty.kind(db.LogFirst),
	droppedProperty.kind(db.LogFirst),
	runningDropsProperty.kind(db.LogFirst),

	// A backup must continue without the bucket, and starts a new timeline when it finds that the database has gone back.
	{BackupProperties, mixedValues, db.NotLogged},
	// The scrubber's progress changes often, and only saves work.
	{ScrubProperties, jsonValue, db.NotLogged},
	// The recorded time changes every hour, even in an idle store. An outdated one only delays expiry by a day.
	{RetentionClockProperty, jsonValue, db.NotLogged},
	runningDeleteProperty.kind(db.NotLogged),
	{journal.LogPrefix, mixedValues, db.NotLogged},
}

// Names of leases, and of the slots and reports that share their table.
const (
	CompactorLeasePrefix = "compactor/" // Followed by the name of a node, like the next one.
	TrafficLeasePrefix   = "traffic/"
	QuestionLeasePrefix  = "question/" // Followed by the ID of a node.
	DutyLeasePrefix      = "duty/"
	// RecoveryLeasePrefix is followed by the ID of a node. The node holds that lease while it writes the samples of an old WAL,
	// after applying the deletes that it has found. A delete in progress would miss those samples.
	RecoveryLeasePrefix = "recovery/"
	ShardChangeLease    = "shards"
	FlushLease          = "flush"  // For shard 0. Other shards append a slash and their number.
	LeaveLeasePrefix    = "leave/" // Followed by a shard.
	RulesReportPrefix   = "rules/node/"
	TokensReportPrefix  = "tokens/"

	electionPrefix = "elected/"
	// transferLease exists, already expired, while a catalog is partly copied. Its holder identifies the source's contents.
	transferLease = "transfer"
)

var leaseKinds = []rowKind{
	{SlotPrefix, jsonValue, db.LogFirst},
	{NodeLeasePrefix, jsonValue, db.NotLogged}, // But see DescribeNode.
	{CompactorLeasePrefix, noValue, db.NotLogged},
	{TrafficLeasePrefix, jsonValue, db.NotLogged},
	{QuestionLeasePrefix, jsonValue, db.NotLogged},
	{DutyLeasePrefix, noValue, db.NotLogged},
	{RecoveryLeasePrefix, noValue, db.NotLogged},
	{ShardChangeLease, noValue, db.NotLogged},
	{FlushLease, noValue, db.NotLogged},
	{FlushLease + "/", noValue, db.NotLogged},
	{LeaveLeasePrefix, noValue, db.NotLogged},
	{RulesReportPrefix, jsonValue, db.NotLogged},
	{TokensReportPrefix, numberValue, db.NotLogged},
	{electionPrefix, jsonValue, db.NotLogged},
	{transferLease, noValue, db.NotLogged},
}

var kindsByTable = map[string][]rowKind{"bucket": propertyKinds, "leases": leaseKinds}

// rowKind declares the rows that have a name or prefix.
type rowKind struct {
	name       string
	value      valueType // Of a property's value, or of a lease's description.
	durability db.Durability
}

type valueType string

const (
	noValue     valueType = "none"
	textValue   valueType = "text"
	numberValue valueType = "number"
	jsonValue   valueType = "JSON"
	mixedValues valueType = "mixed" // The owner of the prefix specifies the names under it.
)

func (k rowKind) matches(name string) bool {
	if strings.HasSuffix(k.name, "/") {
		return strings.HasPrefix(name, k.name)
	}
	return name == k.name
}

// rowDurability implements db.DB.RowDurability.
func rowDurability(table, name string, deleted bool) db.Durability {
	for _, k := range kindsByTable[table] {
		if k.matches(name) {
			return k.durability
		}
	}
	if deleted { // A deletion by prefix may find a row that is not declared. Logging that is always safe.
		return db.DatabaseFirst
	}
	return db.Direct
}
