-- +goose Up

-- What the holder of a lease tells others of itself.
ALTER TABLE leases ADD COLUMN about TEXT NOT NULL DEFAULT '';
