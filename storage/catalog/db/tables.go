package db

import "slices"

// Durability says how a change survives the loss of the database. Each table has one, and each transaction names one. A
// transaction may write only rows whose durability is at most its own. Providing that durability is the caller's job.
type Durability int

const (
	// ByRow is the durability of a table whose rows differ by their name. See DB.RowDurability.
	ByRow Durability = iota - 1
	readOnly
	// NotLogged rows are only in the database and its dumps, unless a more durable transaction writes them.
	NotLogged
	// DatabaseFirst rows take effect in the database, and are logged afterwards.
	DatabaseFirst
	// LogFirst rows take effect only after they have been logged.
	LogFirst
	// Direct is for transactions that may write any row, because they apply the log, load a dump or copy a database.
	Direct
)

func (d Durability) String() string {
	return map[Durability]string{
		ByRow: "by row", readOnly: "read-only", NotLogged: "not logged", DatabaseFirst: "database first", LogFirst: "log first", Direct: "direct",
	}[d]
}

// Table describes a table of the schema.
type Table struct {
	Name string
	// Key is the primary key. It is nil for derived data, which is never recorded, dumped or copied.
	Key        []string
	Durability Durability
	// State is the table whose only row has this table's totals, or "". It has the same durability.
	State string
}

// Tables lists every table, apart from those that State names. The order is that in which a catalog is copied: files come
// first, because without their state they are corrupt, which keeps nodes away from a partial copy.
var Tables = []Table{
	{"files", []string{"id"}, LogFirst, "catalog_state"},
	{"tables", []string{"tenant", "metric", "changed"}, LogFirst, "tables_state"},
	{"tombstones", []string{"id"}, LogFirst, "tombstones_state"},
	{"wal_positions", []string{"node"}, LogFirst, ""},
	{"commits", []string{"token"}, LogFirst, ""},
	{"suspects", []string{"name"}, LogFirst, ""},
	{"quarantine", []string{"file_id"}, LogFirst, ""},
	{"metadata", []string{"tenant", "metric", "variant"}, NotLogged, ""},
	{"bucket", []string{"name"}, ByRow, ""},
	{"access", []string{"name"}, DatabaseFirst, "access_state"},
	{"usage", []string{"day", "tenant", "part"}, NotLogged, ""},
	{"rule_groups", []string{"tenant", "namespace", "name"}, DatabaseFirst, "rule_groups_state"},
	{"rule_checkpoints", []string{"id"}, NotLogged, ""},
	{"label_fields", []string{"tenant", "field_id"}, LogFirst, "label_fields_state"},
	{"leases", []string{"name"}, ByRow, ""},
	{"iceberg_tables", nil, NotLogged, ""},
	{"iceberg_objects", nil, NotLogged, ""},
}

// tablesByName also has the state tables. Each of those is its own State.
var tablesByName = func() map[string]Table {
	all := map[string]Table{}
	for _, t := range Tables {
		all[t.Name] = t
		if t.State != "" {
			all[t.State] = Table{t.State, []string{"id"}, t.Durability, t.State}
		}
	}
	return all
}()

// TableNamed returns a table or a state table. It returns the zero value if there is none.
func TableNamed(name string) Table { return tablesByName[name] }

// KeyOf returns the primary key of a row. columns must include the key's.
func (t Table) KeyOf(columns []string, row []any) (key Row) {
	for _, column := range t.Key {
		key = append(key, row[slices.Index(columns, column)])
	}
	return key
}
