-- The order of locks is: a session, leases and their members, a lane, the counter, entries. A lease's row serializes the
-- writes to its lock's queue.
--
-- Only leases and members can be blocked by a guarded transaction, directly or through a lease client that waits for one.
-- SKIP LOCKED cannot detect its gap locks, so the procedures finish with both tables before they lock the counter.
--
-- Tables are read only with SELECT statements, because InnoDB locks the rows that a subquery in SET or IF reads.

-- Locks the counter, unless io_revision shows that the transaction already has. Revisions follow the clock, so that they
-- keep increasing after data is lost.
{procedure}lock_counter(INOUT io_revision BIGINT) {invoker}
BEGIN
	IF io_revision IS NULL THEN
		SET SESSION innodb_lock_wait_timeout = {long_wait};
		SELECT revision INTO io_revision FROM {table}_revision WHERE id = 1 FOR UPDATE;
		IF io_revision IS NULL THEN
			{no_counter};
		END IF;
		SET io_revision = GREATEST(io_revision, {clock} DIV 10);
	END IF;
END//

-- Locks a lease's row, and creates the row if it is missing.
{procedure}lock_lease(p_name {name}, OUT o_id {id}, OUT o_token BIGINT, OUT o_expires DATETIME(6)) {invoker}
BEGIN
	SET SESSION innodb_lock_wait_timeout = {short_wait};
	REPEAT
		SELECT COALESCE(id, ''), COALESCE(token, 0), expires_at INTO o_id, o_token, o_expires
		FROM {table} FORCE INDEX (PRIMARY) WHERE name = p_name FOR UPDATE;
		IF o_id IS NULL THEN
			{require_leases};
			{upsert_lease} name = name;
		END IF;
	UNTIL o_id IS NOT NULL END REPEAT;
END//

-- Reports whether a transaction has called Guard for an entry. If not, it keeps Guard waiting until this one ends.
{procedure}guarded(p_name {name}, p_id {id}, OUT o_guarded BOOLEAN) {invoker}
BEGIN
	DECLARE v_free BOOLEAN DEFAULT FALSE;
	SET o_guarded = FALSE;
	SELECT TRUE INTO v_free FROM {table}_members WHERE name = p_name AND id = p_id FOR UPDATE SKIP LOCKED;
	IF NOT v_free THEN
		SELECT TRUE INTO o_guarded FROM {table}_members WHERE name = p_name AND id = p_id;
	END IF;
END//

-- Logs the current state of an entry. The caller has locked the counter.
{procedure}log(INOUT io_revision BIGINT, p_kind {space}, p_space {space}, p_name {name}, p_revision BIGINT) {invoker}
BEGIN
	SET io_revision = io_revision + 1;
	INSERT INTO {table}_changes
	SELECT io_revision, p_kind, {clock}, space, name, revision, id, version, token, session, lease, IF(p_kind = 'put', value, NULL), created
	FROM {table}_entries WHERE space = p_space AND name = p_name AND revision = p_revision;
END//

-- Creates, replaces or deletes a stored value if it has the version p_old. The caller has locked the counter.
{procedure}write(INOUT io_revision BIGINT, p_space {space}, p_name {name}, p_old BIGINT, p_version BIGINT, p_at BIGINT,
	p_value MEDIUMBLOB, OUT o_matched BOOLEAN) {invoker}
body: BEGIN
	DECLARE v_current, v_sorted BIGINT DEFAULT 0;
	DECLARE v_key {id} DEFAULT '';
	SELECT version INTO v_current FROM {table}_entries WHERE {register};
	SET o_matched = v_current = p_old;
	IF NOT o_matched THEN
		LEAVE body;
	END IF;
	SET io_revision = io_revision + 1;
	IF p_space = 'item' AND p_value IS NOT NULL THEN
		CALL {fn}sort_key(p_name, p_version, p_value, 0, v_key);
		SET v_sorted = p_version;
	END IF;
	IF p_old = 0 AND p_value IS NULL THEN
		LEAVE body;
	ELSEIF p_old = 0 THEN
		{require_entries};
		INSERT INTO {table}_entries VALUES (p_space, p_name, 0, v_key, p_version, 0, '', '', p_value, p_at, v_sorted);
	ELSEIF p_value IS NULL THEN
		DELETE FROM {table}_entries WHERE {register};
	ELSE
		UPDATE {table}_entries SET id = v_key, version = p_version, value = p_value, created = p_at, updates = v_sorted WHERE {register};
	END IF;
	INSERT INTO {table}_changes VALUES (io_revision, IF(p_value IS NULL, 'delete', 'put'), p_at, p_space, p_name, p_old, '', p_version,
		0, '', '', IF(LENGTH(p_value) > {max_logged_value}, NULL, p_value), p_at);
