-- Claiming and acknowledging work items. Both have a variant for a single item, whose simple statements together cost less than
-- starting the query for a batch.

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

-- Like claim, for one item. version and value are the item's. revision is NULL if it is not available.
CREATE OR REPLACE FUNCTION {fn}claim_one(p_name bytea, p_session text, p_id text, p_value bytea, p_at timestamptz,
	OUT revision bigint, OUT version bigint, OUT value bytea) LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
	address tid;
	counted bytea;
BEGIN
	SELECT r.ctid, r.version, r.value INTO address, version, value FROM {table}_entries r
	WHERE r.space = 'item' AND r.name = p_name AND r.revision = 0 AND starts_with(r.lease, 'r') AND {unclaimed};
	IF NOT FOUND THEN
		RETURN;
	END IF;
	revision := {fn}revision();
	counted := {fn}attempt(value, version);
	INSERT INTO {table}_entries VALUES ('claim', p_name, revision, p_id, revision, 0, p_session, '', 0, p_value, p_at);
	INSERT INTO {table}_changes VALUES (txid_current(), revision, 'put', p_at,
		ROW('claim', p_name, revision, p_id, revision, 0, p_session, '', 0, p_value, p_at));
	IF counted IS NULL THEN
		UPDATE {table}_entries SET lease = 'c' || substr(lease, 2) WHERE ctid = address;
		RETURN;
	END IF;
	UPDATE {table}_entries SET lease = 'c' || substr(lease, 2), version = revision, value = counted, created_at = p_at WHERE ctid = address;
	INSERT INTO {table}_changes VALUES (txid_current(), nextval('{table}_revision'), 'put', p_at,
		ROW('item', p_name, version, '', revision, 0, NULL, '', 0, CASE WHEN length(counted) <= {max_logged_value} THEN counted END, p_at));
	version := revision;
	value := counted;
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

-- Returns the names in a list of claims.
CREATE OR REPLACE FUNCTION {fn}claim_names(p_claims jsonb) RETURNS bytea[] LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
	names bytea[] := '{}';
BEGIN
	FOR i IN 1..jsonb_array_length(p_claims) LOOP
		names[i] := decode(p_claims -> (i - 1) ->> 'name', 'hex');
	END LOOP;
	RETURN names;
END $$;

-- Deletes the items that have the listed versions, and their claims, and returns their indexes. The caller has locked the names.
CREATE OR REPLACE FUNCTION {fn}finish(p_claims jsonb, p_names bytea[]) RETURNS integer[] LANGUAGE plpgsql AS $$
DECLARE
	applied integer[];
