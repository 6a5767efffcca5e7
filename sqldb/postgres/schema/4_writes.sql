CREATE OR REPLACE FUNCTION {fn}renew(p_session text, p_ttl bigint) {result} LANGUAGE plpgsql {settings} AS $$
DECLARE
	v_ttl interval := p_ttl * interval '1 microsecond';
	v_now timestamptz;
	v_before timestamptz;
	v_expires timestamptz;
BEGIN
	{require_read_committed}
	PERFORM pg_advisory_xact_lock({session_lock});
	v_now := clock_timestamp();
	SELECT expires_at, GREATEST(LEAST(expires_at, v_now + ttl), v_now + v_ttl) INTO v_before, v_expires FROM {table}_sessions
	WHERE id = p_session AND expires_at > v_now FOR NO KEY UPDATE; -- an operator's statement takes no advisory lock
	IF NOT FOUND THEN
		{fail 'over'}
	END IF;
	-- In seconds, because an interval's days can have 23 hours.
	UPDATE {table}_sessions SET ttl = make_interval(secs => date_part('epoch', v_expires - v_now)), expires_at = v_expires WHERE id = p_session;
	FOR e IN SELECT * FROM {table}_entries WHERE session = p_session AND lease <> '' ORDER BY name LOOP
		UPDATE {table} SET expires_at = GREATEST(expires_at, v_expires) WHERE name = convert_from(e.name, {encoding}) AND id = e.lease;
		IF FOUND AND v_expires < v_before THEN -- the clock was set back
			UPDATE {table} SET expires_at = GREATEST(v_expires, (
				SELECT max(owner.expires_at) FROM {table}_entries m JOIN {table}_sessions owner ON owner.id = m.session
				WHERE space = 'lock' AND m.name = e.name AND lease = e.lease))
			WHERE name = convert_from(e.name, {encoding});
		END IF;
		CONTINUE WHEN FOUND;
		RETURN QUERY SELECT 'lost', r, NULL::bigint, NULL FROM {table}_entries r WHERE session = p_session AND id = e.id; -- unless it has just left
	END LOOP;
	e := NULL;
	tag := 'owned';
	FOR e.space, e.name, e.revision, e.id IN SELECT space, name, revision, id FROM {table}_entries WHERE session = p_session LOOP
		RETURN NEXT;
	END LOOP;
	tag := 'renewed';
	s := {server};
	n := EXISTS (SELECT FROM {table}_entries WHERE space = 'inbox' AND name = convert_to(p_session, 'UTF8'))::integer;
	RETURN NEXT;
	RETURN QUERY SELECT * FROM {fn}expiries();
END $$;

CREATE OR REPLACE FUNCTION {fn}end(p_session text, p_if_expired boolean) {result} LANGUAGE plpgsql {settings} AS $$
DECLARE
	batch {table}_entries[];
	r record;
BEGIN
	{require_read_committed}
	PERFORM pg_advisory_xact_lock({session_lock});
	tag := 'done';
	n := 0;
	IF p_if_expired AND {alive} THEN
		RETURN NEXT;
		RETURN;
	END IF;
	UPDATE {table}_sessions SET expires_at = 'epoch' WHERE id = p_session AND expires_at > 'epoch';
	batch := ARRAY(SELECT m FROM {table}_entries m WHERE session = p_session LIMIT 500);
	FOR r IN SELECT DISTINCT {fn}stripe(name) AS stripe FROM unnest(batch) ORDER BY 1 LOOP
		PERFORM {fn}lock(r.stripe);
	END LOOP;
	FOR r IN SELECT space, name, revision, id FROM unnest(batch) ORDER BY name, revision DESC LOOP
		n := n + {fn}remove(r.space, r.name, r.revision, r.id, 'expire', false)::integer;
	END LOOP;
	IF EXISTS (SELECT FROM {table}_entries WHERE session = p_session) THEN
		tag := 'more';
	ELSE
		DELETE FROM {table}_lanes WHERE session = p_session;
		DELETE FROM {table}_sessions WHERE id = p_session;
	END IF;
	RETURN NEXT;
END $$;

CREATE OR REPLACE FUNCTION {fn}enter(p_session text, p_lane bigint, p_sequence bigint, p_space text, p_name bytea,
	p_id text, p_value bytea, p_quiet boolean, p_register_space text, p_register_old bigint, p_register_value bytea)
{result} LANGUAGE plpgsql {settings} AS $$
DECLARE
	owner {table}_sessions;
	ahead {table}_entries;
	acquired record;
