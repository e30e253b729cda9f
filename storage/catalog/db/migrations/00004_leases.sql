-- +goose Up

-- Who may do what alone in a cluster, and until when.
CREATE TABLE leases (
    name       TEXT   PRIMARY KEY NOT NULL,
    holder     TEXT   NOT NULL,
    fence      BIGINT NOT NULL,
    expires_at BIGINT NOT NULL
);
