-- +goose Up

-- Identifies the label fields that an Iceberg-compatible file was written with. 0 for other files.
ALTER TABLE files ADD COLUMN field_set BIGINT NOT NULL DEFAULT 0;

-- The field ID and column name of each label in a tenant's Iceberg-compatible files.
CREATE TABLE label_fields (
    tenant      TEXT   NOT NULL,
    field_id    BIGINT NOT NULL,
    label       TEXT   NOT NULL,
    column_name TEXT   NOT NULL,
    changed     BIGINT NOT NULL,
    PRIMARY KEY (tenant, field_id)
);

-- One row: the totals of label_fields.
CREATE TABLE label_fields_state (
    id        BIGINT PRIMARY KEY NOT NULL,
    version   BIGINT NOT NULL,
    row_count BIGINT NOT NULL,
    digest    BIGINT NOT NULL,
    checksum  BIGINT NOT NULL
);
INSERT INTO label_fields_state (id, version, row_count, digest, checksum) VALUES (1, 0, 0, 0, 1617208186);
