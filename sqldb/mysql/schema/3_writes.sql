-- Each write commits before it sends a result, so a client that stops reading holds no lock.

{procedure}open(p_session {id}, p_ttl BIGINT) {invoker}
BEGIN
	{writer};
	{begin_write};
	INSERT INTO {table}_sessions VALUES (p_session, p_ttl, {clock} + p_ttl) ON DUPLICATE KEY UPDATE id = id;
	{end_write};
	SELECT 'server' AS tag, {server} AS text;
END//

-- A renewal does not lock the counter. It waits longer for a lease than writers do, so they cannot starve it.
{procedure}renew(p_session {id}, p_ttl BIGINT) {invoker}
body: BEGIN
	{writer};
	DECLARE v_before, v_expires, v_latest, v_left, v_now BIGINT;
	DECLARE v_name {name};
	DECLARE v_lease {id};
	DECLARE v_ending, v_skipped BOOLEAN DEFAULT FALSE;
	DECLARE joined CURSOR FOR
		SELECT DISTINCT name, lease FROM {table}_entries FORCE INDEX (by_session) WHERE session = p_session AND lease <> '' ORDER BY name;
	{begin_write};
	SELECT expires, ttl INTO v_before, v_left FROM {table}_sessions WHERE id = p_session FOR UPDATE;
	SET v_now = {clock};
	IF (v_before > v_now) IS NOT TRUE THEN
		{fail 'over'};
	END IF;
	SET v_expires = GREATEST(LEAST(v_before, v_now + v_left), v_now + p_ttl);
	UPDATE {table}_sessions SET ttl = v_expires - v_now, expires = v_expires WHERE id = p_session;
	SET SESSION innodb_lock_wait_timeout = {renewal_wait};
	OPEN joined;
	leases: LOOP
		{fetch joined INTO v_name, v_lease OR LEAVE leases};
		BEGIN
			-- A lease client that breaks a guarded lock holds the row until the guard ends. Before that costs the session
			-- its other locks, report this one as lost.
			DECLARE EXIT HANDLER FOR {timeout} BEGIN
				SELECT id <> v_lease OR expires_at < UTC_TIMESTAMP(6) + INTERVAL p_ttl DIV 2 MICROSECOND INTO v_ending
				FROM {table} WHERE name = v_name;
				IF v_ending IS NOT TRUE OR @@innodb_rollback_on_timeout THEN
					RESIGNAL;
				END IF;
				SET v_skipped = TRUE;
			END;
			UPDATE {table} FORCE INDEX (PRIMARY) SET expires_at = GREATEST(expires_at, {epoch} + INTERVAL v_expires MICROSECOND)
			WHERE name = v_name AND id = v_lease;
			IF v_expires < v_before THEN -- the clock was set back
				SELECT COALESCE(MAX(s.expires), v_expires) INTO v_latest FROM {table}_entries e STRAIGHT_JOIN {table}_sessions s ON s.id = e.session
				WHERE e.space = 'lock' AND e.name = v_name AND e.lease = v_lease;
				UPDATE {table} FORCE INDEX (PRIMARY) SET expires_at = {epoch} + INTERVAL v_latest MICROSECOND WHERE name = v_name AND id = v_lease;
			END IF;
		END;
	END LOOP;
	CLOSE joined;
	{end_write};

	{start_read};
	SELECT 'renewed' AS tag, EXISTS (SELECT 1 FROM {table}_entries WHERE space = 'inbox' AND name = p_session) AS number, {server} AS text;
	SELECT 'owned' AS tag, space, name, revision, id FROM {table}_entries FORCE INDEX (by_session) WHERE session = p_session;
	IF v_name IS NOT NULL THEN
		SELECT 'lost' AS tag, e.space, e.name, e.revision, e.id, e.lease
		FROM {table}_entries e FORCE INDEX (by_session) LEFT JOIN {table} l FORCE INDEX (PRIMARY) ON l.name = e.name
		WHERE e.session = p_session AND e.lease <> ''
			AND (NOT l.id <=> e.lease OR v_skipped AND l.expires_at < {epoch} + INTERVAL v_expires MICROSECOND);
	END IF;
	CALL {fn}expiries(v_now);
	{commit};
END//