BEGIN
	PERFORM pg_advisory_xact_lock_shared({session_lock});
	PERFORM {fn}lock({fn}stripe(p_name));
	SELECT * INTO owner FROM {table}_sessions WHERE id = p_session AND expires_at > clock_timestamp();
	IF NOT FOUND THEN
		{fail 'over'}
	END IF;
	IF p_register_space IS NOT NULL THEN -- a lost race should not write
		IF NOT EXISTS (SELECT FROM {table}_entries WHERE space = p_register_space AND name = p_name AND revision = 0 AND version = p_register_old)
			AND NOT EXISTS (SELECT FROM {table}_entries WHERE session = p_session AND id = p_id) THEN
			{fail 'conflict'}
		END IF;
	END IF;
	INSERT INTO {table}_lanes AS l VALUES (p_session, p_lane, p_sequence)
	ON CONFLICT (session, lane) DO UPDATE SET sequence = p_sequence WHERE l.sequence < p_sequence;
	IF NOT FOUND THEN
		SELECT revision INTO n FROM {table}_entries WHERE session = p_session AND id = p_id;
		IF NOT FOUND THEN
			{fail 'duplicate'}
		END IF;
		RETURN QUERY SELECT * FROM {fn}locate(p_session, p_space, p_name, n, p_id);
		RETURN;
	END IF;

	SELECT * INTO ahead FROM {table}_entries WHERE space = p_space AND name = p_name ORDER BY revision DESC LIMIT 1;
	IF FOUND AND p_register_space IS NOT NULL THEN
		{fail 'occupied'}
	END IF;
	n := {fn}revision();
	e := ROW(p_space, p_name, n, p_id, n, 0, p_session, '', 0, p_value, clock_timestamp());
	IF p_space = 'lock' THEN
		acquired := {fn}acquire(e, ahead.token, owner.expires_at);
		e := acquired.e;
		s := acquired.lease_id;
	END IF;
	INSERT INTO {table}_entries VALUES (e.*);
	PERFORM {fn}log('put', e, CASE WHEN NOT p_quiet THEN '+' END);
	IF p_register_space IS NOT NULL THEN
		PERFORM {fn}write(p_register_space, p_name, p_register_old, e.revision, e.created_at, p_register_value, true);
	END IF;
	tag := 'own';
	n := 1;
	e.value := NULL;
	RETURN NEXT;
	IF ahead.id IS NOT NULL THEN
		tag := 'ahead';
		e := ahead;
		RETURN NEXT;
	END IF;
END $$;

CREATE OR REPLACE FUNCTION {fn}join({key_parameters}) {result} LANGUAGE plpgsql {settings} AS $$
DECLARE
	v_expires timestamptz;
	stored {table}_entries;
	acquired record;
BEGIN
	PERFORM pg_advisory_xact_lock_shared({session_lock});
	PERFORM {fn}lock({fn}stripe(p_name));
	SELECT expires_at INTO v_expires FROM {table}_sessions WHERE id = p_session AND expires_at > clock_timestamp();
	IF NOT FOUND THEN
		{fail 'over'}
	END IF;
	SELECT * INTO stored FROM {table}_entries WHERE {key};
	IF NOT FOUND THEN
		{fail 'gone'}
	END IF;
	acquired := {fn}acquire(stored, stored.token, v_expires);
	e := acquired.e;
	IF e.lease = '' OR e.lease IS DISTINCT FROM acquired.lease_id THEN
		{fail 'taken'}
	END IF;
	IF e.lease <> stored.lease THEN
		UPDATE {table}_entries SET lease = e.lease, token = e.token WHERE {key};
		PERFORM {fn}log('put', e, '+');
	END IF;
	tag := 'own';
	RETURN NEXT;
END $$;

CREATE OR REPLACE FUNCTION {fn}update({key_parameters}, p_sequence bigint, p_value bytea) {result} LANGUAGE plpgsql {settings} AS $$
BEGIN
	PERFORM {fn}lock({fn}stripe(p_name));
	IF NOT {alive} THEN
		{fail 'over'}
	END IF;
	SELECT * INTO e FROM {table}_entries WHERE {key};
	IF NOT FOUND THEN
		{fail 'gone'}
	END IF;
	IF e.updates < p_sequence THEN
		UPDATE {table}_entries SET version = {fn}revision(), updates = p_sequence, value = p_value WHERE {key} RETURNING * INTO e;
		PERFORM {fn}log('put', e, '~' || p_id);
		IF e.lease <> '' AND NOT EXISTS (SELECT FROM {table}_entries WHERE space = p_space AND name = p_name AND revision < p_revision) THEN
			UPDATE {table} SET locked_by = {text p_value} WHERE name = convert_from(p_name, {encoding}) AND id = e.lease;
		END IF;
	END IF;
	tag := 'own';
	e.value := NULL;
	RETURN NEXT;
