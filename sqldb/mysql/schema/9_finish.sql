-- Executes a GRANT, if the caller may. A user who is left out remains a lease client, and gets a warning.
{procedure}try_grant(p_grant TEXT CHARACTER SET utf8mb4) {invoker}
BEGIN
	DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END;
	IF VERSION() LIKE '%MariaDB%' THEN
		SET SESSION sql_mode = 'NO_AUTO_CREATE_USER';
	END IF;
	SET @lockctl_ddl = p_grant;
	PREPARE lockctl_ddl FROM @lockctl_ddl;
	EXECUTE lockctl_ddl;
END//

-- A user who may acquire leases must also see freezes, so it gets the new objects. A user who may only read the lock table
-- does not, because they contain values and work items. A restore drops the grants on procedures, so the users of existing
-- tables get those again. Procedures run with their caller's privileges.
{procedure}inherit(p_new BOOLEAN) {invoker}
BEGIN
	DECLARE v_grantee, v_rights VARCHAR(400) CHARACTER SET utf8mb4;
	DECLARE heirs CURSOR FOR
		SELECT REPLACE(grantee, '@''''', ''), IF(SUM(privilege_type IN ('INSERT', 'UPDATE')) = 2, 'SELECT, INSERT, UPDATE, DELETE', 'SELECT')
		FROM information_schema.table_privileges
		WHERE IF(p_new, {is_lock_table}, {is_entries_table}) AND grantee REGEXP '^''[[:alnum:]_.@ -]+''@''[[:alnum:]_.:%/-]*''$'
		GROUP BY grantee HAVING SUM(privilege_type = 'SELECT') > 0 AND (NOT p_new OR SUM(privilege_type IN ('INSERT', 'UPDATE')) = 2);
	OPEN heirs;
	each_heir: LOOP
		{fetch heirs INTO v_grantee, v_rights OR LEAVE each_heir};
		{grants}
	END LOOP;
END//

-- Clients of version 1 call these procedures. An upgraded database keeps the original ones.
{forwarders}

-- Dial calls this procedure to check that the schema is complete, so it must be created last.
{procedure}read({scope_parameters}, p_limit BIGINT, p_one_lock BOOLEAN) {invoker}
BEGIN
	{reader};
	DECLARE v_settled, v_last, v_visible BIGINT;
	{begin_read};
	CALL {fn}snapshot(v_settled, v_last, v_visible);
	IF p_one_lock THEN
		SELECT 'server' AS tag, {server} AS text;
		SELECT 'lease' AS tag, id AS text FROM {table} FORCE INDEX (holder) WHERE name = p_from;
	END IF;
	CALL {fn}expiries(v_now);
	IF p_space = '' THEN
		{select_entries} WHERE space < '~record' AND {names} ORDER BY space, name, revision;
	ELSE
		{select_entries} WHERE space = p_space AND {names} ORDER BY name, revision LIMIT p_limit;
	END IF;
	CALL {fn}end_snapshot(v_settled, v_last, v_visible);
END//

CALL {fn}inherit(@lockctl_new)//
