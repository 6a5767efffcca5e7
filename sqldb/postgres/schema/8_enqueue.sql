-- Batches of work items that open transactions of the application have enqueued. The table has no key, so an insert blocks no
-- other. No row outlives its transaction, so the table can be unlogged, which also keeps it out of publications.
CREATE UNLOGGED TABLE IF NOT EXISTS {table}_staged (
	items       text  NOT NULL, -- as for the function put; "shared" marks a name that other clients may write
	payload     bytea NOT NULL,
	deferred_at timestamptz -- identifies the statement that last fired the trigger
);

-- Moves a staged batch into its queue during the commit. It finds the row by ctid, because a scan would make SERIALIZABLE
-- producers conflict.
CREATE OR REPLACE FUNCTION {fn}publish() RETURNS trigger LANGUAGE plpgsql {settings} SET enable_tidscan = on AS $$
DECLARE
	setting text := 'lockctl.stripes_' || TG_RELID;
	stripes integer[] := COALESCE(NULLIF(current_setting(setting, true), ''), '{}');
	payload bytea;
	names bytea[];
	items bytea[];
BEGIN
	-- The first call in a statement only collects the stripes, and defers the trigger again. The transaction then locks the
	-- stripes of all batches in order, after the application's deferred constraints, and never in SET CONSTRAINTS ALL IMMEDIATE.
	IF NEW.deferred_at IS DISTINCT FROM statement_timestamp() THEN
		stripes := ARRAY(SELECT unnest(stripes) UNION
			SELECT {fn}stripe(decode(name, 'hex')) FROM json_to_recordset(NEW.items::json) AS (name text, shared boolean) WHERE shared ORDER BY 1);
		EXECUTE format('SET LOCAL %s = %L', setting, stripes);
		SET CONSTRAINTS {table}_publish DEFERRED;
		UPDATE {table}_staged SET deferred_at = statement_timestamp() WHERE ctid = NEW.ctid;
		RETURN NULL;
	END IF;

	payload := NEW.payload || ''; -- detoasts it once
	SELECT array_agg(decode(name, 'hex')), array_agg(substring(payload FROM start FOR size)) INTO names, items
	FROM json_to_recordset(NEW.items::json) AS (name text, start integer, size integer)
	WHERE '{table}_by_session'::regclass IS NOT NULL; -- fails during a restore
	DELETE FROM {table}_staged WHERE ctid = NEW.ctid;
	PERFORM count(pg_advisory_xact_lock({lock_class}, stripe)) FROM unnest(stripes) stripe;
	BEGIN
		PERFORM {fn}insert(names, items);
	EXCEPTION WHEN unique_violation THEN
		FOR i IN 1..cardinality(names) LOOP
			IF current_setting('transaction_isolation') = 'read committed' THEN -- much cheaper than an exception
				CONTINUE WHEN EXISTS (SELECT FROM {table}_entries WHERE space = 'item' AND name = names[i] AND revision = 0);
			END IF;
			BEGIN
				PERFORM {fn}insert(names[i:i], items[i:i]);
			EXCEPTION WHEN unique_violation THEN -- the queue has this ID
			END;
		END LOOP;
	END;
	RETURN NULL;
END $$;

DO $$ BEGIN
	IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = '{table}_staged'::regclass AND tgfoid = '{fn}publish'::regproc) THEN
		CREATE CONSTRAINT TRIGGER {table}_publish AFTER INSERT OR UPDATE ON {table}_staged INITIALLY DEFERRED
		FOR EACH ROW EXECUTE FUNCTION {fn}publish();
	END IF;
	IF EXISTS (SELECT FROM pg_trigger WHERE tgrelid = '{table}_staged'::regclass AND tgfoid = '{fn}publish'::regproc AND tgenabled <> 'A') THEN
		ALTER TABLE {table}_staged ENABLE ALWAYS TRIGGER {table}_publish, ALTER items SET STORAGE EXTERNAL, ALTER payload SET STORAGE EXTERNAL;
	END IF;
END $$;
