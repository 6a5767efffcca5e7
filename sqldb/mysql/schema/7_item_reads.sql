{procedure}peek(p_queue {name}, p_now BIGINT) {invoker}
BEGIN
	{reader};
	{declare_lists};
	DECLARE v_watermark BIGINT DEFAULT 0;
	DECLARE v_stale, v_staged BOOLEAN;
	DECLARE v_key {id};
	{begin_item_read};
	{read_watermark};
	-- The stale items of other queues count only once they make this query slow. The worker's next request sorts them.
	SELECT COUNT(*) = {sort_batch} OR SUM({in_queue}) INTO v_stale FROM (SELECT name FROM {stale_items} LIMIT {sort_batch}) AS stale;
	SELECT id INTO v_key FROM {keys v_ready v_end} AND {unclaimed} ORDER BY id LIMIT 1;
	CALL {fn}has_staged(p_queue, v_staged);
	IF v_staged IS NULL THEN
		SELECT 'inaccessible' AS tag, '{table}_staged' AS text;
	END IF;
	IF v_stale OR v_staged OR v_key < v_delayed THEN
		SELECT 'ready' AS tag;
	ELSEIF v_key IS NOT NULL THEN
		SELECT 'due' AS tag, CONV(SUBSTRING(v_key, -32, 16), 16, 10) AS number;
	END IF;
	SELECT 'pause' AS tag, version, value, GREATEST(v_now - created, 0) AS number FROM {pause};
	SELECT 'entry' AS tag, {missing_session} AS text FROM (SELECT DISTINCT session FROM {claims}) AS e;
	CALL {fn}expiries(v_now);
	{commit};
END//

-- Computes the keys of a queue's stale items for a reader, which cannot store them. o_stale is NULL if there are too many.
{procedure}list_stale(p_queue {name}, OUT o_stale {json_elements}) {invoker}
BEGIN
	DECLARE v_watermark, v_version, v_count BIGINT DEFAULT 0;
	DECLARE v_name {name};
	DECLARE v_value MEDIUMBLOB;
	DECLARE v_old, v_new {id};
	DECLARE stale CURSOR FOR SELECT name FROM {stale_items} AND {in_queue} LIMIT {max_stale};
	{read_watermark};
	SET o_stale = '';
	OPEN stale;
	items: LOOP
		{fetch stale INTO v_name OR LEAVE items};
		SELECT id, version, value INTO v_old, v_version, v_value FROM {table}_entries WHERE {item v_name};
		CALL {fn}sort_key(v_name, v_version, v_value, 0, v_new);
		SET o_stale = CONCAT(o_stale, ',["', HEX(v_name), '","', v_old, '","', v_new, '"]'), v_count = v_count + 1;
	END LOOP;
	CLOSE stale;
	IF v_count = {max_stale} THEN
		SET o_stale = NULL;
	END IF;
END//

-- Counts the items in a range of keys, and those of them that are claimed. Only the index is read for most items.
{procedure}count_keys(p_queue {name}, v_stale {json_elements}, p_low {id}, p_high {id}, OUT o_total BIGINT, OUT o_claimed BIGINT) {invoker}
BEGIN
	SELECT COUNT(*) INTO o_total FROM {keys p_low p_high};
	SELECT COUNT(*) INTO o_claimed FROM (SELECT DISTINCT name FROM {claims}) AS k STRAIGHT_JOIN {item_of_k}
	WHERE e.id >= p_low AND e.id < p_high AND e.updates = e.version;
	SELECT o_total - COUNT(*) INTO o_total FROM {listed_stale} WHERE old_id >= p_low AND old_id < p_high;
	SELECT o_total + COUNT(*), o_claimed + COALESCE(SUM(NOT {unclaimed}), 0) INTO o_total, o_claimed
	FROM {listed_stale} WHERE id >= p_low AND id < p_high;
END//

-- Finds the unclaimed item with the lowest position in a range of keys.
{procedure}oldest(v_stale {json_elements}, p_low {id}, p_high {id}, OUT o_name {name}) {invoker}
BEGIN
	DECLARE v_position {id} DEFAULT 'G'; -- follows every hexadecimal digit
	DECLARE v_key {id};
	SELECT name, RIGHT(id, 16) INTO o_name, v_position FROM {listed_stale}
	WHERE id >= p_low AND id < p_high AND {unclaimed} ORDER BY RIGHT(id, 16) LIMIT 1;
	REPEAT -- the other items of the same rank have higher positions
		SET v_key = NULL;
		SELECT name, id INTO o_name, v_key FROM {keys p_low p_high} AND RIGHT(id, 16) < v_position AND updates = version AND {unclaimed}
		ORDER BY id LIMIT 1;
		SET v_position = RIGHT(v_key, 16), p_low = CONCAT(LEFT(v_key, LENGTH(v_key) - 16), 'G');
	UNTIL v_key IS NULL END REPEAT;
END//

