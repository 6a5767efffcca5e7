-- A work item has its sort key in the column id, which other stored values don't use, so the index by_session orders items.
-- A key consists of a hash of the queue's name, a letter for a list, a rank, and a position among the items of that rank:
--
--   d  dead
--   r  ready; a higher priority has a lower rank
--   w  waiting until a worker finds it due; the rank is the due time
--
-- An item keeps its key while it is claimed.
--
-- The procedures of version 1 don't maintain keys, so the column updates has the version for which the key was computed. An
-- item is stale if its version differs. Versions increase in commit order, so the index by_version finds all stale items above
-- a watermark, which is the column updates of the row 'loaded'. An index on generated columns would need no watermark, but
-- the inserts of version 1 fail with further visible columns, and MySQL has invisible ones only from 8.0.23.

-- Converts a JSON time in UTC to Unix microseconds, rounding up. o_time is NULL for any other text.
{procedure}parse_time(p_text {field_type}, OUT o_time BIGINT) {invoker}
BEGIN
	DECLARE v_minute DATETIME;
	DECLARE EXIT HANDLER FOR SQLSTATE '22007', SQLWARNING SET o_time = NULL;
	IF p_text REGEXP '^"[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-5][0-9]([.][0-9]{1,9})?Z"\\z' THEN
		SET v_minute = CONCAT(SUBSTRING(p_text, 2, 16), ':00');
		SET o_time = TIMESTAMPDIFF(MICROSECOND, {epoch}, v_minute)
			+ CEILING(CAST(SUBSTRING_INDEX(SUBSTRING(p_text, 19), 'Z', 1) AS DECIMAL(11, 9)) * 1000000);
	END IF;
END//

-- Computes an item's key, and never fails on malformed data. If p_now is 0, no due time has passed.
{procedure}sort_key(p_name {name}, p_version BIGINT, p_value MEDIUMBLOB, p_now BIGINT, OUT o_key {id}) {invoker}
BEGIN
	DECLARE v_header MEDIUMBLOB DEFAULT {header p_value};
	DECLARE v_queue {name} DEFAULT SUBSTRING_INDEX(p_name, x'00', 1);
	DECLARE v_list BINARY(1) DEFAULT 'r';
	DECLARE v_rank BIGINT UNSIGNED DEFAULT 9223372036854775807;
	DECLARE v_field {field_type} DEFAULT {field first};
	DECLARE v_number DECIMAL(20);
	IF v_field <> '' AND v_field REGEXP '^[0-9]{1,19}\\z' THEN
		SET v_number = v_field, p_version = IF(v_number > 0 AND v_number < 1 << 51, v_number, p_version);
	END IF;
	SET v_field = {field priority};
	IF v_field <> '' AND v_field REGEXP '^[+-]?[0-9]{1,19}\\z' THEN
		SET v_number = v_field, v_number = 9223372036854775807 - v_number;
		SET v_rank = IF(v_number >= 0 AND v_number < 18446744073709551616, v_number, v_rank);
	END IF;
	IF LENGTH(p_name) <= LENGTH(v_queue) + 1
		OR INSTR(v_header, ',"dead":"') AND SUBSTRING(v_header, INSTR(v_header, ',"dead":"') + 9, 1) NOT IN ('', '"') THEN
		SET v_list = 'd';
	ELSEIF INSTR(v_header, ',"due":') THEN
		CALL {fn}parse_time({field due}, v_number);
		IF v_number > p_now THEN
			SET v_list = 'w', v_rank = v_number;
		END IF;
	END IF;
	SET o_key = CONCAT({hash v_queue}, v_list, {hex v_rank}, {hex p_version});
END//

-- Recomputes an item's key. The caller has locked the counter.
{procedure}sort(p_name {name}, p_now BIGINT) {invoker}
BEGIN
	DECLARE v_version BIGINT;
	DECLARE v_value MEDIUMBLOB;
	DECLARE v_key {id};
	SELECT version, value INTO v_version, v_value FROM {table}_entries WHERE {item p_name};
	CALL {fn}sort_key(p_name, v_version, v_value, p_now, v_key);
	UPDATE {table}_entries SET id = v_key, updates = version WHERE {item p_name};
END//

-- Sorts some stale items, and advances the watermark. o_more reports whether more may remain, and is NULL if the index is
-- missing. The caller has locked the counter, which is at p_revision, and saves it.
{procedure}catch_up(p_revision BIGINT, OUT o_more BOOLEAN) {invoker}
BEGIN
	DECLARE v_watermark, v_version, v_sorted BIGINT DEFAULT 0;
	DECLARE v_name {name};
	DECLARE stale CURSOR FOR SELECT name, version FROM {stale_items} ORDER BY version LIMIT {sort_batch};
	DECLARE EXIT HANDLER FOR {no_index} SET o_more = NULL;
	{read_watermark};
	IF v_watermark = 0 THEN
		{require_entries};
	END IF;
	OPEN stale;
	items: LOOP
		{fetch stale INTO v_name, v_version OR LEAVE items};
		CALL {fn}sort(v_name, 0);
		SET v_sorted = v_sorted + 1;
	END LOOP;
	CLOSE stale;
	SET o_more = v_sorted = {sort_batch}, v_watermark = IF(o_more, LEAST(v_version - 1, p_revision), p_revision);
	INSERT INTO {table}_entries VALUES ('loaded', x'ffff', 0, '', 0, 0, '', '', '', 0, v_watermark) ON DUPLICATE KEY UPDATE updates = v_watermark;
END//

-- Sorts some stale items, and returns whether more may remain.
{procedure}repair() {invoker}
BEGIN
	{writer};
	DECLARE v_more BOOLEAN;
	{begin_write};
	CALL {fn}lock_counter(v_revision);
	CALL {fn}catch_up(v_revision, v_more);
	{end_write};
	SELECT v_more IS TRUE;
END//