-- Each entry is removed in its own transaction, because no lease may be locked after the counter.
{procedure}end(p_session {id}, p_if_expired BOOLEAN) {invoker}
body: BEGIN
	{writer};
	DECLARE v_expires, v_position BIGINT;
	DECLARE v_deadline BIGINT DEFAULT {clock} + 500000;
	DECLARE v_removed INT DEFAULT 0;
	DECLARE v_space, v_failure {space};
	DECLARE v_name {name};
	DECLARE v_id {id};
	DECLARE v_guarded, v_more BOOLEAN DEFAULT FALSE;
	DECLARE owned CURSOR FOR
		SELECT space, name, revision, id FROM {table}_entries FORCE INDEX (by_session) WHERE session = p_session ORDER BY revision DESC;
	{begin_write};
	{lock_session};
	IF p_if_expired AND v_expires > {clock} THEN
		{fail 'done'};
	END IF;
	UPDATE {table}_sessions SET expires = 0 WHERE id = p_session;
	OPEN owned;
	entries: LOOP
		{fetch owned INTO v_space, v_name, v_position, v_id OR LEAVE entries};
		{save};
		{start_write};
		{lock_session}; -- other clients are removing the same entries
		CALL {fn}guarded(v_name, v_id, v_guarded);
		IF NOT v_guarded THEN
			BEGIN
				DECLARE EXIT HANDLER FOR {timeout} BEGIN -- a later call removes the entry
					{rollback};
					{start_write};
				END;
				CALL {fn}remove(v_revision, 'expire', v_space, v_name, v_position, v_id, v_failure);
				SET v_removed = v_removed + (NOT v_failure <=> 'guarded');
			END;
		END IF;
		IF v_removed > 0 AND {clock} > v_deadline THEN
			LEAVE entries;
		END IF;
	END LOOP;
	CLOSE owned;
	SELECT TRUE INTO v_more FROM {table}_entries FORCE INDEX (by_session) WHERE session = p_session LIMIT 1;
	IF NOT v_more THEN
		DELETE FROM {table}_sessions WHERE id = p_session;
		DELETE FROM {table}_lanes WHERE session = p_session;
	END IF;
	{end_write};
	SELECT IF(v_more, 'more', 'done') AS tag, v_removed AS number;
END//

{procedure}enter(p_session {id}, p_lane INT, p_sequence BIGINT, p_space {space}, p_name {name}, p_id {id}, p_value MEDIUMBLOB,
	p_quiet BOOLEAN, p_register_space {space}, p_register_old BIGINT, p_register_value MEDIUMBLOB) {invoker}
body: BEGIN
	{writer};
	DECLARE v_expires, v_latest, v_position, v_now, v_last_token BIGINT;
	DECLARE v_token BIGINT DEFAULT 0;
	DECLARE v_lease {id};
	DECLARE v_lease_expires DATETIME(6);
	DECLARE v_joined, v_matched BOOLEAN DEFAULT FALSE;
	DECLARE a_revision, a_version, a_token, a_created BIGINT; -- the entry ahead
	DECLARE a_id, a_session, a_lease {id};
	DECLARE a_value MEDIUMBLOB;
	{begin_write};
	{share_session};
	IF p_space = 'lock' THEN
		CALL {fn}lock_lease(p_name, v_lease, v_last_token, v_lease_expires);
	END IF;
	IF (v_expires > {clock}) IS NOT TRUE THEN
		{fail 'over'};
	END IF;
	{advance_lane};
	IF ROW_COUNT() = 0 THEN
		SELECT revision INTO v_position FROM {table}_entries FORCE INDEX (by_session) WHERE session = p_session AND id = p_id;
		IF v_position IS NULL THEN
			{fail 'duplicate'};
		END IF;
		{end_write};
		CALL {fn}position(p_session, p_space, p_name, v_position, p_id, 'duplicate');
		LEAVE body;
	END IF;

	IF p_space = 'lock' THEN
		SELECT token INTO a_token FROM {last_entry};
		SET v_token = GREATEST({clock}, v_last_token + 1, COALESCE(a_token, 0) + {tokens});
		CALL {fn}acquire(v_revision, p_session, v_expires, p_name, NULL, p_id, p_value, v_token, v_lease, v_last_token, v_lease_expires, v_joined);
	END IF;
	CALL {fn}lock_counter(v_revision);
	SELECT revision, id, version, token, session, lease, value, created
	INTO a_revision, a_id, a_version, a_token, a_session, a_lease, a_value, a_created FROM {last_entry};
	IF p_register_space IS NOT NULL THEN
		SELECT TRUE INTO v_matched FROM {table}_entries
		WHERE space = p_register_space AND name = p_name AND revision = 0 AND version = p_register_old;
		IF NOT v_matched THEN
			{fail 'conflict'};
		ELSEIF a_revision IS NOT NULL THEN
			{end_write}; -- keeps the lane's sequence
			SELECT 'occupied' AS tag;
			LEAVE body;
		END IF;
	END IF;
	SET v_position = v_revision + 1, v_now = {clock};
	INSERT INTO {table}_entries
	VALUES (p_space, p_name, v_position, p_id, v_position, v_token, p_session, IF(v_joined, v_lease, ''), p_value, v_now, 0);
	CALL {fn}log(v_revision, 'put', p_space, p_name, v_position);
	IF p_register_space IS NOT NULL THEN
		CALL {fn}write(v_revision, p_register_space, p_name, p_register_old, v_position, v_now, p_register_value, v_matched);
	END IF;
	{end_write};
	SELECT 'own', p_space, p_name, v_position, p_id, v_position, v_token, p_session, IF(v_joined, v_lease, ''), NULL, v_now, 1, v_lease;
	IF a_revision IS NOT NULL THEN
		SELECT 'ahead', p_space, p_name, a_revision, a_id, a_version, a_token, a_session, a_lease, a_value, a_created, NULL, NULL;
	END IF;
