// Package record stores the history of locks, elections, jobs and queue items: who held what, when and for how
// long. It also stores the audit log of operator actions.
//
// A [Record] is a history database in SQLite or PostgreSQL, opened with any database/sql driver.
// [Record.Follow] resumes from the last recorded position and writes a client's events about once per second.
//
// Several processes can record the same backend concurrently without creating duplicates, even if one of them
// lags behind. A process with less complete information never overwrites an exact time or reopens a hold that
// has ended.
//
// Follow also deletes history that exceeds the limits in [Options], oldest first, and reports the deletions
// to [Options.Log]. It never deletes a hold that has not ended.
//
// A million holds take about 115 MB in SQLite and 160 MB in PostgreSQL, plus about 120 bytes for each
// distinct process that has held something. Follow also maintains rollups for [Record.Stats],
// [Record.Contention] and [Record.Timeline], which add about 18 MB, or more if most holds have distinct names.
//
// # SQLite
//
// Use a dedicated file with these settings:
//
//   - auto_vacuum=INCREMENTAL, so that the file can shrink; set it only for a new file, because it takes the write lock
//   - write-ahead logging, so that readers do not block writers
//   - a busy_timeout
//   - immediate transactions
//
// # PostgreSQL
//
// A writer needs the SELECT, INSERT, UPDATE and DELETE privileges on all tables. On first use, it also needs
// the CREATE privilege on the schema. A reader needs only SELECT. The tables do not shrink, but the space of
// deleted rows is reused. Only the owner of the tables can add rollups to a history that has none. A login without
// privileges on the rollup tables can still read and write, but its statistics are slower. Likewise,
// only the owner can add the column for [recipes.Owner.Link]. Until then, links are not recorded.
//
// # Format
//
// Times are stored as microseconds since the Unix epoch. Strings are stored as bytes, because they come from
// other processes and may not be valid in a PostgreSQL text column.
//
//	lockctl_record    the format version
//	lockctl_backends  backends by name, and the position up to which each is fully recorded
//	lockctl_objects   the backend, kind and name of each object
//	lockctl_owners    processes, their sessions and their links
//	lockctl_holds     one row per hold or wait
//	lockctl_acts      one row per operator action
//	lockctl_coverage  when each backend was recorded or unreachable; optional, see [Record.Coverage]
//	lockctl_deadlocks one row per deadlock; optional, see [Record.Deadlocks]
//
// The rollups are derived from the holds, and are optional:
//
//	lockctl_segments      the time ranges that have rollups
//	lockctl_rollups       counts, histograms and packed times, for about 1,000 holds per row
//	lockctl_changes       the holds that changed after they were rolled up, logged by triggers
//	lockctl_rollup_state  the time up to which the triggers log changes
//
// The primary key of a hold is (since, id). The column since is the time at which the owner requested the
// hold, and id is a hash of its fencing token, object, part, ID and session. The columns granted and ended
// are offsets from since. If an event was not observed directly, granted_gap or ended_gap gives how much
// earlier it may have happened.
package record
