-- The key by which all Secrets of the log are sealed. None: some may be plain.
ALTER TABLE steersman_head ADD COLUMN key text NOT NULL DEFAULT '';
