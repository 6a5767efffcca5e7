-- Returns the first ready items that no concurrent call has reserved, and reserves them. Skipping locked names instead would
-- let unrelated writes change the order, and row locks would deadlock with writers, which lock the name first.
CREATE OR REPLACE FUNCTION {fn}reserve(p_list text, p_limit bigint) RETURNS bytea[] LANGUAGE plpgsql AS $$
BEGIN
	RETURN ARRAY(
		SELECT name FROM (SELECT name, version FROM {list} = p_list ORDER BY updates, token LIMIT 1024) head -- bounds the number of locks
		WHERE pg_try_advisory_xact_lock(hashint8extended(version, {lock_class})) LIMIT p_limit);
END $$;

-- Claims those of the named items that are still available. p_taken claims of the request precede them. The caller has locked
-- the names.
CREATE OR REPLACE FUNCTION {fn}claim(p_names bytea[], p_session text, p_id text, p_taken bigint, p_value bytea)
{taken_result} LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
	v_now timestamptz := clock_timestamp();
BEGIN
	PERFORM {fn}revision();
	RETURN QUERY WITH chosen AS (
		SELECT r.ctid AS address, k.name, r.version, r.value, {fn}attempt(r.value, r.version) AS counted,
			nextval('{table}_revision') AS revision, p_id || '.' || p_taken + row_number() OVER () AS id
		FROM unnest(p_names) k (name), {item_of_k} r WHERE starts_with(r.lease, 'r') AND {unclaimed}
	), items AS (
		UPDATE {table}_entries r SET lease = 'c' || substr(lease, 2), value = COALESCE(counted, r.value),
			version = CASE WHEN counted IS NULL THEN r.version ELSE c.revision END,
			created_at = CASE WHEN counted IS NULL THEN created_at ELSE v_now END
		FROM chosen c WHERE r.ctid = address
	), claims AS (
		INSERT INTO {table}_entries AS c SELECT 'claim', name, revision, id, revision, 0, p_session, '', 0, p_value, v_now FROM chosen
		RETURNING c
	), logged AS (
		INSERT INTO {table}_changes
		SELECT txid_current(), (c).revision, 'put', v_now, c FROM claims
		UNION ALL
		SELECT txid_current(), nextval('{table}_revision'), 'put', v_now, ROW('item', name, version, '', revision, 0, NULL, '', 0,
			CASE WHEN length(counted) <= {max_logged_value} THEN counted END, v_now)::{table}_entries
		FROM chosen WHERE counted IS NOT NULL
	)
	SELECT 'claim', name, revision, id, CASE WHEN counted IS NULL THEN version ELSE revision END, COALESCE(counted, value), {micros v_now}
	FROM chosen;
END $$;

