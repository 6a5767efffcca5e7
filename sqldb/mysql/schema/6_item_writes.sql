-- The counter serializes these writes, so they choose items without locking reads, and change rows only by primary key. They
-- therefore lock no gaps, and pass over the uncommitted rows of other transactions.

-- Claims an available item, and counts its attempt if it is fresh. The caller has locked the counter.
{procedure}claim(INOUT io_revision BIGINT, p_session {id}, p_name {name}, p_id {id}, p_value MEDIUMBLOB, p_at BIGINT) {invoker}
BEGIN
	DECLARE v_claim BIGINT DEFAULT io_revision + 1;
	DECLARE v_version BIGINT;
	DECLARE v_item, v_header MEDIUMBLOB;
	INSERT INTO {table}_entries VALUES ('claim', p_name, v_claim, p_id, v_claim, 0, p_session, '', p_value, p_at, 0);
	CALL {fn}log(io_revision, 'put', 'claim', p_name, v_claim);
	SELECT version, value INTO v_version, v_item FROM {table}_entries WHERE {item p_name};
	SET v_header = {header v_item};
	IF v_header <> '' AND {field first} = '' AND {field attempts} = '' THEN -- the key stays valid
		SET v_item = CONCAT(v_header, ',"first":', v_version, ',"attempts":1', SUBSTRING(v_item, LENGTH(v_header) + 1));
		SET io_revision = io_revision + 1;
		UPDATE {table}_entries SET version = v_claim, updates = v_claim, value = v_item, created = p_at WHERE {item p_name};
		INSERT INTO {table}_changes VALUES (io_revision, 'put', p_at, 'item', p_name, v_version, '', v_claim,
			0, '', '', IF(LENGTH(v_item) > {max_logged_value}, NULL, v_item), p_at);
	END IF;
END//

-- Moves some due items to the ready list, and claims the first items there. The caller has locked the counter.
{procedure}claim_first(INOUT io_revision BIGINT, p_session {id}, p_queue {name}, p_limit BIGINT, p_now BIGINT, p_id {id},
	p_value MEDIUMBLOB) {invoker}
BEGIN
	{declare_lists};
	DECLARE v_name {name};
	DECLARE v_taken INT DEFAULT 0;
	DECLARE v_at BIGINT DEFAULT {clock};
	DECLARE due CURSOR FOR SELECT name FROM {keys v_waiting v_delayed} ORDER BY id LIMIT {sort_batch};
	DECLARE ready CURSOR FOR SELECT name FROM {keys v_ready v_waiting} AND {unclaimed} ORDER BY id LIMIT p_limit;
	OPEN due;
	promotions: LOOP
		{fetch due INTO v_name OR LEAVE promotions};
		CALL {fn}sort(v_name, p_now);
	END LOOP;
	CLOSE due;
	OPEN ready;
	claims: LOOP
		{fetch ready INTO v_name OR LEAVE claims};
		SET v_taken = v_taken + 1;
		CALL {fn}claim(io_revision, p_session, v_name, CONCAT(p_id, '.', v_taken), p_value, v_at);
	END LOOP;
	CLOSE ready;
END//

{procedure}take(p_session {id}, p_lane INT, p_sequence BIGINT, p_queue {name}, p_limit BIGINT, p_now BIGINT, p_id {id},
	p_value MEDIUMBLOB, p_quiet BOOLEAN) {invoker}
body: BEGIN
	{writer};
	DECLARE v_expires BIGINT;
	DECLARE v_more, v_paused, v_staged BOOLEAN DEFAULT FALSE;
	{begin_write};
	{share_session};
	IF (v_expires > {clock}) IS NOT TRUE THEN
		{fail 'over'};
	END IF;
	{advance_lane};
	IF ROW_COUNT() > 0 THEN
		CALL {fn}lock_counter(v_revision);
		CALL {fn}has_staged(p_queue, v_staged);
		IF v_staged THEN
			CALL {fn}unstage(v_revision, p_queue);
		END IF;
		CALL {fn}catch_up(v_revision, v_more);
		SELECT TRUE INTO v_paused FROM {pause};
		IF v_more IS NULL THEN
			{fail 'unindexed'};
		ELSEIF NOT v_more AND NOT v_paused THEN -- a stale key may belong to an item that is dead or delayed
			CALL {fn}claim_first(v_revision, p_session, p_queue, p_limit, p_now, p_id, p_value);
		END IF;
	END IF;
	{end_write};

	{start_read};
	SELECT 'claim' AS tag, k.name, k.revision, k.id, e.version, e.value, k.created
	FROM {table}_entries k FORCE INDEX (by_session) LEFT JOIN {item_of_k}
	WHERE k.session = p_session AND k.id > CONCAT(p_id, '.') AND k.id < CONCAT(p_id, '/') ORDER BY k.revision;
	{commit};
