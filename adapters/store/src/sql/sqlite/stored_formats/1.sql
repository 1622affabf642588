-- One row: the oldest revision that can be read, when it was decided (microseconds since the Unix epoch), and the controllers'
-- term.
CREATE TABLE head (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    oldest INTEGER NOT NULL,
    time INTEGER NOT NULL,
    term INTEGER NOT NULL
) STRICT;
INSERT INTO head VALUES (1, 0, 0, 0);

-- One row for each change: the object as JSON, or NULL when it was removed. Up to the oldest revision only the newest of each
-- object is needed; the others go in time.
CREATE TABLE log (
    revision INTEGER PRIMARY KEY,
    time INTEGER NOT NULL,
    kind TEXT NOT NULL,
    namespace TEXT NOT NULL,
    name TEXT NOT NULL,
    object TEXT
) STRICT;