-- Moves the claimed items at the head of a ready list out of the way. Workers that choose their own items leave them there.
CREATE OR REPLACE FUNCTION {fn}set_aside(p_list text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
	k record;
BEGIN
	FOR k IN SELECT name, {unclaimed} AS available FROM {list} = p_list ORDER BY updates, token LIMIT {sort_batch} LOOP
		EXIT WHEN k.available;
		CONTINUE WHEN NOT pg_try_advisory_xact_lock({lock_class}, {fn}stripe(k.name));
		UPDATE {table}_entries r SET lease = 'c' || substr(lease, 2)
		WHERE space = 'item' AND name = k.name AND revision = 0 AND lease = p_list AND NOT {unclaimed};
	END LOOP;
END $$;

CREATE OR REPLACE FUNCTION {fn}take(p_session text, p_lane bigint, p_sequence bigint, p_queue bytea, p_limit bigint, p_now bigint,
	p_id text, p_value bytea, p_quiet boolean) {taken_result} LANGUAGE plpgsql {settings} AS $$
#variable_conflict use_column
DECLARE
	topic text := encode(p_queue, 'hex');
	paused boolean;
	unsorted bytea[];
	names bytea[] := '{}';
	taken bigint := 0;
	added bigint;
BEGIN
	PERFORM pg_advisory_xact_lock_shared({session_lock});
	SELECT EXISTS (SELECT FROM {pause}), ARRAY(
		SELECT name FROM {list} = ANY (ARRAY['', 'w' || topic]) AND updates <= p_now LIMIT {sort_batch})
	INTO paused, unsorted WHERE {ordered};
	IF NOT FOUND THEN
		{fail 'unindexed'}
	ELSIF NOT paused THEN
		names := {fn}reserve('r' || topic, p_limit);
	END IF;
	PERFORM {fn}lock_all(names || unsorted);

	INSERT INTO {table}_lanes AS l SELECT id, p_lane, p_sequence FROM {table}_sessions WHERE id = p_session AND expires_at > clock_timestamp()
	ON CONFLICT (session, lane) DO UPDATE SET sequence = p_sequence WHERE l.sequence < p_sequence;
	IF NOT FOUND THEN
		IF NOT {alive} THEN
			{fail 'over'}
		END IF;
		RETURN QUERY SELECT 'claim', k.name, k.revision, k.id, r.version, r.value, {micros k.created_at}
		FROM {table}_entries k LEFT JOIN {item_of_k} r ON true
		WHERE k.session = p_session AND k.id > p_id || '.' AND k.id < p_id || '/' ORDER BY k.revision;
		RETURN;
	END IF;

	IF unsorted <> '{}' THEN
		PERFORM {fn}sort(unsorted, p_now);
		-- After a full batch, an item of higher priority may be among the rest. Waiting for it would stall the queue.
		names := CASE WHEN paused THEN '{}' ELSE {fn}reserve('r' || topic, p_limit) END;
	END IF;
	FOR round IN 1..16 LOOP
		FOR i IN 1..cardinality(names) LOOP -- waiting for further names could deadlock
			CONTINUE WHEN pg_try_advisory_xact_lock({lock_class}, {fn}stripe(names[i]));
			names := names[:i - 1];
			EXIT;
		END LOOP;
		EXIT WHEN names = '{}';
		RETURN QUERY SELECT * FROM {fn}claim(names, p_session, p_id, taken, p_value);
		GET DIAGNOSTICS added = ROW_COUNT;
		taken := taken + added;
		EXIT WHEN added = cardinality(names);
		PERFORM {fn}set_aside('r' || topic);
		names := {fn}reserve('r' || topic, p_limit - taken);
	END LOOP;
	IF taken = 0 THEN
		SET LOCAL synchronous_commit = off; -- the caller relies on nothing that was written
	ELSIF NOT p_quiet THEN
		PERFORM pg_notify('{hints}', '= ' || topic);
	END IF;
END $$;

CREATE OR REPLACE FUNCTION {fn}ack(p_claims text, p_quiet boolean) RETURNS TABLE (tag text, number bigint) LANGUAGE plpgsql {settings} AS $$
DECLARE
	claims jsonb := p_claims;
	names bytea[];
BEGIN
	FOR i IN 1..jsonb_array_length(claims) LOOP
		names[i] := decode(claims -> (i - 1) ->> 'name', 'hex');
	END LOOP;
	PERFORM {fn}lock_all(names);
	PERFORM {fn}revision();
	RETURN QUERY WITH matched AS (
		SELECT k.i, r.ctid AS item,
			(SELECT ctid FROM {table}_entries WHERE space = 'claim' AND name = k.name AND revision = k.revision AND id = k.id) AS claim
		FROM (SELECT *, names[i + 1] AS name FROM jsonb_to_recordset(claims) AS (i integer, revision bigint, id text, version bigint)) k,
			{item_of_k} r
		WHERE r.version = k.version
	), deleted AS (
		DELETE FROM {table}_entries WHERE ctid = ANY (ARRAY(SELECT unnest(ARRAY[item, claim]) FROM matched))
		RETURNING space, name, CASE space WHEN 'item' THEN version ELSE revision END AS revision, id,
			CASE space WHEN 'item' THEN nextval('{table}_revision') ELSE version END AS version, session, created_at
	), logged AS ( -- items first, so that no watch sees one without its claim
		INSERT INTO {table}_changes SELECT txid_current(), nextval('{table}_revision'), 'delete', clock_timestamp(),
			ROW(space, name, revision, id, version, 0, session, '', 0, NULL, created_at)::{table}_entries
		FROM deleted ORDER BY space DESC
	)
	SELECT 'applied', i::bigint FROM matched;
	IF FOUND AND NOT p_quiet THEN
		PERFORM pg_notify('{hints}', '= ' || encode({fn}queue(names[1]), 'hex'));
	END IF;
END $$;

-- Adds items, and raises unique_violation if one exists. Unlike a SELECT or ON CONFLICT, that does not depend on the
-- transaction's snapshot, and causes no serialization failure.
CREATE OR REPLACE FUNCTION {fn}insert(p_names bytea[], p_items bytea[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
	v_now timestamptz := clock_timestamp();
BEGIN
	PERFORM {fn}revision();
	WITH numbered AS (
		SELECT name, value, nextval('{table}_revision') AS version FROM unnest(p_names, p_items) k (name, value)
	), added AS (
		INSERT INTO {table}_entries SELECT 'item', name, 0, '', version, (k).token, NULL, (k).lease, (k).updates, value, v_now
		FROM (SELECT *, {fn}sort_key(name, version, value, NULL) AS k FROM numbered OFFSET 0) keyed
	)
	INSERT INTO {table}_changes SELECT txid_current(), version, 'put', v_now,
		ROW('item', name, 0, '', version, 0, NULL, '', 0, CASE WHEN length(value) <= {max_logged_value} THEN value END, v_now)::{table}_entries
	FROM numbered;
	PERFORM pg_notify('{hints}', '+ ' || encode({fn}queue(p_names[1]), 'hex'));
END $$;

CREATE OR REPLACE FUNCTION {fn}put(p_items text, p_values bytea) RETURNS TABLE (tag text, name bytea) LANGUAGE plpgsql {settings} AS $$
#variable_conflict use_column
DECLARE
	names bytea[];
	items bytea[];
	existing bytea[];
BEGIN
	SELECT array_agg(decode(name, 'hex')), array_agg(substring(p_values FROM start FOR size)) INTO names, items
	FROM json_to_recordset(p_items::json) AS (name text, start integer, size integer);
	PERFORM {fn}lock_all(names);
	existing := ARRAY(SELECT k.name FROM unnest(names) k (name), {item_of_k} r); -- cheaper than ON CONFLICT
	IF existing <> '{}' THEN
		SELECT array_agg(name), array_agg(value) INTO names, items FROM unnest(names, items) k (name, value) WHERE name <> ALL (existing);
	END IF;
	IF names IS NOT NULL THEN
		PERFORM {fn}insert(names, items);
		tag := 'written';
		RETURN NEXT;
	END IF;
	RETURN QUERY SELECT 'exists', unnest(existing);
END $$;

-- Reports whether a worker is likely to be waiting for a new item. An item with an xmax is probably being taken.
CREATE OR REPLACE FUNCTION {fn}awaited(p_name bytea) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
	IF NOT EXISTS (SELECT FROM {table}_entries WHERE space = 'turn' AND name = {fn}queue(p_name)) THEN
		RETURN false;
	END IF;
	RETURN {ordered} AND (
		SELECT token FROM {list} = 'r' || encode({fn}queue(p_name), 'hex') AND name <> p_name AND xmax = '0' AND {unclaimed}
		ORDER BY updates DESC, token DESC LIMIT 1) IS NULL; -- dead index entries collect at the other end
END $$;
