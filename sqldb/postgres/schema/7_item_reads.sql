CREATE OR REPLACE FUNCTION {fn}peek(p_queue bytea, p_now bigint)
RETURNS TABLE (tag text, version bigint, value bytea, number bigint, text text) LANGUAGE plpgsql STABLE {settings} AS $$
#variable_conflict use_column
DECLARE
	topic text := encode(p_queue, 'hex');
BEGIN
	SELECT (SELECT updates FROM {list} = 'w' || topic AND {unclaimed} ORDER BY updates LIMIT 1),
		CASE WHEN EXISTS (SELECT FROM {list} = ANY (ARRAY['', 'r' || topic]) AND (lease = '' OR {unclaimed})) THEN 'ready' END
	INTO number, tag WHERE {ordered};
	IF NOT FOUND THEN
		{fail 'unindexed'}
	END IF;
	tag := COALESCE(tag, CASE WHEN number <= p_now THEN 'ready' WHEN number > p_now THEN 'due' ELSE 'empty' END);
	RETURN NEXT;
	RETURN QUERY
	SELECT 'pause', version, value, {micros clock_timestamp() - created_at}, NULL FROM {pause}
	UNION ALL
	SELECT 'entry', NULL, NULL, NULL, {missing_session} FROM (SELECT DISTINCT session FROM {claims}) r
	UNION ALL
	SELECT tag, NULL, NULL, n, s FROM {fn}expiries();
END $$;

-- Returns the name of the available item with the lowest position. It reads one ready item per priority.
CREATE OR REPLACE FUNCTION {fn}oldest(p_topic text, p_now bigint) RETURNS bytea LANGUAGE plpgsql STABLE AS $$
BEGIN
	RETURN (
		WITH RECURSIVE heads AS (
			(SELECT name, updates, token FROM {list} = 'r' || p_topic AND {unclaimed} ORDER BY updates, token LIMIT 1)
			UNION ALL
			SELECT following.* FROM heads, LATERAL (
				SELECT name, updates, token FROM {list} = 'r' || p_topic AND updates > heads.updates AND {unclaimed}
				ORDER BY updates, token LIMIT 1) following)
		SELECT name FROM (
			SELECT name, token FROM heads
			UNION ALL
			SELECT name, token FROM {list} = 'w' || p_topic AND updates <= p_now ORDER BY token OFFSET 0) r
		WHERE {unclaimed} LIMIT 1);
END $$;

-- Counts the items of one queue. Only the index is read for those that have no claim.
CREATE OR REPLACE FUNCTION {fn}tally_queue(p_queue bytea, p_now bigint) RETURNS TABLE (state text, number bigint) LANGUAGE plpgsql STABLE AS $$
DECLARE
	topic text := encode(p_queue, 'hex');
	claimed bigint;
	early bigint; -- claimed, but not due
BEGIN
	SELECT count(*), count(*) FILTER (WHERE r.lease = 'w' || topic AND r.updates > p_now) INTO claimed, early
	FROM (SELECT DISTINCT name FROM {claims}) k, {item_of_k} r WHERE r.lease <> 'd' || topic;
	RETURN QUERY VALUES
		('dead', (SELECT count(*) FROM {list} = 'd' || topic)),
		('claimed', claimed),
		('delayed', (SELECT count(*) FROM {list} = 'w' || topic AND updates > p_now) - early),
		('ready', (SELECT count(*) FROM {list} = 'w' || topic AND updates <= p_now)
			+ (SELECT count(*) FROM {list} = ANY (ARRAY['c' || topic, 'r' || topic])) - claimed + early);
END $$;

CREATE OR REPLACE FUNCTION {fn}tally(p_from bytea, p_to bytea, p_now bigint)
RETURNS TABLE (tag text, name bytea, value bytea, number bigint) LANGUAGE plpgsql STABLE {settings} AS $$
#variable_conflict use_column
DECLARE
	queue bytea;
BEGIN
	IF NOT {ordered} THEN
		{fail 'unindexed'}
	ELSIF EXISTS (SELECT FROM {list} = '') THEN
		{fail 'unsorted'}
	END IF;
	LOOP
		SELECT {fn}queue(name) INTO queue FROM {table}_entries WHERE space = 'item' AND name >= p_from AND name < p_to ORDER BY name LIMIT 1;
		EXIT WHEN NOT FOUND;
		RETURN QUERY SELECT 'queue', queue, {fn}oldest(encode(queue, 'hex'), p_now), NULL::bigint;
		RETURN QUERY SELECT state, NULL::bytea, NULL::bytea, number FROM {fn}tally_queue(queue, p_now);
		p_from := queue || '\x01'::bytea;
	END LOOP;
END $$;

