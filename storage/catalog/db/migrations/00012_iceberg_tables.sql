-- +goose Up

-- The current snapshot of each Iceberg table.
CREATE TABLE iceberg_tables (
    id          TEXT PRIMARY KEY NOT NULL,
    metadata    TEXT   NOT NULL DEFAULT '',
    fingerprint TEXT   NOT NULL DEFAULT '',
    version     BIGINT NOT NULL DEFAULT 0,
    requested   BIGINT NOT NULL DEFAULT 0,
    status      TEXT   NOT NULL DEFAULT ''
);

-- The objects of current, upcoming and recently replaced snapshots.
CREATE TABLE iceberg_objects (
    name       TEXT PRIMARY KEY NOT NULL,
    table_id   TEXT   NOT NULL,
    note       TEXT   NOT NULL,
    published  BIGINT NOT NULL,
    retired_at BIGINT NOT NULL
);
CREATE INDEX iceberg_objects_retired ON iceberg_objects (retired_at, table_id);
