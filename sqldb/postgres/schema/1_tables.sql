-- Everything is created in the lock table's schema, and the functions use that schema whatever their caller's search_path.
DO $$ BEGIN
	EXECUTE (SELECT 'SET LOCAL search_path = ' || relnamespace::regnamespace FROM pg_class WHERE oid = '{given}'::regclass);
END $$;

-- Remember which objects are new, so that only those inherit the lock table's grants.
DO $$ BEGIN
	EXECUTE format('SET LOCAL lockctl.new_objects = %L', ARRAY(
		SELECT '{table}' || suffix FROM unnest({suffixes} || '{_staged}') suffix WHERE to_regclass('{table}' || suffix) IS NULL));
	EXECUTE format('SET LOCAL lockctl.old_functions = %L', ARRAY(SELECT oid FROM pg_proc WHERE starts_with(proname::text, lower('{fn}'))));
	SET LOCAL lockctl.downgraded = false;
	IF to_regproc('{fn}stripe') IS NOT NULL AND to_regproc('{fn}sort_key') IS NOT NULL THEN
		EXECUTE format('SET LOCAL lockctl.downgraded = %L', ({fn}stripe(NULL) IS NULL)::text);
	END IF;
END $$;

-- Stop if something else has the name of one of the following tables, or of the sequence.
DO $$
DECLARE
	taken text;
BEGIN
	SELECT name INTO taken FROM (VALUES
		{columns}
	) needed (name, columns)
	WHERE columns <> (SELECT string_agg(attname::text, ',' ORDER BY attnum) FROM pg_attribute
		WHERE attrelid = to_regclass(name) AND attnum > 0 AND NOT attisdropped)
	UNION ALL
	SELECT '{table}_revision' WHERE to_regclass('{table}_revision') IS NOT NULL
		AND NOT EXISTS (SELECT FROM pg_sequence WHERE seqrelid = to_regclass('{table}_revision') AND seqmax = {max_revision});
	IF FOUND THEN
		RAISE '% already exists, but not as lockctl defines it', taken USING ERRCODE = '{name_taken}';
	END IF;
END $$;

-- Guard depends on this index, which the oldest lock tables lack.
DO $$ BEGIN
	IF NOT {indexed} THEN
		CREATE UNIQUE INDEX ON {table} (name, token);
	END IF;
END $$;

-- Live clients.
CREATE TABLE IF NOT EXISTS {table}_sessions (
	id         text COLLATE "C" PRIMARY KEY,
	ttl        interval    NOT NULL,
	expires_at timestamptz NOT NULL
) WITH (fillfactor = 50);

-- The latest requests of each session to join a queue, which reject late and duplicated ones.
CREATE TABLE IF NOT EXISTS {table}_lanes (
	session  text COLLATE "C",
	lane     bigint,
	sequence bigint NOT NULL,
	PRIMARY KEY (session, lane)
) WITH (fillfactor = 50);

-- Holders and waiters, which belong to a session, and stored values, which don't.
CREATE TABLE IF NOT EXISTS {table}_entries (
	space      text COLLATE "C" NOT NULL, -- the kind of queue, such as 'lock' or 'item'
	name       bytea       NOT NULL,
	revision   bigint      NOT NULL, -- the order in the queue; 0 for a stored value
	id         text COLLATE "C" NOT NULL,
	version    bigint      NOT NULL, -- the revision at which value was written
	token      bigint      NOT NULL, -- fencing token
	session    text COLLATE "C",
	lease      text        NOT NULL, -- the ID of the joint lease in {table}, or ''
	updates    bigint      NOT NULL, -- rejects delayed updates
	value      bytea,
	created_at timestamptz NOT NULL,
	PRIMARY KEY (space, name, revision)
) WITH (fillfactor = 80, autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);

-- The changes of the last minute, which watches read.
CREATE TABLE IF NOT EXISTS {table}_changes (
	xid       bigint      NOT NULL, -- the transaction
	revision  bigint      NOT NULL,
	kind      text        NOT NULL,
	logged_at timestamptz NOT NULL,
	entry     {table}_entries NOT NULL
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);

-- The changes that will be deleted next: those that were visible in this snapshot.
CREATE TABLE IF NOT EXISTS {table}_pruning (
	single   boolean PRIMARY KEY CHECK (single),
	snapshot text        NOT NULL,
	taken_at timestamptz NOT NULL
);

CREATE SEQUENCE IF NOT EXISTS {table}_revision MAXVALUE {max_revision};

-- CREATE INDEX IF NOT EXISTS would block running clients even if the index exists.
DO $$ BEGIN
	IF to_regclass('{table}_by_session') IS NULL THEN
		CREATE UNIQUE INDEX {table}_by_session ON {table}_entries (session, id) WHERE session IS NOT NULL;
	END IF;
	IF to_regclass('{table}_by_xid') IS NULL THEN
		CREATE INDEX {table}_by_xid ON {table}_changes (xid);
	END IF;
END $$;