END//

{procedure}join({key_parameters}) {invoker}
body: BEGIN
	{writer};
	DECLARE v_expires, v_last_token, v_version, v_token, v_created BIGINT;
	DECLARE v_lease, v_old_lease {id};
	DECLARE v_lease_expires DATETIME(6);
	DECLARE v_value MEDIUMBLOB;
	DECLARE v_joined BOOLEAN;
	{begin_write};
	{share_session};
	CALL {fn}lock_lease(p_name, v_lease, v_last_token, v_lease_expires);
	IF (v_expires > {clock}) IS NOT TRUE THEN
		{fail 'over'};
	END IF;
	SELECT version, token, lease, value, created INTO v_version, v_token, v_old_lease, v_value, v_created FROM {table}_entries WHERE {key};
	IF v_version IS NULL THEN
		{fail 'gone'};
	END IF;
	CALL {fn}acquire(v_revision, p_session, v_expires, p_name, p_revision, p_id, v_value, v_token, v_lease, v_last_token, v_lease_expires, v_joined);
	IF NOT v_joined THEN
		{fail 'taken'};
	END IF;
	IF v_lease <> v_old_lease THEN
		CALL {fn}lock_counter(v_revision);
		UPDATE {table}_entries SET lease = v_lease, token = v_token WHERE {key};
		CALL {fn}log(v_revision, 'put', p_space, p_name, p_revision);
	END IF;
	{end_write};
	SELECT 'own', p_space, p_name, p_revision, p_id, v_version, v_token, p_session, v_lease, v_value, v_created, NULL, NULL;
END//

{procedure}update({key_parameters}, p_sequence BIGINT, p_value MEDIUMBLOB) {invoker}
body: BEGIN
	{writer};
	DECLARE v_last_token, v_version, v_token, v_created, v_updates, v_head BIGINT;
	DECLARE v_lease, v_joined {id};
	DECLARE v_lease_expires DATETIME(6);
	DECLARE v_alive BOOLEAN DEFAULT FALSE;
	{begin_write};
	IF p_space = 'lock' THEN
		CALL {fn}lock_lease(p_name, v_lease, v_last_token, v_lease_expires);
	END IF;
	CALL {fn}lock_counter(v_revision);
	{check_alive};
	IF NOT v_alive THEN
		{fail 'over'};
	END IF;
	SELECT version, token, lease, created, updates INTO v_version, v_token, v_joined, v_created, v_updates FROM {table}_entries WHERE {key};
	IF v_version IS NULL THEN
		{fail 'gone'};
	END IF;
	IF v_updates < p_sequence THEN
		SET v_version = v_revision + 1;
		UPDATE {table}_entries SET version = v_version, updates = p_sequence, value = p_value WHERE {key};
		CALL {fn}log(v_revision, 'put', p_space, p_name, p_revision);
		SELECT MIN(revision) INTO v_head FROM {table}_entries WHERE space = p_space AND name = p_name;
		IF v_joined <> '' AND v_joined = v_lease AND v_head = p_revision THEN -- cannot wait: the row is locked, and no index changes
			UPDATE {table} SET locked_by = CONVERT(p_value USING utf8mb4) WHERE name = p_name;
		END IF;
	END IF;
	{end_write};
	SELECT 'own', p_space, p_name, p_revision, p_id, v_version, v_token, p_session, v_joined, NULL, v_created, NULL, NULL;
