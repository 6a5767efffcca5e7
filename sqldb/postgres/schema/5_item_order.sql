-- The index {table}_by_order sorts work items by three columns that other stored values don't use:
--
--   lease    the item's list: a letter, and the queue's name in hexadecimal; '' if version 1 wrote the item
--   updates  its rank in the list
--   token    its position among items of the same rank
--
--   r  ready; the rank is the complement of the priority
--   c  moved from r while it has a claim, so that workers need not skip it; items in other lists can have claims too
--   w  waiting until a worker finds it due; the rank is the due time in Unix microseconds
--   d  dead
--
-- Clients of every version maintain these columns, because they call the functions write and remove. An index on the value
-- would instead prevent HOT updates of all stored values, such as rate limits. The columns change only under the name's lock.
--
-- Like combine, the functions for items must survive the restore of an older dump, so they declare nothing of a table's type.

-- Returns the name of an item's queue.
CREATE OR REPLACE FUNCTION {fn}queue(p_name bytea) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
	SELECT substring(p_name FOR position('\x00'::bytea IN p_name || '\x00'::bytea) - 1)
$$;

-- Returns the fields before an item's payload, or '' if its layout is unusual.
CREATE OR REPLACE FUNCTION {fn}header(p_value bytea) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
	SELECT CASE WHEN substring(p_value FOR 10) = '{"write":"'
		THEN substring(p_value FOR GREATEST(position(',"value":' IN p_value) - 1, 0)) ELSE '' END
$$;

-- Converts a JSON time in UTC to Unix microseconds, rounding up. It returns NULL for any other text.
CREATE OR REPLACE FUNCTION {fn}parse_time(p_text text) RETURNS bigint LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
	v_date date;
BEGIN
	IF p_text !~ '^"[0-9]{4}-(?:0[1-9]|1[0-2])-[0-9]{2}T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:[.][0-9]{1,9})?Z"$'
		OR starts_with(p_text, '"0000') THEN
		RETURN NULL;
	END IF;
	v_date := make_date(substr(p_text, 2, 4)::integer, substr(p_text, 7, 2)::integer, 1) + (substr(p_text, 10, 2)::integer - 1);
	IF date_part('day', v_date) <> substr(p_text, 10, 2)::integer THEN
		RETURN NULL;
	END IF;
	RETURN (((v_date - date 'epoch') * 24 + substr(p_text, 13, 2)::bigint) * 60 + substr(p_text, 16, 2)::bigint) * 60000000
		+ ceil(rtrim(substr(p_text, 19), 'Z"')::numeric * 1000000)::bigint;
END $$;

-- Returns an item's indexed columns, and never fails on malformed data. If p_now is NULL, no due time has passed.
CREATE OR REPLACE FUNCTION {fn}sort_key(p_name bytea, p_version bigint, p_value bytea, p_now bigint,
	OUT lease text, OUT updates bigint, OUT token bigint) LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
	header text COLLATE "C" := encode({fn}header(p_value), 'escape');
	queue bytea := {fn}queue(p_name);
	list text := 'r';
	field text COLLATE "C" := {field first};
	due bigint;
BEGIN
	token := p_version;
	updates := -1;
	IF field <> '' AND field ~ '^[0-9]{1,18}$' THEN
		token := CASE WHEN field::bigint BETWEEN 1 AND {max_revision} THEN field::bigint ELSE p_version END;
	END IF;
	field := {field priority};
	IF field <> '' AND field ~ '^[+-]?[0-9]{1,19}$' THEN
		updates := CASE WHEN field::numeric BETWEEN -9223372036854775808 AND 9223372036854775807 THEN ~ field::bigint ELSE -1 END;
	END IF;
	IF length(p_name) <= length(queue) + 1 OR left(split_part(header, ',"dead":"', 2), 1) NOT IN ('', '"') THEN
		list := 'd';
	ELSIF strpos(header, ',"due":') > 0 THEN
		due := {fn}parse_time({field due});
		IF due > COALESCE(p_now, 0) THEN
			list := 'w';
			updates := due;
		END IF;
	END IF;
	lease := list || encode(queue, 'hex');
END $$;

-- Returns an item with its first attempt counted, or NULL if it is not fresh.
CREATE OR REPLACE FUNCTION {fn}attempt(p_value bytea, p_version bigint) RETURNS bytea LANGUAGE plpgsql STABLE AS $$
DECLARE
	stored bytea := {fn}header(p_value);
	header text COLLATE "C" := encode(stored, 'escape');
BEGIN
	RETURN CASE WHEN header <> '' AND {field first} = '' AND {field attempts} = '' THEN
		stored || decode(',"first":' || p_version || ',"attempts":1', 'escape') || substring(p_value FROM length(stored) + 1) END;
END $$;

-- Locks several names. The caller must not have locked any yet.
CREATE OR REPLACE FUNCTION {fn}lock_all(p_names bytea[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
	{require_read_committed}
	IF cardinality(p_names) = 1 THEN
		PERFORM pg_advisory_xact_lock({lock_class}, {fn}stripe(p_names[1]));
	ELSIF cardinality(p_names) = 2 THEN -- an acknowledgment and the next item; this saves a query
		PERFORM pg_advisory_xact_lock({lock_class}, LEAST({fn}stripe(p_names[1]), {fn}stripe(p_names[2])));
		PERFORM pg_advisory_xact_lock({lock_class}, GREATEST({fn}stripe(p_names[1]), {fn}stripe(p_names[2])));
	ELSIF cardinality(p_names) > 2 THEN
		PERFORM count(pg_advisory_xact_lock({lock_class}, stripe))
		FROM (SELECT DISTINCT {fn}stripe(name) AS stripe FROM unnest(p_names) name ORDER BY 1) stripes;
	END IF;
END $$;

-- Recomputes the indexed columns of items. The caller has locked the names.
CREATE OR REPLACE FUNCTION {fn}sort(p_names bytea[], p_now bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
	UPDATE {table}_entries SET (lease, updates, token) = (SELECT * FROM {fn}sort_key(name, version, value, p_now))
	WHERE ctid = ANY (ARRAY(
		SELECT r.ctid FROM unnest(p_names) k (name), {item_of_k} r
		WHERE CASE left(r.lease, 1) WHEN 'r' THEN false WHEN 'c' THEN {unclaimed} ELSE true END));
END $$;

-- Indexes some of the items that version 1 wrote, or whose claims were deleted without the function remove. It reports
-- whether more may remain.
CREATE OR REPLACE FUNCTION {fn}repair() RETURNS boolean LANGUAGE plpgsql {settings} AS $$
DECLARE
	names bytea[];
BEGIN
	IF NOT {ordered} THEN
		RETURN false;
	END IF;
	names := ARRAY(
		SELECT name FROM {list} = ''
		UNION ALL
		SELECT name FROM {list} BETWEEN 'c' AND 'cg' AND {unclaimed} LIMIT {sort_batch});
	IF names <> '{}' THEN
		PERFORM {fn}lock_all(names);
		PERFORM {fn}sort(names, NULL);
	END IF;
	RETURN cardinality(names) = {sort_batch};
END $$;
