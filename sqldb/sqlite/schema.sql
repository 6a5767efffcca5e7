-- Live clients. In these tables, times are Unix microseconds and durations are microseconds.
CREATE TABLE IF NOT EXISTS {table}_sessions (
	id         TEXT PRIMARY KEY,
	ttl        INTEGER NOT NULL,
	expires_at INTEGER NOT NULL,
	files      TEXT    NOT NULL -- identifies the files in which the session was opened, for Guard
) WITHOUT ROWID;

-- The latest requests of each session to join a queue, which reject late and duplicated ones.
CREATE TABLE IF NOT EXISTS {table}_lanes (
	session  TEXT,
	lane     INTEGER,
	sequence INTEGER NOT NULL,
	PRIMARY KEY (session, lane)
) WITHOUT ROWID;

-- Holders and waiters, which belong to a session, and stored values, which don't.
CREATE TABLE IF NOT EXISTS {table}_entries (
	space      TEXT    NOT NULL, -- the kind of queue, such as 'lock' or 'item'
	name       BLOB    NOT NULL,
	revision   INTEGER NOT NULL, -- the order in the queue; 0 for a stored value
	id         TEXT    NOT NULL,
	version    INTEGER NOT NULL, -- the revision at which value was written
	token      INTEGER NOT NULL, -- fencing token
	session    TEXT,
	lease      TEXT    NOT NULL, -- the ID of the joint lease in {table}, or ''
	updates    INTEGER NOT NULL DEFAULT 0, -- rejects delayed updates
	created_at INTEGER NOT NULL,
	value      BLOB,
	PRIMARY KEY (space, name, revision)
);
CREATE UNIQUE INDEX IF NOT EXISTS {table}_by_session ON {name}_entries (session, id) WHERE session IS NOT NULL;

-- The items of work queues, by queue, due time, priority and arrival.
CREATE INDEX IF NOT EXISTS {table}_by_item ON {name}_entries (
	{queue},
	{wait},
	{rank},
	{position},
	name
) WHERE space = 'item' AND revision = 0;

-- Recent changes, which watches read. The last row is never deleted, because it has the latest revision.
CREATE TABLE IF NOT EXISTS {table}_changes (
	position   INTEGER PRIMARY KEY, -- the revision of the change
	kind       TEXT    NOT NULL, -- 'put', 'delete', 'expire', or '' if nothing changed
	logged_at  INTEGER NOT NULL,
	space      TEXT,
	name       BLOB,
	revision   INTEGER, -- for a stored value, the version that was replaced
	id         TEXT,
	version    INTEGER,
	token      INTEGER,
	session    TEXT,
	lease      TEXT,
	created_at INTEGER,
	value      BLOB
);
INSERT INTO {table}_changes (position, kind, logged_at) SELECT 0, '', 0 WHERE NOT EXISTS (SELECT 1 FROM {table}_changes);