END $$;

CREATE OR REPLACE FUNCTION {fn}leave({key_parameters}) {result} LANGUAGE plpgsql {settings} AS $$
BEGIN
	PERFORM {fn}lock({fn}stripe(p_name));
	IF {fn}remove(p_space, p_name, p_revision, p_id, 'delete', false) THEN
		RETURN;
	END IF;
	tag := CASE WHEN EXISTS (SELECT FROM {table}_entries WHERE {key}) THEN 'guarded' WHEN {alive} THEN 'gone' ELSE 'over' END;
	RETURN NEXT;
END $$;

-- Enters and leaves the queues of several locks in one transaction. It skips a call that would wait for a database lock, which
-- could delay the other calls or cause a deadlock.
--
-- Dumps of version 1 lack this function, so it must survive a restore that recreates the tables. Its signature therefore omits
-- their row type, and its empty entries come from subqueries, which are replanned when a table changes.
CREATE OR REPLACE FUNCTION {fn}combine(p_calls text) RETURNS SETOF record LANGUAGE plpgsql {settings} AS $$
DECLARE
	c record;
BEGIN
	{require_read_committed}
	BEGIN
		FOR c IN SELECT i, op, session, decode(name, 'hex') AS name, id, revision, lane, sequence, decode(value, 'base64') AS value, quiet
			FROM json_to_recordset(p_calls::json) AS listed (i bigint, op text, session text, name text, id text, revision bigint,
				lane bigint, sequence bigint, value text, quiet boolean)
		LOOP
			CONTINUE WHEN c.op = 'enter' AND NOT pg_try_advisory_xact_lock_shared(hashtextextended(c.session, 0));
			CONTINUE WHEN NOT pg_try_advisory_xact_lock({lock_class}, {fn}stripe(c.name));
			CONTINUE WHEN (SELECT NOT EXISTS (SELECT FROM {table} WHERE name = l.name FOR NO KEY UPDATE SKIP LOCKED)
				FROM {table} l WHERE l.name = convert_from(c.name, {encoding}));
			IF c.op = 'enter' THEN
				RETURN QUERY SELECT * FROM {fn}enter(c.session, c.lane, c.sequence, 'lock', c.name, c.id, c.value, c.quiet, NULL, NULL, NULL);
			ELSIF NOT {fn}remove('lock', c.name, c.revision, c.id, 'delete', false) THEN
				CONTINUE; -- the function leave reports the reason
			END IF;
			RETURN QUERY SELECT 'called', (SELECT r FROM {table}_entries r WHERE false), c.i, NULL;
		END LOOP;
	EXCEPTION WHEN OTHERS THEN -- the client repeats each call alone, so that the error reaches only its own caller
		RETURN QUERY SELECT 'declined', (SELECT r FROM {table}_entries r WHERE false), NULL::bigint, NULL;
	END;
END $$;

CREATE OR REPLACE FUNCTION {fn}complete(p_register_space text, p_space text, p_name bytea, p_revision bigint, p_id text,
	p_old bigint, p_quiet boolean) {result} LANGUAGE plpgsql {settings} AS $$
BEGIN
	PERFORM {fn}lock({fn}stripe(p_name));
	IF NOT {fn}write(p_register_space, p_name, p_old, {fn}revision(), clock_timestamp(), NULL, p_quiet) THEN
		{fail 'conflict'}
	END IF;
	PERFORM {fn}remove(p_space, p_name, p_revision, p_id, 'delete', true);
END $$;

