-- +goose Up

-- Rule groups that tenants manage through the API. The definition is YAML.
CREATE TABLE rule_groups (
    tenant     TEXT NOT NULL,
    namespace  TEXT NOT NULL,
    name       TEXT NOT NULL,
    definition TEXT NOT NULL,
    PRIMARY KEY (tenant, namespace, name)
);

-- One row: the totals of rule_groups.
CREATE TABLE rule_groups_state (
    id        BIGINT PRIMARY KEY NOT NULL,
    version   BIGINT NOT NULL,
    row_count BIGINT NOT NULL,
    digest    BIGINT NOT NULL,
    checksum  BIGINT NOT NULL
);
INSERT INTO rule_groups_state (id, version, row_count, digest, checksum) VALUES (1, 0, 0, 0, 1617208186);

-- The last completed evaluation of each rule group, including groups from rule files.
CREATE TABLE rule_checkpoints (
    id       TEXT PRIMARY KEY NOT NULL,
    tenant   TEXT   NOT NULL,
    slot     BIGINT NOT NULL,
    state    TEXT   NOT NULL,
    checksum BIGINT NOT NULL
);
CREATE INDEX rule_checkpoints_tenant ON rule_checkpoints (tenant);
