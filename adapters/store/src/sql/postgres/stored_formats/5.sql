-- For which request of a client it was the last change, by a number that the client has drawn. 0: for none.
ALTER TABLE steersman_log ADD COLUMN request bigint NOT NULL DEFAULT 0;
