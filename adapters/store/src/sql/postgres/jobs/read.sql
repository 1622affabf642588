-- Reads part of the queue $1/$2 from one snapshot. The first column says what each row is: 0 for the queue's state, 1 for
-- a job that was selected by ID ($3) or because it is running ($5), and 2 for one of the first $6 jobs that are due.
-- The state's row has its version in `sequence`, the next due time in `run_at`, and the current time in `changed_at`.
WITH RECURSIVE ranks (rank) AS (
    -- Jumps from one priority to the next, so that a million delayed jobs don't slow down the search for due ones.
    (SELECT -priority FROM steersman_job WHERE namespace = $1 AND queue = $2 AND state = 'queued' AND $6 > 0
        ORDER BY -priority LIMIT 1)
    UNION ALL
    SELECT (SELECT -priority FROM steersman_job WHERE namespace = $1 AND queue = $2 AND state = 'queued' AND -priority > rank
        ORDER BY -priority LIMIT 1)
    FROM ranks WHERE rank IS NOT NULL
)
SELECT 0::smallint, '' COLLATE "C", '' COLLATE "C", 0::smallint,
    (SELECT min(next.run_at) FROM ranks, LATERAL (
        SELECT run_at FROM steersman_job
        WHERE namespace = $1 AND queue = $2 AND state = 'queued' AND -priority = rank AND run_at > statement_timestamp()
        ORDER BY run_at LIMIT 1) AS next),
    coalesce(queue.version, 0), statement_timestamp(), statement_timestamp(), false, queue.state, NULL::text
FROM (SELECT) AS one LEFT JOIN steersman_job_queue AS queue ON queue.namespace = $1 AND queue.name = $2
UNION ALL
SELECT 1::smallint, id, state, priority, run_at, sequence, submitted_at, changed_at, is_keyed, details,
    CASE WHEN $4 THEN parameters END
FROM steersman_job WHERE id = ANY($3) AND queue = $2 AND namespace = $1
UNION ALL
SELECT 1::smallint, id, state, priority, run_at, sequence, submitted_at, changed_at, is_keyed, details, NULL
FROM steersman_job WHERE $5 AND namespace = $1 AND queue = $2 AND state = 'running'
UNION ALL
-- A lateral join is always a nested loop, so the rows arrive in the order of the ranks.
(SELECT 2::smallint, due.* FROM ranks, LATERAL (
    SELECT id, state, priority, run_at, sequence, submitted_at, changed_at, is_keyed, details, parameters
    FROM steersman_job
    WHERE namespace = $1 AND queue = $2 AND state = 'queued' AND -priority = rank AND run_at <= statement_timestamp()
    ORDER BY run_at, sequence, id LIMIT $6) AS due
LIMIT $6)