BEGIN
	IF cardinality(p_names) = 1 THEN
		RETURN {fn}finish_one(p_names[1], (p_claims -> 0 -> 'version')::bigint, (p_claims -> 0 -> 'revision')::bigint, p_claims -> 0 ->> 'id');
	END IF;
	PERFORM {fn}revision();
	WITH matched AS (
		SELECT k.i, r.ctid AS item,
			(SELECT ctid FROM {table}_entries WHERE space = 'claim' AND name = k.name AND revision = k.revision AND id = k.id) AS claim
		FROM (SELECT *, p_names[i + 1] AS name FROM jsonb_to_recordset(p_claims) AS (i integer, revision bigint, id text, version bigint)) k,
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
	SELECT COALESCE(array_agg(i), '{}') INTO applied FROM matched;
	RETURN applied;
END $$;

CREATE OR REPLACE FUNCTION {fn}finish_one(p_name bytea, p_version bigint, p_revision bigint, p_id text) RETURNS integer[] LANGUAGE plpgsql AS $$
DECLARE
	v_version bigint;
	v_session text;
	v_created timestamptz;
BEGIN
	DELETE FROM {table}_entries WHERE space = 'item' AND name = p_name AND revision = 0 AND version = p_version RETURNING created_at INTO v_created;
	IF NOT FOUND THEN
		RETURN '{}';
	END IF;
	v_version := {fn}revision();
	INSERT INTO {table}_changes VALUES (txid_current(), v_version, 'delete', clock_timestamp(),
		ROW('item', p_name, p_version, '', v_version, 0, NULL, '', 0, NULL, v_created));
	DELETE FROM {table}_entries WHERE space = 'claim' AND name = p_name AND revision = p_revision AND id = p_id
	RETURNING version, session, created_at INTO v_version, v_session, v_created;
	IF FOUND THEN
		INSERT INTO {table}_changes VALUES (txid_current(), nextval('{table}_revision'), 'delete', clock_timestamp(),
			ROW('claim', p_name, p_revision, p_id, v_version, 0, v_session, '', 0, NULL, v_created));
	END IF;
	RETURN '{0}';
END $$;

CREATE OR REPLACE FUNCTION {fn}ack_and_take(p_session text, p_lane bigint, p_sequence bigint, p_queue bytea, p_limit bigint, p_now bigint,
	p_id text, p_value bytea, p_quiet boolean, p_claims text, p_until bigint) {taken_result} LANGUAGE plpgsql {settings} AS $$
#variable_conflict use_column
DECLARE
	topic text := encode(p_queue, 'hex');
	claims jsonb := p_claims;
	acked bytea[] := {fn}claim_names(claims);
	applied integer[] := '{}';
	paused boolean;
	idle boolean := true; -- nothing may be claimed
	unsorted bytea[];
	names bytea[] := '{}';
	taken bigint := 0;
	added bigint;
	one record;
	v_now timestamptz;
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
	PERFORM {fn}lock_all(names || unsorted || acked);

	INSERT INTO {table}_lanes AS l SELECT id, p_lane, p_sequence FROM {table}_sessions WHERE id = p_session AND expires_at > clock_timestamp()
	ON CONFLICT (session, lane) DO UPDATE SET sequence = p_sequence WHERE l.sequence < p_sequence;
	IF FOUND THEN
		v_now := clock_timestamp();
		idle := paused OR p_until > 0 AND {micros v_now} > p_until;
	ELSIF {alive} THEN
		RETURN QUERY SELECT 'claim', k.name, k.revision, k.id, r.version, r.value, {micros k.created_at}
		FROM {table}_entries k LEFT JOIN {item_of_k} r ON true
		WHERE k.session = p_session AND k.id > p_id || '.' AND k.id < p_id || '/' ORDER BY k.revision;
		RETURN;
	ELSIF acked = '{}' THEN
		{fail 'over'}
	END IF;

	IF acked <> '{}' THEN
		applied := {fn}finish(claims, acked);
		tag := 'applied';
		FOREACH version IN ARRAY applied LOOP
			RETURN NEXT;
		END LOOP;
	END IF;
	IF unsorted <> '{}' THEN
		PERFORM {fn}sort(unsorted, p_now);
		-- After a full batch, an item of higher priority may be among the rest. Waiting for it would stall the queue.
		names := CASE WHEN idle THEN '{}' ELSE {fn}reserve('r' || topic, p_limit) END;
	END IF;
	FOR round IN 1..16 LOOP
		EXIT WHEN idle;
		FOR i IN 1..cardinality(names) LOOP -- waiting for further names could deadlock
			CONTINUE WHEN pg_try_advisory_xact_lock({lock_class}, {fn}stripe(names[i]));
			names := names[:i - 1];
			EXIT;
		END LOOP;
		EXIT WHEN names = '{}';
		IF cardinality(names) > 1 THEN
			RETURN QUERY SELECT * FROM {fn}claim(names, p_session, p_id, taken, p_value);
			GET DIAGNOSTICS added = ROW_COUNT;
		ELSE
			id := p_id || '.' || taken + 1;
			v_now := clock_timestamp();
			one := {fn}claim_one(names[1], p_session, id, p_value, v_now);
			added := (one.revision IS NOT NULL)::integer;
			IF added = 1 THEN
				tag := 'claim';
				name := names[1];
				revision := one.revision;
				version := one.version;
				value := one.value;
				created := {micros v_now};
				RETURN NEXT;
			END IF;
		END IF;
		taken := taken + added;
		EXIT WHEN added = cardinality(names);
		IF round > 1 THEN -- the first miss is usually an item that a concurrent call has just moved
			PERFORM {fn}set_aside('r' || topic);
		END IF;
		names := {fn}reserve('r' || topic, p_limit - taken);
	END LOOP;
	IF taken = 0 AND applied = '{}' THEN
		SET LOCAL synchronous_commit = off; -- the caller relies on nothing that was written
	ELSIF NOT p_quiet AND {fn}may_hint('=', p_queue) THEN
		PERFORM pg_notify('{hints}', '= ' || topic);
	END IF;
END $$;

CREATE OR REPLACE FUNCTION {fn}take(p_session text, p_lane bigint, p_sequence bigint, p_queue bytea, p_limit bigint, p_now bigint,
	p_id text, p_value bytea, p_quiet boolean) {taken_result} LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
	RETURN QUERY SELECT * FROM {fn}ack_and_take(p_session, p_lane, p_sequence, p_queue, p_limit, p_now, p_id, p_value, p_quiet, '[]', 0);
END $$;

CREATE OR REPLACE FUNCTION {fn}ack(p_claims text, p_quiet boolean) RETURNS TABLE (tag text, number bigint) LANGUAGE plpgsql {settings} AS $$
DECLARE
	claims jsonb := p_claims;
	names bytea[] := {fn}claim_names(claims);
BEGIN
	PERFORM {fn}lock_all(names);
	tag := 'applied';
	FOREACH number IN ARRAY {fn}finish(claims, names) LOOP
		RETURN NEXT;
	END LOOP;
	IF FOUND AND NOT p_quiet AND {fn}may_hint('=', {fn}queue(names[1])) THEN
		PERFORM pg_notify('{hints}', '= ' || encode({fn}queue(names[1]), 'hex'));
	END IF;
END $$;
