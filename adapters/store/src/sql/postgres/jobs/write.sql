-- Writes changes to the queue $1/$2, and returns a row if they were applied. If there is a new state ($4), that happens
-- only if the stored version is still $3. Each job has an operation: 0 to insert it, 1 to update it, or 2 to replace it.
WITH new_state AS (
    INSERT INTO steersman_job_queue AS queue SELECT $1, $2, $3 + 1, $4 WHERE $4 IS NOT NULL
    ON CONFLICT (namespace, name) DO UPDATE SET version = excluded.version, state = excluded.state WHERE queue.version = $3
    RETURNING 1
), applies AS (
    SELECT WHERE $4 IS NULL OR EXISTS (SELECT FROM new_state)
), job AS NOT MATERIALIZED (
    SELECT operation, id, state, priority, sequence, is_keyed, details, parameters,
        timestamptz 'epoch' + run_at * interval '1 microsecond' AS run_at,
        timestamptz 'epoch' + submitted_at * interval '1 microsecond' AS submitted_at,
        timestamptz 'epoch' + changed_at * interval '1 microsecond' AS changed_at
    FROM unnest($5::smallint[], $6::text[], $7::text[], $8::smallint[], $9::bigint[], $10::bigint[], $11::bigint[],
        $12::bigint[], $13::boolean[], $14::text[], $15::text[])
        AS job (operation, id, state, priority, run_at, sequence, submitted_at, changed_at, is_keyed, details, parameters)
    WHERE EXISTS (SELECT FROM applies)
), inserted AS (
    INSERT INTO steersman_job
    SELECT $1, $2, id, parameters, priority, run_at, is_keyed, sequence, state, submitted_at, changed_at, details
    FROM job WHERE operation = 0
), updated AS (
    -- The subquery makes PostgreSQL look up each job by its key, even if the plan was made while the table was empty.
    UPDATE steersman_job AS stored
    SET state = job.state, run_at = job.run_at, changed_at = job.changed_at, details = job.details
    FROM job, LATERAL (SELECT ctid FROM steersman_job WHERE id = job.id COLLATE "C" AND queue = $2 AND namespace = $1 LIMIT 1) AS found
    WHERE operation = 1 AND stored.ctid = found.ctid
), replaced AS (
    INSERT INTO steersman_job
    SELECT $1, $2, id, parameters, priority, run_at, is_keyed, sequence, state, submitted_at, changed_at, details
    FROM job WHERE operation = 2
    ON CONFLICT (id, queue, namespace) DO UPDATE SET parameters = excluded.parameters, priority = excluded.priority,
        run_at = excluded.run_at, is_keyed = excluded.is_keyed, sequence = excluded.sequence, state = excluded.state,
        submitted_at = excluded.submitted_at, changed_at = excluded.changed_at, details = excluded.details
), deleted AS (
    DELETE FROM steersman_job WHERE id = ANY($16) AND queue = $2 AND namespace = $1 AND EXISTS (SELECT FROM applies)
)
SELECT (SELECT count(pg_notify($17, payload)) FROM unnest($18::text[]) AS payload) FROM applies
