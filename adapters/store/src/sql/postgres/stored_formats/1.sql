-- One row: the format, the newest revision, the oldest that can be read, when it was decided (microseconds since the Unix epoch),
-- the controllers' term, and the server that may write.
CREATE TABLE steersman_head (
    one smallint PRIMARY KEY CHECK (one = 1),
    format bigint NOT NULL,
    revision bigint NOT NULL,
    oldest bigint NOT NULL,
    time bigint NOT NULL,
    term bigint NOT NULL,
    holder text NOT NULL
);
INSERT INTO steersman_head VALUES (1, 0, 0, 0, 0, 0, '');

-- One row for each change: the object as JSON, or NULL when it was removed. Up to the oldest revision only the newest of each
-- object is needed; the others go in time.
CREATE TABLE steersman_log (
    revision bigint PRIMARY KEY,
    time bigint NOT NULL,
    kind text NOT NULL,
    namespace text NOT NULL,
    name text NOT NULL,
    object text
);