END//

-- Gives the entries of a lock's queue new tokens, in order. It leaves the entry p_except to the caller.
{procedure}renumber(INOUT io_revision BIGINT, p_name {name}, p_token BIGINT, p_except {id}) {invoker}
BEGIN
	DECLARE v_revision BIGINT;
	DECLARE v_id {id};
	DECLARE queued CURSOR FOR SELECT revision, id FROM {table}_entries WHERE space = 'lock' AND name = p_name ORDER BY revision;
	CALL {fn}lock_counter(io_revision);
	OPEN queued;
	entries: LOOP
		{fetch queued INTO v_revision, v_id OR LEAVE entries};
		IF v_id <> p_except THEN
			UPDATE {table}_entries SET token = p_token WHERE space = 'lock' AND name = p_name AND revision = v_revision;
			CALL {fn}log(io_revision, 'put', 'lock', p_name, v_revision);
		END IF;
		SET p_token = p_token + {tokens};
	END LOOP;
END//

-- Tries to make an entry a member of the joint lease. p_revision is NULL if the entry is about to be appended. The caller
-- has called lock_lease, which returned io_lease, p_last_token and p_lease_expires, and stores io_token in the entry.
{procedure}acquire(INOUT io_revision BIGINT, p_session {id}, p_expires BIGINT, p_name {name}, p_revision BIGINT, p_id {id},
	p_value MEDIUMBLOB, INOUT io_token BIGINT, INOUT io_lease {id}, p_last_token BIGINT, p_lease_expires DATETIME(6),
	OUT o_joined BOOLEAN) {invoker}
body: BEGIN
	DECLARE v_joint, v_unguarded BOOLEAN DEFAULT FALSE;
	DECLARE v_head_token BIGINT DEFAULT io_token;
	DECLARE v_first_token BIGINT;
	SET o_joined = FALSE;
	IF io_lease <> '' THEN
		SELECT TRUE INTO v_joint FROM {table}_entries WHERE space = 'lock' AND name = p_name AND lease = io_lease LIMIT 1;
		IF NOT v_joint AND (p_lease_expires <= UTC_TIMESTAMP(6)) IS NOT TRUE THEN
			LEAVE body;
		END IF;
	END IF;
	IF NOT v_joint OR p_last_token < io_token + {tokens} - 1 THEN -- a guard on the index blocks changes of the token
		{check_unguarded};
		IF NOT v_unguarded THEN
			LEAVE body;
		END IF;
	END IF;

	IF v_joint THEN
		BEGIN
			{tolerate_timeout}; -- retrying would delay the members' renewals
			{add_member};
			{upsert_lease} token = GREATEST(p_last_token, io_token + {tokens} - 1),
				expires_at = GREATEST(expires_at, {epoch} + INTERVAL p_expires MICROSECOND);
			SET o_joined = TRUE;
		END;
		LEAVE body;
	END IF;

	SELECT token, value INTO v_head_token, p_value FROM {table}_entries WHERE space = 'lock' AND name = p_name ORDER BY revision LIMIT 1;
	IF v_head_token <= p_last_token THEN -- a lease client has held the lock since these entries got their tokens
		SET v_first_token = GREATEST({clock}, p_last_token + 1);
		SELECT v_first_token + COUNT(*) * {tokens} INTO io_token FROM {table}_entries
		WHERE space = 'lock' AND name = p_name AND (p_revision IS NULL OR revision < p_revision);
	END IF;
	SET io_lease = CONCAT('{joint}', p_id, '-', {clock} DIV 10); -- as unique as a revision, without the counter
	{add_member};
	{upsert_lease} id = io_lease, token = io_token + {tokens} - 1, locked_by = CONVERT(p_value USING utf8mb4),
		locked_at = UTC_TIMESTAMP(6), expires_at = {epoch} + INTERVAL p_expires MICROSECOND;
	SET o_joined = TRUE;
	IF v_first_token IS NOT NULL THEN
		CALL {fn}renumber(io_revision, p_name, v_first_token, p_id);
	END IF;
END//