CREATE OR REPLACE FUNCTION {fn}swap(p_space text, p_name bytea, p_old bigint, p_value bytea, p_quiet boolean)
{result} LANGUAGE plpgsql {settings} AS $$
BEGIN
	-- A write that has already lost must not queue for the lock, where it would delay the next winner.
	IF NOT pg_try_advisory_xact_lock({lock_class}, {fn}stripe(p_name)) THEN
		SELECT * INTO e FROM {table}_entries WHERE space = p_space AND name = p_name AND revision = 0 AND version <> p_old;
		IF FOUND THEN
			{fail 'conflict'}
		END IF;
	END IF;
	PERFORM {fn}lock({fn}stripe(p_name));
	tag := 'written';
	e.version := {fn}revision();
	e.created_at := clock_timestamp();
	IF NOT {fn}write(p_space, p_name, p_old, e.version, e.created_at, p_value, p_quiet) THEN
		tag := 'conflict';
		SELECT * INTO e FROM {table}_entries WHERE space = p_space AND name = p_name AND revision = 0;
	END IF;
	RETURN NEXT;
END $$;

CREATE OR REPLACE FUNCTION {fn}delete(p_keys text) {result} LANGUAGE plpgsql {settings} AS $$
DECLARE
	k record;
BEGIN
	tag := 'deleted';
	FOR k IN SELECT i, space, decode(name, 'hex') AS name, revision, quiet, {fn}stripe(decode(name, 'hex')) AS stripe
		FROM {listed_keys} ORDER BY stripe
	LOOP
		PERFORM {fn}lock(k.stripe);
		IF {fn}write(k.space, k.name, k.revision, {fn}revision(), clock_timestamp(), NULL, k.quiet) THEN
			n := k.i;
			RETURN NEXT;
		END IF;
	END LOOP;
END $$;

-- Deletes the changes that were committed at least 30 seconds ago. Every valid cursor has seen them.
CREATE OR REPLACE FUNCTION {fn}prune() {result} LANGUAGE plpgsql {settings} AS $$
DECLARE
	old txid_snapshot;
	newest bigint;
BEGIN
	IF NOT pg_try_advisory_xact_lock({lock_class}, -1)
		OR EXISTS (SELECT FROM {table}_pruning WHERE clock_timestamp() - taken_at BETWEEN '0' AND '30 seconds') THEN
		RETURN;
	END IF;
	-- Transaction IDs from the future come from a dump of another server.
	DELETE FROM {table}_changes WHERE xid >= txid_snapshot_xmax(txid_current_snapshot());
	SELECT snapshot INTO old FROM {table}_pruning;
	IF txid_snapshot_xmax(old) <= txid_snapshot_xmax(txid_current_snapshot()) THEN
		SELECT xid INTO newest FROM {table}_changes WHERE xid < txid_snapshot_xmax(old) ORDER BY xid OFFSET 100000 LIMIT 1;
		DELETE FROM {table}_changes WHERE xid <= COALESCE(newest, txid_snapshot_xmax(old)) AND txid_visible_in_snapshot(xid, old);
		IF newest IS NOT NULL THEN -- the next call continues
			{fail 'more'}
		END IF;
	END IF;
	INSERT INTO {table}_pruning VALUES (true, txid_current_snapshot()::text, clock_timestamp())
	ON CONFLICT (single) DO UPDATE SET snapshot = excluded.snapshot, taken_at = excluded.taken_at;
	PERFORM {fn}repair();
END $$;

CREATE OR REPLACE FUNCTION {fn}open(p_session text, p_ttl bigint) {result} LANGUAGE plpgsql {settings} AS $$
DECLARE
	v_ttl interval := p_ttl * interval '1 microsecond';
	v_missing text;
BEGIN
	PERFORM '{version_marker}';
	-- A client with incomplete privileges must fail now, while it can still fall back to leases.
	SELECT string_agg(privilege || ' on {table}' || suffix, ', ') INTO v_missing FROM (
		SELECT suffix, privilege
		FROM unnest('{_sessions,_lanes,_entries,_changes}'::text[]) suffix, unnest('{SELECT,INSERT,DELETE}'::text[]) privilege
		WHERE NOT has_table_privilege('{table}' || suffix, privilege)
		UNION ALL
		SELECT '_revision', 'UPDATE' WHERE NOT has_sequence_privilege('{table}_revision', 'UPDATE')) missing;
	IF v_missing IS NOT NULL THEN
		RAISE insufficient_privilege USING MESSAGE = 'permission denied: the user needs ' || v_missing;
	END IF;
	INSERT INTO {table}_sessions VALUES (p_session, v_ttl, clock_timestamp() + v_ttl) ON CONFLICT DO NOTHING;
	tag := 'server';
	s := {server};
	RETURN NEXT;
END $$;
