-- Work items that transactions of the application have enqueued. Those cannot add entries, because they would hold the counter
-- until they commit. A client moves the items afterward.
CREATE TABLE IF NOT EXISTS {table}_staged (
	serial_no BIGINT AUTO_INCREMENT PRIMARY KEY,
	queue     {name} NOT NULL,
	name      {name} NOT NULL,
	value     MEDIUMBLOB NOT NULL,
	KEY by_queue (queue, serial_no)
) ENGINE=InnoDB//

-- Reports whether a queue has staged items. o_found is NULL without access to the table, which version 1 did not need.
{procedure}has_staged(p_queue {name}, OUT o_found BOOLEAN) {invoker}
BEGIN
	DECLARE EXIT HANDLER FOR {inaccessible} SET o_found = NULL;
	SET o_found = FALSE;
	SELECT TRUE INTO o_found FROM {staged} LIMIT 1;
END//

-- Moves some committed items into their queue, unless it has their IDs. The caller has locked the counter.
{procedure}unstage(INOUT io_revision BIGINT, p_queue {name}) {invoker}
BEGIN
	DECLARE v_serial, v_bytes BIGINT DEFAULT 0;
	DECLARE v_name {name};
	DECLARE v_value MEDIUMBLOB;
	DECLARE v_matched BOOLEAN;
	DECLARE staged CURSOR FOR SELECT serial_no FROM {staged} ORDER BY serial_no LIMIT {sort_batch};
	OPEN staged;
	items: WHILE v_bytes < 1 << 20 DO
		{fetch staged INTO v_serial OR LEAVE items};
		SELECT name, value INTO v_name, v_value FROM {table}_staged WHERE serial_no = v_serial;
		DELETE FROM {table}_staged WHERE serial_no = v_serial;
		IF ROW_COUNT() > 0 THEN
			CALL {fn}write(io_revision, 'item', v_name, 0, io_revision + 1, {clock}, v_value, v_matched);
			SET v_bytes = v_bytes + LENGTH(v_value);
		END IF;
	END WHILE;
	CLOSE staged;
END//

-- Moves some committed items. It returns whether there were any, and whether others remain, even if they are uncommitted.
{procedure}publish(p_queue {name}) {invoker}
BEGIN
	{writer};
	DECLARE v_found, v_more, v_pending BOOLEAN DEFAULT FALSE;
	{begin_write};
	SELECT TRUE INTO v_found FROM {staged} LIMIT 1;
	IF v_found THEN
		CALL {fn}lock_counter(v_revision);
		CALL {fn}unstage(v_revision, p_queue);
		CALL {fn}catch_up(v_revision, v_more);
	END IF;
	{end_write};
	SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED;
	START TRANSACTION READ ONLY;
	SELECT TRUE INTO v_pending FROM {staged} LIMIT 1;
	{commit};
	SELECT v_found, v_pending;
END//

-- Returns the queues in a half-open range of names that have committed items.
{procedure}unpublished(p_from {name}, p_to {name}) {invoker}
BEGIN
	DECLARE EXIT HANDLER FOR {inaccessible} BEGIN {rollback}; END;
	{begin_read};
	SELECT DISTINCT queue FROM {table}_staged FORCE INDEX (by_queue) WHERE queue >= p_from AND queue < p_to;
	{commit};
END//