{procedure}tally_queue(p_queue {name}, p_now BIGINT) {invoker}
BEGIN
	{declare_lists};
	DECLARE v_stale {json_elements};
	DECLARE v_oldest {name};
	DECLARE n_dead, n_ready, n_delayed, n_claimed, n_early BIGINT; -- early items are claimed, but not due
	CALL {fn}list_stale(p_queue, v_stale);
	IF v_stale IS NULL THEN
		SELECT 'unsorted' AS tag;
	ELSE
		CALL {fn}count_keys(p_queue, v_stale, v_dead, v_ready, n_dead, n_claimed);
		CALL {fn}count_keys(p_queue, v_stale, v_ready, v_delayed, n_ready, n_claimed);
		CALL {fn}count_keys(p_queue, v_stale, v_delayed, v_end, n_delayed, n_early);
		CALL {fn}oldest(v_stale, v_ready, v_delayed, v_oldest);
		SELECT 'queue' AS tag, p_queue AS name, v_oldest AS value;
		SELECT 'dead' AS tag, n_dead AS number UNION ALL SELECT 'claimed', n_claimed + n_early
		UNION ALL SELECT 'delayed', n_delayed - n_early UNION ALL SELECT 'ready', n_ready - n_claimed;
	END IF;
END//

{procedure}tally(p_from {name}, p_to {name}, p_now BIGINT) {invoker}
BEGIN
	DECLARE v_queue {name};
	{begin_item_read};
	queues: LOOP
		SET v_queue = NULL;
		SELECT SUBSTRING_INDEX(name, x'00', 1) INTO v_queue FROM {table}_entries FORCE INDEX (PRIMARY)
		WHERE space = 'item' AND {names} ORDER BY name LIMIT 1;
		IF v_queue IS NULL THEN
			LEAVE queues;
		END IF;
		CALL {fn}tally_queue(v_queue, p_now);
		SET p_from = CONCAT(v_queue, x'01');
	END LOOP;
	{commit};
END//

-- A cursor consists of an item's key, which is empty for a claimed item, a space, and the item's name in hexadecimal.
{procedure}page(p_queue {name}, p_state {space}, p_now BIGINT, p_cursor BLOB, p_limit BIGINT, p_headers BOOLEAN) {invoker}
BEGIN
	{declare_lists};
	DECLARE v_stale {json_elements};
	DECLARE v_key {id} DEFAULT SUBSTRING_INDEX(p_cursor, ' ', 1);
	DECLARE v_name {name} DEFAULT UNHEX(SUBSTRING_INDEX(p_cursor, ' ', -1));
	DECLARE v_low {id} DEFAULT GREATEST(v_key, CASE p_state WHEN 'dead' THEN v_dead WHEN 'ready' THEN v_ready ELSE v_delayed END);
	DECLARE v_high {id} DEFAULT CASE p_state WHEN 'dead' THEN v_ready WHEN 'ready' THEN v_delayed ELSE v_end END;
	{begin_item_read};
	CALL {fn}list_stale(p_queue, v_stale);
	IF v_stale IS NULL THEN
		SELECT 'unsorted' AS tag;
	ELSEIF p_state = 'claimed' THEN
		SELECT {page_columns} FROM (
			SELECT '' AS id, k.name FROM (SELECT DISTINCT name FROM {claims} AND name > v_name) AS k STRAIGHT_JOIN {item_of_k}
			WHERE e.id >= v_ready AND e.updates = e.version
			UNION ALL
			SELECT '', name FROM {listed_stale} WHERE id >= v_ready AND name > v_name AND NOT {unclaimed}
		) AS k STRAIGHT_JOIN {item_of_k} ORDER BY k.name LIMIT p_limit;
	ELSE
		SELECT {page_columns} FROM (
			(SELECT id, name FROM {keys v_low v_high} AND updates = version AND {on_page} ORDER BY id, space, name LIMIT p_limit)
			UNION ALL
			(SELECT id, name FROM {listed_stale} WHERE id >= v_low AND id < v_high AND {on_page})
		) AS k STRAIGHT_JOIN {item_of_k} ORDER BY k.id, k.name LIMIT p_limit;
	END IF;
	{commit};
END//

{procedure}read_except({scope_parameters}, p_ranges MEDIUMBLOB) {invoker}
BEGIN
	{reader};
	DECLARE v_last, v_settled, v_visible BIGINT;
	DECLARE v_low, v_high {name};
	DECLARE listed CURSOR FOR SELECT UNHEX(low), UNHEX(high) FROM JSON_TABLE(CONVERT(p_ranges USING utf8mb4), '$[*]' COLUMNS (
		low {hex_name} PATH '$.low', high {hex_name} PATH '$.high')) AS listed_ranges;
	{begin_read};
	CALL {fn}snapshot(v_settled, v_last, v_visible);
	CALL {fn}expiries(v_now);
	{select_entries} WHERE p_space = '' AND space < 'item' AND {names} ORDER BY space, name, revision;
	OPEN listed;
	ranges: LOOP
		{fetch listed INTO v_low, v_high OR LEAVE ranges};
		{select_entries} WHERE space = 'item' AND name >= v_low AND name < v_high ORDER BY name, revision;
	END LOOP;
	CLOSE listed;
	{select_entries} WHERE p_space = '' AND space > 'item' AND space < '~record' AND {names} ORDER BY space, name, revision;
	CALL {fn}end_snapshot(v_settled, v_last, v_visible);
END//
