-- A role that may acquire leases must also see freezes, so new objects inherit the lock table's grants.
DO $$
DECLARE
	new_objects regclass[] := current_setting('lockctl.new_objects');
	heir record;
	object regclass;
	routine regprocedure;
BEGIN
	FOR heir IN
		SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS name, array_agg(privilege_type) @> '{INSERT,UPDATE}' AS writes
		FROM pg_class, aclexplode(COALESCE(relacl, acldefault('r', relowner)))
		WHERE oid = '{table}'::regclass AND cardinality(new_objects) > 0
		GROUP BY grantee HAVING bool_or(privilege_type = 'SELECT')
	LOOP
		FOREACH object IN ARRAY new_objects LOOP
			EXECUTE format('GRANT %s ON %s TO %s', CASE
				WHEN NOT heir.writes THEN 'SELECT'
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

-- Without a replica identity, a publication makes every DELETE fail. This statement blocks clients, so it comes last, and
-- fails instead of waiting for a dump.
SET LOCAL lock_timeout = '500ms';
DO $$ BEGIN
	IF (SELECT relreplident FROM pg_class WHERE oid = '{table}_changes'::regclass) = 'd' THEN
		ALTER TABLE {table}_changes REPLICA IDENTITY FULL;
	END IF;
END $$;
