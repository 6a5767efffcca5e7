-- Writes to a name are serialized by one of 128 advisory locks. The order of locks is: a session, names, a lane, leases.
--
-- Version 1 returns NULL for NULL. That shows at no cost that its script has replaced the functions that index work items.
CREATE OR REPLACE FUNCTION {fn}stripe(p_name bytea) RETURNS integer LANGUAGE sql IMMUTABLE AS $$
	SELECT COALESCE(hashtext(encode(p_name, 'hex')) & 127, 0)
$$;

-- Locks a stripe. Later statements must see the previous holder's writes, which requires READ COMMITTED.
CREATE OR REPLACE FUNCTION {fn}lock(p_stripe integer) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
	{require_read_committed}
	PERFORM pg_advisory_xact_lock({lock_class}, p_stripe);
END $$;

-- Returns a new revision. Revisions stay within a second of the clock, in units of 10 microseconds, so that they keep
-- increasing after a restore or a failover that loses writes.
CREATE OR REPLACE FUNCTION {fn}revision() RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
	revision bigint := nextval('{table}_revision');
	clock bigint := date_part('epoch', clock_timestamp()) * 100000;
BEGIN
	IF revision >= clock - 100000 THEN
		RETURN revision;
	END IF;
	BEGIN
		PERFORM pg_advisory_xact_lock({lock_class}, -2);
		IF nextval('{table}_revision') < clock - 100000 THEN
			PERFORM setval('{table}_revision', clock);
		END IF;
		RAISE 'done'; -- releases the lock, but does not undo setval
	EXCEPTION WHEN raise_exception THEN
		RETURN nextval('{table}_revision');
	END;
END $$;