-- Returns the items of a list that follow a cursor, and whose ranks are in a range. A cursor consists of an item's list, rank,
-- position and name.
CREATE OR REPLACE FUNCTION {fn}page_list(p_list text, p_low bigint, p_high bigint, p_cursor text, p_limit bigint)
RETURNS TABLE (item bytea, item_cursor text) LANGUAGE plpgsql STABLE AS $$
DECLARE
	parts text[] := CASE WHEN starts_with(p_cursor, p_list || ' ') THEN string_to_array(p_cursor, ' ') END;
	v_rank bigint := COALESCE(parts[2]::bigint, p_low);
	v_position bigint := COALESCE(parts[3]::bigint, 0);
	v_name bytea := COALESCE(decode(parts[4], 'hex'), '');
BEGIN
	IF v_rank < p_low THEN
		v_rank := p_low;
		v_position := 0;
	END IF;
	-- The index lacks the name, so each group of equal keys is sorted separately.
	RETURN QUERY SELECT r.name, concat_ws(' ', p_list, k.updates, k.token, encode(r.name, 'hex'))
	FROM (
		SELECT DISTINCT ON (updates, token) updates, token FROM {list} = p_list AND (updates, token) >= (v_rank, v_position) AND updates <= p_high
		ORDER BY updates, token
	) k, LATERAL (
		SELECT name FROM {list} = p_list AND updates = k.updates AND token = k.token
			AND (k.updates <> v_rank OR k.token <> v_position OR name > v_name) ORDER BY name OFFSET 0
	) r
	WHERE starts_with(p_list, 'd') OR {unclaimed} LIMIT p_limit;
END $$;

CREATE OR REPLACE FUNCTION {fn}page(p_queue bytea, p_state text, p_now bigint, p_cursor text, p_limit bigint, p_headers boolean)
RETURNS TABLE (tag text, name bytea, version bigint, value bytea, created bigint, text text) LANGUAGE plpgsql STABLE {settings} AS $$
#variable_conflict use_column
DECLARE
	topic text := encode(p_queue, 'hex');
	highest bigint := 9223372036854775807;
	last_claim bytea := CASE p_state WHEN 'claimed' THEN decode(p_cursor, 'hex') END;
BEGIN
	IF NOT {ordered} THEN
		{fail 'unindexed'}
	ELSIF EXISTS (SELECT FROM {list} = '') THEN
		{fail 'unsorted'}
	END IF;
	RETURN QUERY SELECT 'item', k.name, r.version,
		COALESCE(CASE WHEN p_headers THEN NULLIF({fn}header(r.value), '') || ',"value":null}'::bytea END, r.value), {micros r.created_at}, k.next
	FROM (
		SELECT * FROM {fn}page_list('r' || topic, ~ highest, highest, p_cursor, p_limit) WHERE p_state = 'ready' AND NOT starts_with(p_cursor, 'w')
		UNION ALL
		SELECT * FROM {fn}page_list('w' || topic, 0, p_now, p_cursor, p_limit) WHERE p_state = 'ready'
		UNION ALL
		SELECT * FROM {fn}page_list('w' || topic, p_now + 1, highest, p_cursor, p_limit) WHERE p_state = 'delayed'
		UNION ALL
		SELECT * FROM {fn}page_list('d' || topic, ~ highest, highest, p_cursor, p_limit) WHERE p_state = 'dead'
		UNION ALL
		(SELECT DISTINCT ON (name) name, encode(name, 'hex') FROM {claims} AND name > last_claim ORDER BY name)
	) k (name, next), {item_of_k} r
	WHERE p_state = 'dead' OR r.lease <> 'd' || topic LIMIT p_limit;
END $$;

CREATE OR REPLACE FUNCTION {fn}read_except(p_space text, p_from bytea, p_to bytea, p_ranges text)
RETURNS TABLE (tag text, space text, name bytea, revision bigint, id text, version bigint, token bigint, session text, lease text,
	value bytea, created bigint, number bigint, text text) LANGUAGE plpgsql STABLE {settings} AS $$
#variable_conflict use_column
BEGIN
	FOR tag, number, text IN SELECT 'cursor', NULL, {fn}cursor() UNION ALL SELECT tag, n, s FROM {fn}expiries() LOOP
		RETURN NEXT;
	END LOOP;
	RETURN QUERY SELECT 'entry', r.space, name, revision, id, version, token, session, lease, value, {micros created_at}, NULL::bigint, {missing_session}
	FROM (
		SELECT space, p_from, p_to FROM {fn}spaces() space WHERE p_space = '' AND space <> 'item'
		UNION ALL
		SELECT 'item', decode(low, 'hex'), decode(high, 'hex') FROM json_to_recordset(p_ranges::json) AS (low text, high text) ORDER BY 1, 2
	) k (space, low, high), LATERAL (
		SELECT * FROM {table}_entries WHERE space = k.space AND name >= low AND name < high ORDER BY name, revision OFFSET 0) r;
END $$;
