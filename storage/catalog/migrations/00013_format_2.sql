-- +goose Up

-- Format version 2 changes no table. Binaries that cannot read it reject this schema version.
SELECT 1;
