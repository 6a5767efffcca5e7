// Package record keeps what has happened to locks, elections, jobs and work items: who held what, since when, for how
// long, and what people have done by hand.
//
// A Record is in a database, SQLite or PostgreSQL, that any driver of package database/sql opens. Its Follow writes what
// a client hears, about once a second, and goes on from where the record has come to. Several processes may record one
// service at the same time, also when one of them lags behind: nothing stands twice. What is exact stays when another has
// seen less, and so does an end. Follow deletes what exceeds the limits of Options, oldest first, and reports
// it to Options.Log. It never deletes a hold that has not ended.
//
// A million holds take about 115 MB in SQLite and 160 MB in PostgreSQL, and each process that has held something about
// 120 bytes more.
//
// # SQLite
//
// Use a file of its own, with auto_vacuum=INCREMENTAL so that it can get smaller, a write-ahead log so that who reads holds up
// nobody, a busy_timeout, and transactions that are immediate.
//
// # PostgreSQL
//
// Who records needs the rights to select, insert, update and delete in all tables, and for the first time to create them in the
// schema. Who reads needs select. The tables don't shrink: space of what was removed is used again.
//
// # Format
//
// Times are microseconds from 1970 in UTC. Texts are stored as bytes, because others have written them and PostgreSQL's
// text does not take all.
//
//	lockctl_record    the version of the format
//	lockctl_backends  services by name, and up to where all is recorded of each
//	lockctl_objects   backend, kind and name of locks and the like
//	lockctl_owners    processes, with their sessions
//	lockctl_holds     a row for each hold or wait
//	lockctl_acts      a row for each thing that a person has done by hand
//
// A hold is named by since, when its owner asked for it, and id, which is a hash of its token, object, part, ID and session.
// Columns granted and ended are counted from since. Where nobody watched, granted_gap and ended_gap say for how long before
// that moment it can have happened.
package record