END//

{procedure}leave({key_parameters}) {invoker}
body: BEGIN
	{writer};
	DECLARE v_failure {space};
	DECLARE v_alive BOOLEAN DEFAULT FALSE;
	{begin_write};
	CALL {fn}remove(v_revision, 'delete', p_space, p_name, p_revision, p_id, v_failure);
	IF v_failure IS NOT NULL THEN
		{check_alive};
		{fail IF(v_failure = 'gone' AND NOT v_alive, 'over', v_failure)};
	END IF;
	{end_write};
END//

{procedure}complete(p_register_space {space}, p_space {space}, p_name {name}, p_revision BIGINT, p_id {id}, p_old BIGINT,
	p_quiet BOOLEAN) {invoker}
body: BEGIN
	{writer};
	DECLARE v_matched BOOLEAN;
	DECLARE v_failure {space};
	{begin_write};
	CALL {fn}lock_counter(v_revision);
	CALL {fn}write(v_revision, p_register_space, p_name, p_old, v_revision + 1, {clock}, NULL, v_matched);
	IF NOT v_matched THEN
		{fail 'conflict'};
	END IF;
	CALL {fn}remove(v_revision, 'delete', p_space, p_name, p_revision, p_id, v_failure);
	{end_write};
END//

{procedure}swap(p_space {space}, p_name {name}, p_old BIGINT, p_value MEDIUMBLOB, p_quiet BOOLEAN) {invoker}
BEGIN
	{writer};
	DECLARE v_version, v_created BIGINT;
	DECLARE v_value MEDIUMBLOB;
	DECLARE v_matched, v_more BOOLEAN;
	{begin_write};
	CALL {fn}lock_counter(v_revision);
	SET v_version = v_revision + 1, v_created = {clock};
	CALL {fn}write(v_revision, p_space, p_name, p_old, v_version, v_created, p_value, v_matched);
	IF NOT v_matched THEN
		SET v_revision = NULL, v_version = NULL, v_created = NULL; -- a lost race should not write
		SELECT version, value, created INTO v_version, v_value, v_created FROM {table}_entries WHERE {register};
	ELSEIF p_space = 'item' AND v_version MOD 61 = 0 THEN -- keeps the watermark recent while no worker runs
		CALL {fn}catch_up(v_revision, v_more);
	END IF;
	{end_write};
	SELECT IF(v_matched, 'written', 'conflict') AS tag, v_version AS version, v_value AS value, v_created AS created;
END//

{procedure}delete(p_keys MEDIUMBLOB) {invoker}
BEGIN
	{writer};
	{declare_listed};
	DECLARE v_matched BOOLEAN;
	DECLARE v_deleted JSON DEFAULT '[]';
	{listed_cursor};
	{begin_write};
	OPEN listed;
	CALL {fn}lock_counter(v_revision);
	each_key: LOOP
		{fetch listed INTO k_index, k_space, k_name, k_revision, k_id OR LEAVE each_key};
		CALL {fn}write(v_revision, k_space, k_name, k_revision, v_revision + 1, {clock}, NULL, v_matched);
		IF v_matched THEN
			SET v_deleted = JSON_ARRAY_APPEND(v_deleted, '$', k_index);
		END IF;
	END LOOP;
	CLOSE listed;
	{end_write};
	SELECT 'deleted' AS tag, i AS number FROM JSON_TABLE(v_deleted, '$[*]' COLUMNS (i INT PATH '$')) AS deleted;
END//

-- Deletes the changes that are no longer recent, except the last of them, which recent cursors may refer to.
{procedure}prune() {invoker}
BEGIN
	{writer};
	DECLARE v_now BIGINT DEFAULT {clock};
	DECLARE v_keep BIGINT;
	{begin_write};
	SELECT MAX(serial_no) + 1 INTO v_keep FROM {table}_changes;
	SELECT serial_no INTO v_keep FROM {table}_changes WHERE serial_no < v_keep AND {recent} ORDER BY serial_no LIMIT 1;
	SELECT MAX(serial_no) INTO v_keep FROM {table}_changes WHERE serial_no < v_keep;
	DELETE FROM {table}_changes WHERE serial_no < v_keep ORDER BY serial_no LIMIT 50000;
	{end_write};
END//
