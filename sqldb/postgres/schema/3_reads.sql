-- These functions are STABLE, so all of their statements share one snapshot.

CREATE OR REPLACE FUNCTION {fn}locate({key_parameters}) {result} LANGUAGE plpgsql STABLE {settings} AS $$
BEGIN
	IF NOT {alive} THEN
		{fail 'over'}
	END IF;
	SELECT * INTO e FROM {table}_entries WHERE {key};
	IF NOT FOUND THEN
		{fail 'gone'}
	END IF;
	e.value := NULL;
	IF p_space = 'lock' THEN
		tag := 'server';
		s := {server};
		RETURN NEXT;
		SELECT id INTO s FROM {table} WHERE name = convert_from(p_name, {encoding});
	END IF;
	tag := 'own';
	RETURN NEXT;
	SELECT * INTO e FROM {table}_entries WHERE space = p_space AND name = p_name AND revision < p_revision ORDER BY revision DESC LIMIT 1;
	IF FOUND THEN
		tag := 'ahead';
		RETURN NEXT;
	END IF;
END $$;

CREATE OR REPLACE FUNCTION {fn}get(p_space text, p_name bytea) {result} LANGUAGE plpgsql STABLE {settings} AS $$
BEGIN
	RETURN QUERY SELECT 'entry', r, NULL::bigint, NULL FROM {table}_entries r WHERE space = p_space AND name = p_name AND revision = 0;
END $$;

-- Returns the spaces that a listing covers. Reading them one by one avoids a scan of every work item's index entry.
CREATE OR REPLACE FUNCTION {fn}spaces() RETURNS SETOF text LANGUAGE plpgsql STABLE AS $$
DECLARE
	previous text := '';
BEGIN
	LOOP
		SELECT space INTO previous FROM {table}_entries WHERE space > previous AND space < '~record' ORDER BY space LIMIT 1;
		EXIT WHEN NOT FOUND;
		RETURN NEXT previous;
	END LOOP;
END $$;

CREATE OR REPLACE FUNCTION {fn}read(p_space text, p_from bytea, p_to bytea, p_limit bigint, p_one_lock boolean)
{result} LANGUAGE plpgsql STABLE {settings} AS $$
BEGIN
	tag := 'cursor';
	s := {fn}cursor();
	RETURN NEXT;
	IF p_one_lock THEN
		tag := 'server';
		s := {server};
		RETURN NEXT;
		tag := 'lease';
		SELECT id INTO s FROM {table} WHERE name = convert_from(p_from, {encoding});
		RETURN NEXT;
	END IF;
	RETURN QUERY SELECT * FROM {fn}expiries();
	IF p_space = '' THEN
		RETURN QUERY SELECT 'entry', r, NULL::bigint, {missing_session} FROM {table}_entries r
		WHERE space = ANY (ARRAY(SELECT {fn}spaces())) AND name >= p_from AND name < p_to ORDER BY space, name, revision;
	ELSE
		RETURN QUERY SELECT 'entry', r, NULL::bigint, {missing_session} FROM {table}_entries r
		WHERE space = p_space AND name >= p_from AND name < p_to ORDER BY name, revision LIMIT p_limit;
	END IF;
END $$;

CREATE OR REPLACE FUNCTION {fn}count(p_space text, p_from bytea, p_to bytea, p_limit bigint) {result} LANGUAGE plpgsql STABLE {settings} AS $$
BEGIN
	tag := 'count';
	SELECT count(*) INTO n FROM (
		SELECT FROM {table}_entries WHERE space = p_space AND name >= p_from AND name < p_to AND revision = 0 LIMIT p_limit) found;
	RETURN NEXT;
END $$;

CREATE OR REPLACE FUNCTION {fn}probe(p_keys text) {result} LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
	k record;
BEGIN
	tag := 'state';
	FOR k IN SELECT i, space, decode(name, 'hex') AS name, revision, id FROM {listed_keys} LOOP
		SELECT r.version, {missing_session}, (
			SELECT count(*) FROM (
				SELECT FROM {table}_entries WHERE space = k.space AND name = k.name AND revision < k.revision LIMIT {max_ahead}) ahead)
		INTO e.version, s, n FROM {table}_entries r WHERE space = k.space AND name = k.name AND revision = k.revision AND id = k.id;
		IF FOUND THEN
			e.revision := k.i;
			RETURN NEXT;
		END IF;
	END LOOP;
	RETURN QUERY SELECT * FROM {fn}expiries();
END $$;

CREATE OR REPLACE FUNCTION {fn}changes(p_space text, p_from bytea, p_to bytea, p_cursor text, p_limit bigint)
{result} LANGUAGE plpgsql STABLE {settings} AS $$
DECLARE
	v_now timestamptz := clock_timestamp();
	seen txid_snapshot := split_part(p_cursor, ' ', 1);
BEGIN
	s := {fn}cursor();
	-- The cursor is invalid if changes after it may have been pruned, after a restart, failover or restore, and on a
	-- standby, whose snapshots do not list the running transactions.
	IF split_part(s, ' ', 2)::bigint - split_part(p_cursor, ' ', 2)::bigint NOT BETWEEN 0 AND 20000000
		OR split_part(s, ' ', 3) <> split_part(p_cursor, ' ', 3) OR pg_is_in_recovery() THEN
		{fail 'outdated'}
	END IF;
	tag := 'cursor';
	RETURN NEXT;
	RETURN QUERY SELECT * FROM {fn}expiries();
	RETURN QUERY SELECT kind, entry, (EXTRACT(EPOCH FROM v_now - logged_at) * 1000000)::bigint, NULL FROM (
		SELECT * FROM {table}_changes WHERE xid >= txid_snapshot_xmax(seen) AND xid < txid_snapshot_xmax(txid_current_snapshot())
		UNION ALL
		SELECT * FROM {table}_changes WHERE xid = ANY (ARRAY(SELECT txid_snapshot_xip(seen)))
	) unseen
	WHERE (p_space = (entry).space OR p_space = '' AND (entry).space <> '~record')
		AND (entry).name >= p_from AND (entry).name < p_to ORDER BY revision LIMIT p_limit;
END $$;
