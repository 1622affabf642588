-- Other programs insert into steersman_job directly, so the names and defaults of its first seven columns are public.
CREATE TABLE steersman_job (
    namespace text COLLATE "C" NOT NULL DEFAULT 'default',
    queue text COLLATE "C" NOT NULL,
    id text COLLATE "C" NOT NULL
        DEFAULT to_hex((extract(epoch FROM clock_timestamp()) * 1000000)::bigint) || right(gen_random_uuid()::text, 10),
    parameters text NOT NULL DEFAULT 'null',
    priority smallint NOT NULL DEFAULT 0,
    run_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    -- True if the ID is an idempotency key, so that the job is kept for all of keep_for.
    is_keyed boolean NOT NULL DEFAULT false,
    sequence bigint NOT NULL DEFAULT 0,
    state text COLLATE "C" NOT NULL DEFAULT 'queued',
    submitted_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    changed_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    -- The history of the job's runs, as JSON.
    details text NOT NULL DEFAULT '{}',
    -- The ID comes first, so that no query for a whole queue is ever planned on this index.
    PRIMARY KEY (id, queue, namespace),
    CONSTRAINT names_are_lowercase_letters_digits_and_dashes CHECK (
        (namespace || queue || id) !~ '[^-a-z0-9.]' AND strpos(queue, '.') = 0 AND octet_length(id) BETWEEN 1 AND 200
        AND octet_length(queue) BETWEEN 1 AND 32 AND octet_length(namespace) BETWEEN 1 AND 63
    ),
    CONSTRAINT parameters_are_at_most_64_kib CHECK (octet_length(parameters) <= 65536),
    CONSTRAINT priority_is_between_minus_128_and_127 CHECK (priority BETWEEN -128 AND 127),
    CONSTRAINT run_at_is_a_real_time CHECK (run_at BETWEEN '1970-01-01 00:00+00' AND '2200-01-01 00:00+00')
)
-- Each claim has to skip the index entries of the jobs before it until they are vacuumed, however long the queue is.
WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 20000, vacuum_index_cleanup = on);
-- Parameters are read once and soon deleted, so compressing them costs more than it saves.
ALTER TABLE steersman_job ALTER parameters SET STORAGE EXTERNAL;

CREATE INDEX steersman_job_queued ON steersman_job (namespace, queue, (-priority), run_at, sequence, id)
    WHERE state = 'queued';
CREATE INDEX steersman_job_started ON steersman_job (namespace, queue, state, is_keyed, changed_at, id)
    WHERE state <> 'queued';

-- Each queue's options and leases, as JSON. A write applies only if the version is still the one that was read.
CREATE TABLE steersman_job_queue (
    namespace text COLLATE "C" NOT NULL,
    name text COLLATE "C" NOT NULL,
    version bigint NOT NULL,
    state text NOT NULL,
    PRIMARY KEY (namespace, name)
) WITH (fillfactor = 10);

-- Wakes the hosts when another program inserts jobs. The hosts announce their own changes themselves.
CREATE OR REPLACE FUNCTION steersman_job_inserted() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_notify('steersman_jobs_' || md5(TG_TABLE_SCHEMA), concat_ws(' ', '-', namespace, queue))
    FROM (SELECT DISTINCT namespace, queue FROM inserted) AS queues;
    RETURN NULL;
END $$;
CREATE TRIGGER steersman_job_inserted AFTER INSERT ON steersman_job REFERENCING NEW TABLE AS inserted FOR EACH STATEMENT
    WHEN (current_setting('steersman.is_host', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION steersman_job_inserted();

-- These tables have a format of their own. Servers that don't know them can still share the database.
COMMENT ON TABLE steersman_job_queue IS 'format 1';
