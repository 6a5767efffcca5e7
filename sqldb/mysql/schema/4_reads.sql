-- Each read uses one snapshot, and locks no rows.
--
-- MariaDB does not take a snapshot atomically, so one can show a commit without an earlier one. The next snapshot shows both.

-- Returns an entry and its predecessor, or the tag p_missing.
{procedure}position({key_parameters}, p_missing {space}) {invoker}
BEGIN
	{reader};
	DECLARE v_alive, v_exists BOOLEAN DEFAULT FALSE;
	DECLARE v_lease {id};
	{begin_read};
	SELECT TRUE INTO v_alive FROM {table}_sessions WHERE id = p_session AND expires > v_now;
	SELECT TRUE INTO v_exists FROM {table}_entries WHERE {key};
	IF v_alive AND v_exists THEN
		SELECT id INTO v_lease FROM {table} WHERE name = p_name AND p_space = 'lock';
		SELECT 'own' AS tag, space, name, revision, id, version, token, session, lease, created, v_lease AS text
		FROM {table}_entries WHERE {key};
		SELECT 'ahead' AS tag, {columns} FROM {table}_entries FORCE INDEX (PRIMARY)
		WHERE space = p_space AND name = p_name AND revision < p_revision ORDER BY revision DESC LIMIT 1;
	ELSE
		SELECT IF(v_alive, p_missing, 'over') AS tag;
	END IF;
	{commit};
END//

{procedure}locate({key_parameters}) {invoker}
BEGIN
	CALL {fn}position(p_session, p_space, p_name, p_revision, p_id, 'gone');
	IF p_space = 'lock' THEN
		SELECT 'server' AS tag, {server} AS text;
	END IF;
END//

{procedure}get(p_space {space}, p_name {name}) {invoker}
BEGIN
	{reader};
	{begin_read};
	{require_entries};
	SELECT 'entry' AS tag, {columns} FROM {table}_entries WHERE {register};
	{commit};
END//

{procedure}count({scope_parameters}, p_limit BIGINT) {invoker}
BEGIN
	{reader};
	{begin_read};
	{require_entries};
	SELECT 'count' AS tag, COUNT(*) AS number FROM (
		SELECT 1 FROM {table}_entries FORCE INDEX (PRIMARY) WHERE space = p_space AND {names} AND revision = 0 LIMIT p_limit) AS counted;
	{commit};
END//

{procedure}probe(p_keys MEDIUMBLOB) {invoker}
BEGIN
	{reader};
	{declare_listed};
	DECLARE v_ahead INT;
	{listed_cursor};
	{begin_read};
	OPEN listed;
	each_key: LOOP
		{fetch listed INTO k_index, k_space, k_name, k_revision, k_id OR LEAVE each_key};
		SELECT COUNT(*) INTO v_ahead FROM (
			SELECT 1 FROM {table}_entries FORCE INDEX (PRIMARY)
			WHERE space = k_space AND name = k_name AND revision < k_revision LIMIT {max_ahead}) AS ahead;
		SELECT 'state' AS tag, k_index AS revision, version, v_ahead AS number, {missing_session} AS text
		FROM {table}_entries e WHERE space = k_space AND name = k_name AND revision = k_revision AND id = k_id;
	END LOOP;
	CLOSE listed;
	CALL {fn}expiries(v_now);
	{commit};
END//

-- A cursor is the last change that its reader has seen, or 0 for an empty log. If that change is missing, it was either
-- pruned or lost in a failover. A log that starts with a recent change has never been pruned.
{procedure}changes({scope_parameters}, p_cursor {id}, p_limit BIGINT) {invoker}
BEGIN
	{reader};
	DECLARE v_seen BIGINT DEFAULT CAST(p_cursor AS SIGNED);
	DECLARE v_valid BOOLEAN DEFAULT v_seen = 0;
	DECLARE v_last BIGINT;
	{begin_read};
	SELECT GREATEST(COALESCE(MAX(serial_no), 0), v_seen) INTO v_last FROM {table}_changes;
	IF v_last > v_seen THEN
		{next_snapshot};
	END IF;
	IF v_seen = 0 THEN
		SELECT {recent} INTO v_valid FROM {table}_changes ORDER BY serial_no LIMIT 1;
	ELSE
		SELECT TRUE INTO v_valid FROM {table}_changes WHERE serial_no = v_seen;
	END IF;
	IF v_valid THEN
		SELECT 'cursor' AS tag, v_last AS text;
		CALL {fn}expiries(v_now);
		SELECT kind AS tag, {columns}, GREATEST(v_now - logged, 0) AS number FROM {table}_changes
		WHERE serial_no > v_seen AND serial_no <= v_last AND (p_space = '' AND space <> '~record' OR space = p_space) AND {names}
		ORDER BY serial_no LIMIT p_limit;
	ELSE
		SELECT 'outdated' AS tag;
	END IF;
	{commit};
END//

-- Replaces the caller's snapshot with one that has every change up to o_settled, and o_visible more. It returns the cursor.
{procedure}snapshot(OUT o_settled BIGINT, OUT o_last BIGINT, OUT o_visible BIGINT) {invoker}
BEGIN
	DECLARE v_counter BOOLEAN DEFAULT FALSE;
	SELECT COALESCE(MAX(serial_no), 0) INTO o_settled FROM {table}_changes;
	{next_snapshot};
	{require_entries};
	SELECT TRUE INTO v_counter FROM {table}_revision WHERE id = 1;
	IF NOT v_counter THEN
		{no_counter};
	END IF;
	SELECT COALESCE(MAX(serial_no), o_settled), COUNT(*) INTO o_last, o_visible FROM {table}_changes WHERE serial_no > o_settled;
	SELECT 'cursor' AS tag, o_last AS text;
END//

-- Ends the transaction, and returns 'torn' if its snapshot lacked a change before the cursor.
{procedure}end_snapshot(p_settled BIGINT, p_last BIGINT, p_visible BIGINT) {invoker}
BEGIN
	IF p_visible > 0 THEN
		{next_snapshot};
		SELECT IF(COUNT(*) > p_visible, 'torn', 'whole') AS tag FROM {table}_changes WHERE serial_no > p_settled AND serial_no <= p_last;
	END IF;
	{commit};
END//