-- Updates a joint lease for the removal of the member at p_revision. The caller has locked the lease.
{procedure}hand_over(p_name {name}, p_revision BIGINT, p_lease {id}, p_lease_expires DATETIME(6)) {invoker}
body: BEGIN
	DECLARE v_heir, v_expires BIGINT;
	DECLARE v_value MEDIUMBLOB;
	DECLARE v_session {id};
	DECLARE v_unguarded BOOLEAN DEFAULT FALSE;
	SELECT revision, value, session INTO v_heir, v_value, v_session FROM {table}_entries
	WHERE space = 'lock' AND name = p_name AND lease = p_lease AND revision <> p_revision ORDER BY revision LIMIT 1;
	IF v_heir IS NULL THEN
		BEGIN
			{tolerate_timeout};
			{upsert_lease} id = '', locked_by = '', expires_at = UTC_TIMESTAMP(6);
			LEAVE body;
		END;
		-- A guard on a neighboring name has locked a gap in the index. Expiring the lease frees it without an index change.
		UPDATE {table} SET expires_at = UTC_TIMESTAMP(6) WHERE name = p_name;
		LEAVE body;
	END IF;
	SELECT expires + ttl INTO v_expires FROM {table}_sessions WHERE id = v_session;
	IF p_lease_expires > {epoch} + INTERVAL v_expires MICROSECOND THEN -- the departed session may have had a much longer TTL
		SELECT MAX(s.expires) INTO v_expires FROM {table}_entries e STRAIGHT_JOIN {table}_sessions s ON s.id = e.session
		WHERE e.space = 'lock' AND e.name = p_name AND e.lease = p_lease AND e.revision <> p_revision;
		SET p_lease_expires = {epoch} + INTERVAL v_expires MICROSECOND;
	END IF;
	UPDATE {table} SET locked_by = CONVERT(v_value USING utf8mb4), locked_at = IF(v_heir > p_revision, UTC_TIMESTAMP(6), locked_at),
		expires_at = p_lease_expires
	WHERE name = p_name;
	IF v_heir > p_revision THEN -- a break that was meant for the previous holder must not match
		BEGIN
			{tolerate_timeout};
			{check_unguarded};
			IF v_unguarded THEN
				{upsert_lease} token = token + 1;
			END IF;
		END;
	END IF;
END//

-- Removes an entry. o_failure is 'gone' or 'guarded' if nothing was changed. For an entry of a lock's queue, the caller
-- must not have locked the counter.
{procedure}remove(INOUT io_revision BIGINT, p_kind {space}, p_space {space}, p_name {name}, p_revision BIGINT, p_id {id},
	OUT o_failure {space}) {invoker}
body: BEGIN
	DECLARE v_joined, v_lease {id};
	DECLARE v_token BIGINT;
	DECLARE v_expires DATETIME(6);
	DECLARE v_guarded BOOLEAN;
	IF p_space = 'lock' THEN
		BEGIN
			DECLARE EXIT HANDLER FOR {timeout} BEGIN -- a lease client may hold the row while it waits for the guard
				CALL {fn}guarded(p_name, p_id, v_guarded);
				IF NOT v_guarded THEN
					RESIGNAL;
				END IF;
			END;
			CALL {fn}lock_lease(p_name, v_lease, v_token, v_expires);
			CALL {fn}guarded(p_name, p_id, v_guarded);
		END;
		IF v_guarded THEN
			SET o_failure = 'guarded';
			LEAVE body;
		END IF;
	ELSE
		CALL {fn}lock_counter(io_revision);
	END IF;
	SELECT lease INTO v_joined FROM {table}_entries WHERE {key};
	IF v_joined IS NULL THEN
		SET o_failure = 'gone';
		LEAVE body;
	END IF;
	IF p_space = 'lock' THEN
		DELETE FROM {table}_members WHERE name = p_name AND id = p_id;
		IF v_joined <> '' AND v_joined = v_lease THEN
			CALL {fn}hand_over(p_name, p_revision, v_lease, v_expires);
		END IF;
		CALL {fn}lock_counter(io_revision);
	END IF;
	CALL {fn}log(io_revision, p_kind, p_space, p_name, p_revision);
	DELETE FROM {table}_entries WHERE {key};
END//

-- Returns the expired sessions, and the time until the next one expires.
{procedure}expiries(p_now BIGINT) {invoker}
BEGIN
	SELECT 'next' AS tag, MIN(expires) - p_now AS number, NULL AS text FROM {table}_sessions WHERE expires > p_now
	UNION ALL
	SELECT 'expired', NULL, id FROM {table}_sessions WHERE expires <= p_now;
END//
