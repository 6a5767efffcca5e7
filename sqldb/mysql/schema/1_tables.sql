-- Times are Unix microseconds, and strings are binary, so no time zone or collation applies.

-- Only new tables inherit the lock table's grants.
SET @lockctl_new = NOT EXISTS (SELECT 1 FROM information_schema.tables WHERE {is_entries_table})//

-- Live clients.
CREATE TABLE IF NOT EXISTS {table}_sessions (
	id      {id} PRIMARY KEY,
	ttl     BIGINT NOT NULL,
	expires BIGINT NOT NULL,
	KEY by_expiry (expires)
) ENGINE=InnoDB//

-- The latest requests of each session to join a queue, which reject late and duplicated ones.
CREATE TABLE IF NOT EXISTS {table}_lanes (
	session {id} NOT NULL,
	lane    INT NOT NULL,
	latest  BIGINT NOT NULL,
	PRIMARY KEY (session, lane)
) ENGINE=InnoDB//

-- Holders and waiters, which belong to a session, and stored values, which don't.
CREATE TABLE IF NOT EXISTS {table}_entries (
	space    {space} NOT NULL, -- the kind of queue, such as lock or item
	name     {name} NOT NULL,
	revision BIGINT NOT NULL, -- the order in the queue; 0 for a stored value
	id       {id} NOT NULL,
	version  BIGINT NOT NULL, -- the revision at which value was written
	token    BIGINT NOT NULL, -- fencing token
	session  {id} NOT NULL,
	lease    {id} NOT NULL, -- the ID of the joint lease in {table}, or empty
	value    MEDIUMBLOB NOT NULL,
	created  BIGINT NOT NULL,
	updates  BIGINT NOT NULL, -- rejects delayed updates
	PRIMARY KEY (space, name, revision),
	KEY by_session (session, id),
	KEY {item_index}
) ENGINE=InnoDB//

-- The table of version 1 lacks the last index.
{ensure_item_index}//

-- The entries that have joined a lease. Guard locks these rows, so that it never blocks a write to the entries.
CREATE TABLE IF NOT EXISTS {table}_members (
	name    {name} NOT NULL,
	id      {id} NOT NULL,
	session {id} NOT NULL,
	lease   {id} NOT NULL,
	PRIMARY KEY (name, id)
) ENGINE=InnoDB//

-- The changes of the last 30 seconds, which watches read.
CREATE TABLE IF NOT EXISTS {table}_changes (
	serial_no BIGINT PRIMARY KEY, -- a revision; the order of commits
	kind      {space} NOT NULL,
	logged    BIGINT NOT NULL,
	space     {space} NOT NULL,
	name      {name} NOT NULL,
	revision  BIGINT NOT NULL, -- for a stored value, the version that was replaced
	id        {id} NOT NULL,
	version   BIGINT NOT NULL,
	token     BIGINT NOT NULL,
	session   {id} NOT NULL,
	lease     {id} NOT NULL,
	value     MEDIUMBLOB,
	created   BIGINT NOT NULL
) ENGINE=InnoDB//

-- The counter. Each change locks its only row, so changes commit in the order of their revisions.
CREATE TABLE IF NOT EXISTS {table}_revision (
	id       TINYINT PRIMARY KEY,
	revision BIGINT NOT NULL
) ENGINE=InnoDB//

INSERT INTO {table}_revision VALUES (1, 0) ON DUPLICATE KEY UPDATE id = id//

-- A restore creates an empty table before it loads the rows. These rows, which are never listed, show that it has.
INSERT IGNORE INTO {table}_lanes VALUES ('', 0, 0)//
INSERT IGNORE INTO {table}_entries VALUES ('loaded', x'ffff', 0, '', 0, 0, '', '', '', 0, 0)//

-- This row shows that recipes are in use to the users who can see only the lock table. It is never listed or pruned.
INSERT IGNORE INTO {table} (name, id, token, locked_by, locked_at, expires_at)
VALUES ({marker}, '', 0, '', UTC_TIMESTAMP(6), '9999-01-01')//
