-- A role that may acquire leases must also see freezes, so it gets the new objects. A role that may only read the lock table
-- does not, because they contain values and work items.
DO $$
DECLARE
	new_objects regclass[] := current_setting('lockctl.new_objects');
	heir record;
	object regclass;
	routine regprocedure;
BEGIN
	FOR heir IN
		SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS name
		FROM pg_class, aclexplode(COALESCE(relacl, acldefault('r', relowner)))
		WHERE oid = '{table}'::regclass AND cardinality(new_objects) > 0
		GROUP BY grantee HAVING array_agg(privilege_type) @> '{SELECT,INSERT,UPDATE}'
	LOOP
		FOREACH object IN ARRAY new_objects LOOP
			EXECUTE format('GRANT %s ON %s TO %s', CASE
				WHEN object = '{table}_revision'::regclass THEN 'SELECT, USAGE, UPDATE'
				ELSE 'SELECT, INSERT, UPDATE, DELETE' END, object, heir.name);
		END LOOP;
		FOR routine IN SELECT oid FROM pg_proc
			WHERE pronamespace = (SELECT relnamespace FROM pg_class WHERE oid = '{table}'::regclass)
				AND starts_with(proname::text, lower('{fn}')) AND NOT has_function_privilege('public', oid, 'EXECUTE')
		LOOP
			EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', routine, heir.name);
		END LOOP;
	END LOOP;
END $$;

-- The existing functions call those that an upgrade adds, so their users need both.
DO $$
DECLARE
	old oid[] := current_setting('lockctl.old_functions');
	statement text;
BEGIN
	FOR statement IN
		SELECT DISTINCT format('GRANT EXECUTE ON FUNCTION %s TO %s', added.oid::regprocedure,
			CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
		FROM pg_proc existing JOIN pg_proc added USING (pronamespace), aclexplode(COALESCE(existing.proacl, acldefault('f', existing.proowner)))
		WHERE existing.oid = '{fn}expiries'::regproc AND existing.oid = ANY (old) AND added.oid <> ALL (old)
			AND starts_with(added.proname::text, lower('{fn}')) AND NOT has_function_privilege('public', added.oid, 'EXECUTE')
	LOOP
		EXECUTE statement;
	END LOOP;
END $$;

-- If an administrator upgrades the schema, its owner must still be able to run the next upgrade.
DO $$
DECLARE
	old oid[] := current_setting('lockctl.old_functions');
	statement text;
BEGIN
	FOR statement IN
		SELECT format('ALTER FUNCTION %s OWNER TO %s', added.oid::regprocedure, existing.proowner::regrole)
		FROM pg_proc existing JOIN pg_proc added USING (pronamespace)
		WHERE existing.oid = '{fn}expiries'::regproc AND added.oid <> ALL (old) AND added.proowner <> existing.proowner
			AND starts_with(added.proname::text, lower('{fn}'))
		UNION ALL
		SELECT format('ALTER TABLE %s OWNER TO %s', added.oid::regclass, existing.relowner::regrole)
		FROM pg_class existing, pg_class added
		WHERE existing.oid = '{table}_entries'::regclass AND added.relowner <> existing.relowner
			AND added.oid = ANY (current_setting('lockctl.new_objects')::regclass[])
	LOOP
		EXECUTE statement;
	END LOOP;
EXCEPTION WHEN insufficient_privilege THEN -- the owner may not create objects, so it could not upgrade anyway
END $$;

-- The remaining statements block clients, so they come last, and fail instead of waiting for a dump.
SET LOCAL lock_timeout = '500ms';

-- While the functions of version 1 were back in place, they changed items without updating the indexed columns.
DO $$ BEGIN
	IF current_setting('lockctl.downgraded')::boolean THEN
		PERFORM count({fn}lock(stripe)) FROM generate_series(0, 127) stripe;
		UPDATE {table}_entries SET lease = '', updates = 0
		WHERE space = 'item' AND lease <> '' AND (lease, updates, token) <> (SELECT * FROM {fn}sort_key(name, version, value, NULL));
	END IF;
END $$;

-- A transaction cannot build an index concurrently, so it indexes only a table that takes a fraction of a second.
DO $$ BEGIN
	IF to_regclass('{table}_by_order') IS NULL AND pg_relation_size('{table}_entries') <= 32 << 20 THEN
		CREATE INDEX {item_index};
	ELSIF NOT {has_item_index} THEN
		RAISE WARNING 'work queues are slow until you build the index {table}_by_order' USING HINT = format(
			$hint$Run these statements one at a time: SET search_path = %s; DROP INDEX CONCURRENTLY IF EXISTS {table}_by_order; CREATE INDEX CONCURRENTLY {item_index};$hint$,
			current_setting('search_path'));
	END IF;
END $$;

-- Without a replica identity, a publication makes every DELETE fail.
DO $$ BEGIN
	IF (SELECT relreplident FROM pg_class WHERE oid = '{table}_changes'::regclass) = 'd' THEN
		ALTER TABLE {table}_changes REPLICA IDENTITY FULL;
	END IF;
END $$;
