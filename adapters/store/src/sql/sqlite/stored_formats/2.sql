-- The key by which all Secrets of the log are sealed. None: some may be plain, here and in pages that were freed.
ALTER TABLE head ADD COLUMN key TEXT NOT NULL DEFAULT '';