-- Logs a change and, unless p_hint is NULL, notifies the listeners.
CREATE OR REPLACE FUNCTION {fn}log(p_kind text, e {table}_entries, p_hint text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
	INSERT INTO {table}_changes VALUES (txid_current(), nextval('{table}_revision'), p_kind, clock_timestamp(), e);
	IF p_hint IS NOT NULL THEN
		PERFORM pg_notify('{hints}', p_hint || ' ' ||
			encode(substring(e.name FOR position('\x00'::bytea IN e.name || '\x00'::bytea) - 1), 'hex'));
	END IF;
END $$;

-- Reports whether no concurrent transaction has a hint of the same kind for a work queue. Transactions that notify commit one
-- at a time, so the hints of many clients would limit the queue to one write per flush. The other hint covers this
-- transaction, because listeners keep polling for a while after it.
CREATE OR REPLACE FUNCTION {fn}may_hint(p_kind text, p_queue bytea) RETURNS boolean LANGUAGE sql AS $$
	SELECT pg_try_advisory_xact_lock(hashtextextended(p_kind || encode(p_queue, 'hex'), {lock_class}))
$$;

-- Creates, replaces or deletes a stored value if it has the version p_old. The caller has locked the name.
CREATE OR REPLACE FUNCTION {fn}write(p_space text, p_name bytea, p_old bigint, p_version bigint, p_at timestamptz, p_value bytea,
	p_quiet boolean) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
	e {table}_entries := ROW(p_space, p_name, 0, '', p_version, 0, NULL, '', 0, p_value, p_at);
	k record;
BEGIN
	IF p_space = 'item' AND p_value IS NOT NULL THEN
		k := {fn}sort_key(p_name, p_version, p_value, NULL);
		e.lease := k.lease;
		e.updates := k.updates;
		e.token := k.token;
	END IF;
	IF p_old = 0 AND p_value IS NULL THEN
		RETURN NOT EXISTS (SELECT FROM {table}_entries WHERE space = p_space AND name = p_name AND revision = 0);
	ELSIF p_old = 0 THEN
		INSERT INTO {table}_entries VALUES (e.*) ON CONFLICT (space, name, revision) DO NOTHING;
	ELSIF p_value IS NULL THEN
		DELETE FROM {table}_entries WHERE space = p_space AND name = p_name AND revision = 0 AND version = p_old;
	ELSE
		UPDATE {table}_entries SET version = p_version, value = p_value, created_at = p_at, lease = e.lease, updates = e.updates, token = e.token
		WHERE space = p_space AND name = p_name AND revision = 0 AND version = p_old;
	END IF;
	IF NOT FOUND THEN
		RETURN false;
	END IF;
	IF p_space = 'item' AND p_old = 0 THEN
		p_quiet := (p_quiet OR NOT {fn}may_hint('+', {fn}queue(p_name))) AND NOT {fn}awaited(p_name);
	END IF;
	e.revision := p_old;
	IF length(p_value) > {max_logged_value} THEN
		e.value := NULL;
	END IF;
	PERFORM {fn}log(CASE WHEN p_value IS NULL THEN 'delete' ELSE 'put' END, e,
		CASE WHEN p_quiet THEN NULL WHEN p_old = 0 THEN '+' ELSE '-' || p_old END);
	RETURN true;
END $$;

-- Tries to make e a member of the joint lease, and returns it with its token and the lease's ID. e.token is 0 if e is
-- about to be inserted behind an entry with the token p_last. The caller has locked the name, and stores the result.
CREATE OR REPLACE FUNCTION {fn}acquire(INOUT e {table}_entries, p_last bigint, p_expires timestamptz, OUT lease_id text)
LANGUAGE plpgsql AS $$
DECLARE
	v_name text := convert_from(e.name, {encoding});
	l {table};
	guarded boolean;
	joint boolean;
	head {table}_entries;
	other {table}_entries;
	next_token bigint;
BEGIN
	IF pg_client_encoding() <> {encoding} AND convert_from(e.name, pg_client_encoding()) <> v_name THEN -- lease clients would use another row
		RAISE character_not_in_repertoire USING MESSAGE = 'client_encoding differs from the encoding of the database';
	END IF;
	-- A guarded transaction holds a key share lock on the row, which blocks changes of the token.
	SELECT * INTO l FROM {table} WHERE name = v_name FOR UPDATE SKIP LOCKED;
	guarded := NOT FOUND;
	IF guarded AND p_last IS NULL THEN -- probably a new name, whose row can be created as held
		next_token := {clock};
		lease_id := '{joint}' || e.id || '-' || e.revision;
		INSERT INTO {table} (name, id, token, locked_by, locked_at, expires_at)
		VALUES (v_name, lease_id, next_token + {tokens} - 1, {text e.value}, clock_timestamp(), p_expires) ON CONFLICT DO NOTHING;
		IF FOUND THEN
			e.token := next_token;
			e.lease := lease_id;
			RETURN;
		END IF;
	END IF;
	IF guarded THEN -- or the row is missing, or briefly locked
		LOOP
			SELECT * INTO l FROM {table} WHERE name = v_name FOR NO KEY UPDATE;
			EXIT WHEN FOUND;
			INSERT INTO {table} (name, id, token, locked_by, locked_at, expires_at)
			VALUES (v_name, '', 0, '', clock_timestamp(), clock_timestamp()) ON CONFLICT DO NOTHING;
		END LOOP;
		PERFORM FROM {table} WHERE name = v_name FOR UPDATE SKIP LOCKED;
		guarded := NOT FOUND;
	END IF;
	lease_id := l.id;
	next_token := GREATEST({clock}, l.token + 1);
	IF e.token = 0 THEN
		e.token := GREATEST(next_token, p_last + {tokens});
	END IF;
	joint := false;
	IF starts_with(l.id, '{joint}') THEN
		joint := EXISTS (SELECT FROM {table}_entries WHERE space = 'lock' AND name = e.name AND lease = l.id);
	END IF;

	IF joint THEN
		IF NOT guarded OR l.token >= e.token + {tokens} - 1 THEN
			e.lease := l.id;
			UPDATE {table} SET token = GREATEST(token, e.token + {tokens} - 1), expires_at = GREATEST(expires_at, p_expires)
			WHERE name = v_name;
		END IF;
		RETURN;
	END IF;
	IF guarded OR l.id <> '' AND (l.expires_at <= clock_timestamp()) IS NOT TRUE THEN
		RETURN;
	END IF;
	head := e;
	IF p_last IS NOT NULL THEN
		SELECT * INTO head FROM {table}_entries WHERE space = 'lock' AND name = e.name ORDER BY revision LIMIT 1;
	END IF;
	IF head.token <= l.token THEN -- a lease client has held the lock since these entries got their tokens
		FOR other IN SELECT * FROM {table}_entries WHERE space = 'lock' AND name = e.name ORDER BY revision LOOP
			other.token := next_token;
			next_token := next_token + {tokens};
			IF other.id = e.id THEN
				e.token := other.token;
				CONTINUE;
			END IF;
			UPDATE {table}_entries SET token = other.token WHERE space = 'lock' AND name = e.name AND revision = other.revision;
			PERFORM {fn}log('put', other, NULL);
		END LOOP;
		IF other.revision < e.revision THEN
			e.token := next_token;
		END IF;
	END IF;
	lease_id := '{joint}' || e.id || '-' || nextval('{table}_revision');
	e.lease := lease_id;
	UPDATE {table} SET id = lease_id, token = e.token + {tokens} - 1, locked_by = {text head.value},
		locked_at = clock_timestamp(), expires_at = p_expires
	WHERE name = v_name;
END $$;

-- Removes an entry, and reports false if it is missing or guarded. The caller has locked the name.
CREATE OR REPLACE FUNCTION {fn}remove(p_space text, p_name bytea, p_revision bigint, p_id text, p_kind text, p_quiet boolean)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
	e {table}_entries;
	v_name text;
	heir record;
	lease_expires timestamptz;
BEGIN
	IF p_space = 'lock' THEN
		PERFORM FROM {table}_entries WHERE {key} FOR UPDATE SKIP LOCKED;
		IF NOT FOUND THEN
			RETURN false;
		END IF;
	END IF;
	DELETE FROM {table}_entries WHERE {key} RETURNING * INTO e;
	IF NOT FOUND THEN
		RETURN false;
	END IF;
	e.value := NULL;
	PERFORM {fn}log(p_kind, e, CASE WHEN NOT p_quiet THEN '-' || p_id END);
	IF p_space = 'claim' THEN
		UPDATE {table}_entries SET lease = 'r' || substr(lease, 2) WHERE space = 'item' AND name = p_name AND revision = 0 AND starts_with(lease, 'c');
	END IF;
	IF e.lease = '' THEN
		RETURN true;
	END IF;

	v_name := convert_from(p_name, {encoding});
	SELECT m.value, m.revision, (SELECT s.expires_at + s.ttl FROM {table}_sessions s WHERE s.id = m.session) AS horizon INTO heir
	FROM {table}_entries m WHERE space = 'lock' AND name = p_name AND lease = e.lease ORDER BY revision LIMIT 1;
	IF NOT FOUND THEN
		UPDATE {table} SET id = '', locked_by = '', expires_at = clock_timestamp() WHERE name = v_name AND id = e.lease;
		IF FOUND THEN
			PERFORM pg_notify('{releases}', v_name);
		END IF;
		RETURN true;
	END IF;
	UPDATE {table} SET locked_by = {text heir.value},
		locked_at = CASE WHEN heir.revision > p_revision THEN clock_timestamp() ELSE locked_at END
	WHERE name = v_name AND id = e.lease RETURNING expires_at INTO lease_expires;
	IF FOUND AND heir.revision > p_revision THEN -- a break that was meant for the previous holder must not match
		UPDATE {table} SET token = token + 1 WHERE name = (SELECT name FROM {table} WHERE name = v_name FOR UPDATE SKIP LOCKED);
	END IF;
	IF lease_expires > heir.horizon THEN -- the departed session may have had a much longer TTL
		UPDATE {table} SET expires_at = (
			SELECT max(s.expires_at) FROM {table}_entries m JOIN {table}_sessions s ON s.id = m.session
			WHERE space = 'lock' AND m.name = p_name AND lease = e.lease)
		WHERE name = v_name;
	END IF;
	RETURN true;
END $$;

-- Returns the expired sessions, and the time until the next one expires.
CREATE OR REPLACE FUNCTION {fn}expiries() {result} LANGUAGE plpgsql STABLE AS $$
DECLARE
	v_now timestamptz := clock_timestamp();
	expired text[];
BEGIN
	SELECT array_agg(id) FILTER (WHERE expires_at <= v_now),
		ceil(EXTRACT(EPOCH FROM min(expires_at) FILTER (WHERE expires_at > v_now AND isfinite(expires_at)) - v_now) * 1000000)
	INTO expired, n FROM {table}_sessions;
	tag := 'next';
	RETURN NEXT;
	tag := 'expired';
	FOREACH s IN ARRAY COALESCE(expired, '{}') LOOP
		RETURN NEXT;
	END LOOP;
END $$;

-- A cursor into the log is a snapshot, because transactions do not commit in the order of their revisions. It also
-- names the server's process and the table's file, which a restore replaces.
CREATE OR REPLACE FUNCTION {fn}cursor() RETURNS text LANGUAGE sql STABLE AS $$
	SELECT txid_current_snapshot()::text || ' ' || (EXTRACT(EPOCH FROM statement_timestamp()) * 1000000)::bigint::text
		|| ' ' || EXTRACT(EPOCH FROM pg_postmaster_start_time())::text || '/' || pg_relation_filenode('{table}_entries')::text
$$;
