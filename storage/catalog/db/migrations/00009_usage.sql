-- +goose Up

-- What tenants have used, by day.
CREATE TABLE usage (
    day      BIGINT NOT NULL,
    tenant   TEXT NOT NULL,
    part     TEXT NOT NULL,
    token    TEXT NOT NULL,
    value    TEXT NOT NULL,
    checksum BIGINT NOT NULL,
    PRIMARY KEY (day, tenant, part)
);
