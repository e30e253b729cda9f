package config

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/units"
	"github.com/prometheus/common/model"
	"go.yaml.in/yaml/v3"
)

// Duration is written as in Prometheus: 15s, 1h30m, 2w.
type Duration time.Duration

// String is the form that UnmarshalYAML reads.
func (d Duration) String() string { return model.Duration(d).String() }

// MarshalYAML implements yaml.Marshaler.
func (d Duration) MarshalYAML() (any, error) { return d.String(), nil }

// UnmarshalYAML implements yaml.Unmarshaler; its error names the line.
func (d *Duration) UnmarshalYAML(n *yaml.Node) error {
	if err := d.Set(n.Value); err != nil {
		return lineError(n, err)
	}
	return nil
}

// Set reads the form that String writes. Whatever it cannot read changes nothing.
func (d *Duration) Set(text string) error {
	v, err := model.ParseDuration(text)
	if err != nil {
		return fmt.Errorf("invalid duration %q: use an integer with a unit, such as 15s, 2h or 30d", text)
	}
	*d = Duration(v)
	return nil
}

// StringList is a list of strings. A single string can be written without brackets.
type StringList []string

// MarshalYAML implements yaml.Marshaler.
func (l StringList) MarshalYAML() (any, error) {
	if len(l) == 1 {
		return l[0], nil
	}
	return []string(l), nil
}

// UnmarshalYAML implements yaml.Unmarshaler.
func (l *StringList) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.SequenceNode {
		return n.Decode((*[]string)(l))
	}
	*l = make(StringList, 1)
	return n.Decode(&(*l)[0])
}

// Size is a number of bytes, written as in Prometheus: 512KiB, 64MiB, 1GiB. As
// there, KB and KiB are both 1024 bytes. Kubernetes quantities such as 2Gi are accepted too.
type Size int64

// String is the form that UnmarshalYAML reads.
func (s Size) String() string { return units.Base2Bytes(s).String() }

// MarshalYAML implements yaml.Marshaler.
func (s Size) MarshalYAML() (any, error) { return s.String(), nil }

// UnmarshalYAML implements yaml.Unmarshaler; its error names the line.
func (s *Size) UnmarshalYAML(n *yaml.Node) error {
	if err := s.Set(n.Value); err != nil {
		return lineError(n, err)
	}
	return nil
}

// Set parses a size.
func (s *Size) Set(value string) error {
	text := value
	if strings.HasSuffix(text, "i") {
		text += "B"
	}
	v, err := units.ParseBase2Bytes(text)
	if err != nil {
		return fmt.Errorf("invalid size %q: use a number with a unit, such as 512KiB, 64MiB or 1GiB", value)
	}
	*s = Size(v)
	return nil
}

// Secret is a text that is read and never shown.
type Secret string

// MarshalYAML implements yaml.Marshaler.
func (s Secret) MarshalYAML() (any, error) { return s.String(), nil }

// String hides the text, so that no log shows it.
func (s Secret) String() string {
	if s == "" {
		return ""
	}
	return redacted
}

// URL is one that may have passwords, which are never shown.
type URL string

// MarshalYAML implements yaml.Marshaler.
func (u URL) MarshalYAML() (any, error) { return u.String(), nil }

// String hides the passwords, and all of what is no URL.
func (u URL) String() string {
	parsed, err := splitCatalogURL(string(u))
	switch {
	case u == "":
		return ""
	case err != nil || parsed.Query().Has("password") || replacePassphrase(parsed, "xxxxx") != nil:
		return redacted
	}
	return parsed.Redacted()
}

// replacePassphrase replaces the one of a client's key, which is a parameter of PostgreSQL's
// URLs; by "" it is left out. An error says that the parameters cannot be read.
func replacePassphrase(u *url.URL, by string) error {
	const passphrase = "sslpassword"
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil || !query.Has(passphrase) {
		return err
	}
	if query.Set(passphrase, by); by == "" {
		query.Del(passphrase)
	}
	u.RawQuery = query.Encode()
	return nil
}

// Role is a part of a node's work. Nodes that share catalog and bucket can divide it.
type Role string

// The roles of a node.
const (
	Ingest  Role = "ingest"
	Query   Role = "query"
	Compact Role = "compact"
)

var allRoles = Roles{Ingest, Query, Compact}

// Roles are those of one node.
type Roles []Role

// ParseRoles reads a list with commas between. It does not validate.
func ParseRoles(list string) Roles {
	var r Roles
	for name := range strings.SplitSeq(list, ",") {
		r = append(r, Role(strings.TrimSpace(name)))
	}
	return r
}

// String returns the roles in the format of the --roles flag.
func (r Roles) String() string {
	names := make([]string, len(r))
	for i, role := range r {
		names[i] = string(role)
	}
	return strings.Join(names, ",")
}

// Has reports whether a role is among them.
func (r Roles) Has(role Role) bool { return slices.Contains(r, role) }

func (r Roles) validate() error {
	const valid = "valid roles are ingest, query and compact"
	if len(r) == 0 {
		return fmt.Errorf("roles is empty, but must list at least one role; %s", valid)
	}
	for i, role := range r {
		switch {
		case !allRoles.Has(role):
			return fmt.Errorf("roles: unknown role %q; %s", role, valid)
		case r[:i].Has(role):
			return fmt.Errorf("roles lists %q twice", role)
		}
	}
	return nil
}

// lineError is the YAML library's own type, so that it goes on and collects the
// other mistakes of the file.
func lineError(n *yaml.Node, err error) error {
	return &yaml.TypeError{Errors: []string{fmt.Sprintf("line %d: %v", n.Line, err)}}
}

// check is one rule for a value: whether it holds, the key, and what its value must be.
type check struct {
	ok   bool
	key  string
	must string
	is   any
}

// Default returns the defaults of the services, and this package's own.
func Default() Config {
	return Config{
		Roles:       slices.Clone(allRoles),
		Storage:     defaultStorageConfig(),
		Bucket:      defaultBucketConfig(),
		Cache:       CacheConfig{Prefetch: Duration(2 * time.Hour)},
		Cluster:     ClusterConfig{Replicas: 1, Listen: "127.0.0.1:9295"},
		RemoteWrite: defaultRemoteWriteConfig(),
		OTLP:        defaultOTLPConfig(),
		Influx:      InfluxConfig{Separator: "_", DatabaseLabel: "db"},
		Global:      defaultGlobalConfig(),
		Rules:       defaultRulesConfig(),
		Tenants:     TenantsConfig{RequireHeader: true},
		Limits:      LimitsConfig{ActiveSeriesPerTeam: defaultTeamLimitsConfig()},
		Query:       defaultQueryConfig(),
		SQL:         defaultSQLConfig(),
		Postgres:    PostgresConfig{MaxConnections: 100, Dialect: "postgresql"},
		Iceberg:     defaultIcebergConfig(),
		Compaction:  defaultCompactionConfig(),
		Retention:   defaultRetentionConfig(),
		Collection:  defaultCollectionConfig(),
		Backup:      BackupConfig{Every: Duration(time.Minute), Keep: Duration(30 * 24 * time.Hour)},
		Scrub:       defaultScrubConfig(),
		SelfMonitoring: SelfMonitoringConfig{
			Enabled:  true,
			Interval: Duration(15 * time.Second),
		},
		Runtime: RuntimeConfig{GCPercent: 75},
		Log:     LogConfig{Level: "info"},
		Tracing: defaultTracingConfig(),
	}
}

// Compacts reports whether the node merges, expires and deletes files.
func (c Config) Compacts() bool { return c.Roles.Has(Compact) && c.Compaction.Enabled }
