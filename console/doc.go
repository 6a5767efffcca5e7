// Package console serves a live picture of the locks of one or several services
// to browsers: who holds what, who waits behind whom, and for how long; and of the
// groups, queues, registers and whatever else exists there.
//
//	c, err := console.New([]console.Backend{{Name: "etcd", Client: client}}, nil)
//	…
//	go c.Run(ctx)
//	server := http.Server{Addr: "127.0.0.1:8420", Handler: c, ReadHeaderTimeout: 10 * time.Second, WriteTimeout: time.Minute}
//	err = server.ListenAndServe()
//
// A [Console] is an http.Handler. With Options.BasePath it can be mounted below a
// path of a larger site. It only looks, unless Options.AllowChanges or
// Options.Access lets people act on backends that have a Backend.Act.
// WriteTimeout does not cut long answers off: the console extends it as long as they are read.
//
// # Pages
//
//	/                            what needs somebody, and all objects; ?q=, ?kind= and ?cluster= (a backend) filter, ?sort= orders;
//	                             without JavaScript, ?show=all lifts the limit of 100 rows
//	/object?backend=B&kind=K&name=N
//	                             one object, in a layout that suits its kind, also while
//	                             there is none; without a kind a lock; ?show=all lifts the
//	                             limit of 200 rows of a table
//	/problems                    all that is wrong
//	/acknowledge?id=ID           asks why a problem may go on, and for how long; POST says so
//	/history?backend=B&kind=K&name=N
//	                             the holds of one object, and what was done to it by hand, if there is a record;
//	                             ?at= and ?span=, or ?since= and ?until=, choose a time, in UTC
//	/item?backend=B&name=N&id=I  an item of a queue, with what attempts at it have written, for who may see values;
//	                             and /object?…&error=E has the dead letters of a queue that have failed for the same reason
//	/api/objects                 the same picture as JSON, see [Snapshot]; ?q=, ?kind=, ?cluster=
//	/api/locks                   the locks alone
//	/api/history, /api/stats     the record as JSON: see docs/reference/history.md
//	/act?do=D&backend=B&kind=K&name=N
//	                             what would be done to an object, and the command that does it; posted, it is done
//	/api/act                     the same for programs, which post the fields of the form and get JSON
//	/api/problems                what is wrong, see [Problems]; ?prefix=
//	/healthz                     JSON, see [Health]; 200 while the console runs
//	/readyz                      JSON, see [Readiness]; 200 while the console can serve, also
//	                             if backends are away
//	/metrics                     how the fleet is, for Prometheus: see docs/operations.md
//	/socket                      the stream of changes, a websocket
//	/assets/…                    style, script and icon, named by their content
//
// The pages are complete without JavaScript and show the state at the time of
// their loading. With it they follow the stream.
//
// # The stream
//
// The server numbers the changes of its picture: a revision, which means something
// within one epoch, that is one life of the console. There are four views:
//
//	/socket?view=list                                 all objects, for programs
//	/socket?view=object&backend=B&kind=K&name=N       one object
//	/socket?view=problems                             what is wrong
//	/socket?view=rows&q=&kind=&cluster=&sort=&first=&count=
//	                                                  a window of the list, as the page shows it
//
// Who knows an epoch and a revision of the first three sends both when it connects
// (epoch=E&revision=R), and is told what has changed since. The server's messages are JSON objects with a "type":
//
//	hello     epoch, revision, now (ms since 1970), assets (a version of the files)
//	snapshot  rows and parts: all there is; the page forgets the rest
//	changes   rows and parts: what is no longer as it was at the page's revision
//	window    rows and parts that the page lacks, and what the window shows: see below
//	beat      revision, now: sent every 5 s, so that silence means a dead link
//
// A row is {"key", "html"}, without "html" when it is gone; a part is {"id", "html"}.
// A message that is one of several has "more": true; the revision counts with the
// last. Replay after a reconnect and ordinary changes are the same message. When
// the console no longer knows what changed since, it sends a snapshot.
//
// The list is filtered, sorted and cut by the server, so that a page costs the same whether there are ten objects or
// 50,000. As it is scrolled and filtered, the page sends questions on the same connection: the parameters of
// view=rows as a JSON object, with a "number" of its own, and "still" while rows are not to leave the window. A window
// message has the number of the latest question, "first", "length" (of the list), "found", "total", and "keys" if
// rows came, went or moved. A window that begins further down stays with its first row when others come and go before
// that: then "first" is another. Viewers with the same filter and order share one sorted list, which follows each
// change and wakes those whose windows it concerns.
//
// The component that renders a row of the first page renders the rows that are
// pushed, once for each change and for all viewers. A viewer has no queue: the server
// keeps the objects in order of their last change, and a viewer is a position in that
// order. A slow one skips what was overtaken. The first change is sent at once, later
// ones at most ten times a second, and those of an object without a limit once. Long
// messages are compressed.
//
// # Guarantees
//
//   - One watch per backend, however many viewers there are; one more if there is a record, and on etcd one for how
//     holds end. Where people can act on what is there, one more, of a single entry, tells what they do.
//   - Memory is bounded by what exists, by 1,000 more objects that existed lately, or an eighth of all,
//     and a constant per viewer.
//   - What may be out of date says so: a backend that can't be reached marks what it has
//     as stale, a page that lost its connection marks itself.
//   - What other processes wrote is shown as text, with control, invisible and
//     bidirectional characters written out.
//   - A page costs what it shows: of long or deeply nested values and of long tables it has the
//     beginning, and no more than that is made. An object that can't be shown says so in its place.
//   - A browser that takes nothing for a minute, or for 10 s from the stream, is given up. A slow
//     one gets all.
//
// # Non-guarantees
//
//   - Without Options.Access nobody is asked who they are. Whoever reaches the address sees all names, who holds what, what
//     members say of themselves and the values of registers, though not those of work
//     items: keep it on loopback, or behind a proxy that asks who they are.
//   - The durations on an object's page live in memory, begin with the console, and are of the
//     holds whose begin and end the watch saw. Options.Record keeps more, and for longer.
//
// # Security
//
// Requests are answered under IP addresses, localhost and the names that were allowed, so
// that a page elsewhere cannot read it by pointing its own name at this address; only
// /healthz and /readyz are answered under any name, and tell others no more than the status. /metrics is
// answered under names that nobody on the Internet can have too: "console", "console.monitoring.svc". Sockets are
// only for pages of the console itself, or of the hosts that were allowed. The
// content policy admits the console's own files and no inline code.
//
// # Time
//
// "Held for" is counted by the page from the moment at which the hold began, corrected
// by the difference between the server's clock and its own. For a backend that is lost
// it stands still. A moment that is to come is shown as that of a clock that is ahead.
//
// # Rows in use
//
// While the mouse or the focus is on the rows of the list they keep their places, and
// change in place. What is gone stays for 5 s, as "free" or "gone".
package console

//go:generate go tool -modfile=../tools/go.mod templ generate
