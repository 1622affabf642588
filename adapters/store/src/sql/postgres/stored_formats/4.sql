-- Who made each change, as far as is known.
ALTER TABLE steersman_log ADD COLUMN actor text NOT NULL DEFAULT '';
