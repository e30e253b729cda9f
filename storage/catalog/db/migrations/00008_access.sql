-- +goose Up

-- Who may ask: settings of tenants, and tokens, as JSON by name.
CREATE TABLE access (
    name  TEXT PRIMARY KEY NOT NULL,
    value TEXT NOT NULL
);

-- One row: what the rows of access must add up to.
CREATE TABLE access_state (
    id        BIGINT PRIMARY KEY NOT NULL,
    version   BIGINT NOT NULL,
    row_count BIGINT NOT NULL,
    digest    BIGINT NOT NULL,
    checksum  BIGINT NOT NULL
);
INSERT INTO access_state (id, version, row_count, digest, checksum) VALUES (1, 0, 0, 0, 1617208186);
