-- Several servers write. None holds the tables any more: who has committed what is known by a number that each start draws.
ALTER TABLE steersman_head DROP COLUMN holder;
ALTER TABLE steersman_log ADD COLUMN writer bigint NOT NULL DEFAULT 0;

-- One row: who leads the controllers (the number of its start, its name, and where its API is), in which term, until when unless it
-- says so again, and the newest entry of the log below.
CREATE TABLE steersman_leader (
    one smallint PRIMARY KEY CHECK (one = 1),
    term bigint NOT NULL,
    id bigint NOT NULL,
    name text NOT NULL,
    address text NOT NULL,
    until timestamptz NOT NULL,
    entry bigint NOT NULL
);
INSERT INTO steersman_leader SELECT 1, term, 0, '', '', '-infinity', 0 FROM steersman_head;

-- The servers, and when each was last there.
CREATE TABLE steersman_server (
    id bigint PRIMARY KEY,
    name text NOT NULL,
    address text NOT NULL,
    seen timestamptz NOT NULL
);

-- What the servers agree on beside the objects: JSON.
CREATE TABLE steersman_entry (
    number bigint PRIMARY KEY,
    term bigint NOT NULL,
    data text NOT NULL
);