END//

{procedure}ack(p_claims MEDIUMBLOB, p_quiet BOOLEAN) {invoker}
BEGIN
	{writer};
	{declare_listed};
	DECLARE k_version BIGINT;
	DECLARE v_matched BOOLEAN;
	DECLARE v_failure {space};
	DECLARE v_applied JSON DEFAULT '[]';
	DECLARE listed CURSOR FOR SELECT i, UNHEX(name), revision, id, version FROM JSON_TABLE(CONVERT(p_claims USING utf8mb4), '$[*]' COLUMNS (
		i INT PATH '$.i', name {hex_name} PATH '$.name', revision BIGINT PATH '$.revision', id VARCHAR(64) PATH '$.id',
		version BIGINT PATH '$.version')) AS listed_claims;
	{begin_write};
	OPEN listed;
	CALL {fn}lock_counter(v_revision);
	claims: LOOP
		{fetch listed INTO k_index, k_name, k_revision, k_id, k_version OR LEAVE claims};
		CALL {fn}write(v_revision, 'item', k_name, k_version, v_revision + 1, {clock}, NULL, v_matched);
		IF v_matched THEN
			CALL {fn}remove(v_revision, 'delete', 'claim', k_name, k_revision, k_id, v_failure);
			SET v_applied = JSON_ARRAY_APPEND(v_applied, '$', k_index);
		END IF;
	END LOOP;
	CLOSE listed;
	{end_write};
	SELECT 'applied' AS tag, i AS number FROM JSON_TABLE(v_applied, '$[*]' COLUMNS (i INT PATH '$')) AS applied;
END//

-- Inserts all items at once, because other writes wait meanwhile. Only those that may lack the default key are sorted one by one.
{procedure}put(p_items MEDIUMBLOB, p_values MEDIUMBLOB) {invoker}
BEGIN
	{writer};
	DECLARE v_name {name};
	DECLARE v_now BIGINT;
	DECLARE v_old, v_written, v_more BOOLEAN;
	DECLARE v_existing {json_elements} DEFAULT '';
	DECLARE unusual CURSOR FOR SELECT k.name, c.serial_no IS NULL
		FROM {listed_items} LEFT JOIN {table}_changes c ON c.serial_no = v_revision + i
		WHERE c.serial_no IS NULL OR RIGHT(k.name, 1) = x'00' OR INSTR(k.value, ',"priority":') OR INSTR(k.value, ',"due":')
			OR INSTR(k.value, ',"first":') OR INSTR(k.value, ',"dead":');
	{begin_write};
	CALL {fn}lock_counter(v_revision);
	{require_entries};
	SET v_now = {clock};
	INSERT INTO {table}_changes
	SELECT v_revision + i, 'put', v_now, 'item', k.name, 0, '', v_revision + i, 0, '', '', IF(size > {max_logged_value}, NULL, k.value), v_now
	FROM {listed_items} LEFT JOIN {item_of_k} WHERE e.name IS NULL;
	SET v_written = ROW_COUNT() > 0;
	INSERT INTO {table}_entries
	SELECT 'item', k.name, 0, CONCAT({hash SUBSTRING_INDEX(k.name, x'00', 1)}, 'r7FFFFFFFFFFFFFFF', {hex c.version}), c.version,
		0, '', '', k.value, v_now, c.version
	FROM {listed_items} STRAIGHT_JOIN {table}_changes c FORCE INDEX (PRIMARY) ON c.serial_no = v_revision + i;
	OPEN unusual;
	items: LOOP
		{fetch unusual INTO v_name, v_old OR LEAVE items};
		IF v_old THEN
			SET v_existing = CONCAT(v_existing, ',"', HEX(v_name), '"');
		ELSE
			CALL {fn}sort(v_name, 0);
		END IF;
	END LOOP;
	CLOSE unusual;
	SET v_revision = v_revision + JSON_LENGTH(CONVERT(p_items USING utf8mb4));
	CALL {fn}catch_up(v_revision, v_more);
	{end_write};
	IF v_written THEN
		SELECT 'written' AS tag;
	END IF;
	SELECT 'exists' AS tag, UNHEX(name) AS name FROM JSON_TABLE({array v_existing}, '$[*]' COLUMNS (name {hex_name} PATH '$')) AS existing;
END//
