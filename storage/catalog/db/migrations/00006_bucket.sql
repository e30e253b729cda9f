-- +goose Up

-- What is noted of the bucket that the files are in, by name.
CREATE TABLE bucket (
    name  TEXT PRIMARY KEY NOT NULL,
    value TEXT NOT NULL
);
