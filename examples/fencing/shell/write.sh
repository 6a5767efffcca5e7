#!/bin/sh
# Writes a PostgreSQL row under a lock:
#
#	export DATABASE_URL=postgres://user@host/name
#	lockctl hold report -- ./write.sh daily VALUE
#
# If the row already stores a larger fencing token, the write is rejected
# and the script exits with code 1. The report table is defined in ../row/row.go.
set -eu

written=$(
	psql "$DATABASE_URL" -XqAt -v ON_ERROR_STOP=1 \
		-v name="$1" -v value="$2" -v token="$LOCKCTL_TOKEN" <<'SQL'
INSERT INTO report AS r (name, value, token) VALUES (:'name', :'value', :'token')
ON CONFLICT (name) DO UPDATE SET value = excluded.value, token = excluded.token
WHERE r.token <= excluded.token
RETURNING 1
SQL
)
if [ "$written" != 1 ]; then
	echo "write row $1 with token $LOCKCTL_TOKEN: rejected: stale fencing token" >&2
	exit 1
fi
