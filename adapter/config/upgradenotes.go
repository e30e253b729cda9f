package config

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"herringbone/adapter/access"
)

// This file tells check-config which settings mean something else than in the previous release. Its notes are not logged at
// startup, because a configuration that gets them can be right. Replace them in each release.

// changedDefaults has the keys whose default has changed. They are empty unless the file sets them.
type changedDefaults struct {
	Tenants struct {
		RequireHeader *bool `yaml:"require_header"`
	} `yaml:"tenants"`
	Postgres struct {
		Dialect string `yaml:"dialect"`
	} `yaml:"postgres"`
	Forward struct {
		RemoteWrite []struct {
			SendNativeHistograms *bool `yaml:"send_native_histograms"`
		} `yaml:"remote_write"`
	} `yaml:"forward"`
}

// UpgradeNotes describes how c behaves differently than in the previous release. file and expand are what it was loaded with.
func (c Config) UpgradeNotes(file string, expand bool) ([]string, error) {
	text, used, err := readFile(file, expand)
	if err != nil {
		return nil, err
	}
	var set changedDefaults
	if err := yaml.Unmarshal(text, &set); err != nil {
		return nil, hideValues(fmt.Errorf("parse configuration %s: %w", file, err), used)
	}
	var notes []string
	note := func(applies bool, text string) {
		if applies {
			notes = append(notes, "since 0.11.0, "+text)
		}
	}
	hasPostgres, forwards := c.Postgres.Listen != "", len(c.Forward.RemoteWrite) > 0
	readsWithoutCluster := !c.Catalog.Embedded() && c.Cluster.Replicas == 1 && c.Roles.Has(Query) && !c.Roles.Has(Ingest)

	note(hasPostgres && set.Postgres.Dialect == "",
		"postgres.dialect defaults to postgresql, which changes column names and the results of integer division and ~: set it to duckdb for statements that were written for DuckDB")
	note(hasPostgres && set.Postgres.Dialect == "postgresql",
		"the postgresql dialect names columns as PostgreSQL does, such as count instead of count_star(): use AS where a client depends on a name")
	note(hasPostgres && set.Postgres.Dialect == "duckdb",
		"a parameter with a cast, as in value <= $1::int, has that type instead of text on the PostgreSQL port: pass a typed value")
	note(c.Tenants.ConfiguredMode() == access.ByHeader && set.Tenants.RequireHeader == nil,
		"tenants.require_header defaults to true: give scrapes of /metrics and other requests without X-Scope-OrgID an operator token, or set it to false")
	note(c.Flight.Listen != "" && c.Tenants.Mode == "",
		`Flight SQL rejects a database other than "default" while multi-tenancy is disabled: change the clients' database, or set tenants.mode to off`)
	note(forwards && c.Forward.AllTenants == nil && !c.Tenants.ExplicitOff(),
		"samples of tenants other than default are queued but not forwarded until forward.all_tenants is set: as you upgrade each node, set it to true if every receiver separates tenants, and otherwise to false")
	for i, receiver := range set.Forward.RemoteWrite {
		note(receiver.SendNativeHistograms == nil,
			fmt.Sprintf("forward.remote_write[%d].send_native_histograms defaults to true: set it to false if the receiver does not support them", i))
	}
	note(slices.ContainsFunc(c.Downsampling, func(r DownsamplingRule) bool { return r.KeepSamples != nil && !*r.KeepSamples }),
		"queries that need samples dropped by keep_samples: false fail, and so do late writes to dropped intervals: check your rules, dashboards and the rule's after")
	note(readsWithoutCluster,
		"a query node outside a cluster fails reads while another node has unflushed samples: form a cluster with cluster.replicas, or query the node that ingests")
	note(c.Roles.Has(Ingest) && !c.Roles.Has(Query) && c.Query.Memory == 0,
		"query.memory defaults to 20% of the Go memory limit without the query role, and also covers reads for other nodes: set it if large rules need more")
	return notes, nil
}
