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
