-- Who made each change, as far as is known.
ALTER TABLE log ADD COLUMN actor TEXT NOT NULL DEFAULT '';
