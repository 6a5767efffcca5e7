// Package console implements the lockctl web console. It shows the locks of one or more backends in real time,
// with their holders, waiters and durations, along with groups, queues, registers and all other objects.
//
//	c, err := console.New([]console.Backend{{Name: "etcd", Client: client}}, nil)
//	…
//	go c.Run(ctx)
//	server := http.Server{Addr: "127.0.0.1:8420", Handler: c, ReadHeaderTimeout: 10 * time.Second, WriteTimeout: time.Minute}
//	err = server.ListenAndServe()
//
// A [Console] is an [http.Handler]. Set [Options.BasePath] to mount it under a path of a larger site. The server's
// WriteTimeout does not cut off long responses, because the console extends the deadline while the client is
// reading.
//
// By default, callers are anonymous and have only the permission "see": the console is read-only, and hides stored values,
// errors and rate-limit keys. To show those, set [Options.ShowValues] or [Options.Access]. To enable operator actions, set
// [Backend.Act] and either [Options.AllowChanges] or Options.Access.
//
// # Routes
//
//	/                            the overview; with one of the parameters of /locks, the list instead
//	/overview, /waits, /jobs, /queues
//	                             the live sections; ?backend= selects one backend
//	/locks                       all objects; filter with ?q=, ?kind= and ?cluster= (a backend), and sort with ?sort=;
//	                             without JavaScript, ?show=all removes the limit of 100 rows
//	/search?q=Q                  the hosts, and the names in the history, that match
//	/host?name=H                 what the processes on a host hold, lead and wait for
//	/timeline                    what happened to all objects during a period, see docs/reference/console/timeline.md
//	/contention                  waits and holds over time, see docs/reference/console/contention.md
//	/audit, /audit.csv           the audit log of all objects, see docs/reference/console/audit.md
//	/freeze                      the form that selects the name or prefix to freeze
//	/previews                    the start of the values of queue items; for the console's own script
//	/object?backend=B&kind=K&name=N
//	                             one object, even if it does not exist yet; kind defaults to lock; ?show=all removes
//	                             the limit of 200 rows per table; for a queue, ?state= selects a tab, ?q= searches,
//	                             ?cursor= selects a page, and ?error=E selects dead letters by error
//	/problems                    all problems
//	/acknowledge?id=ID           the form that acknowledges a problem; POST submits it
//	/history?backend=B&kind=K&name=N
//	                             the holds and audit log of one object, if history is enabled; select a period (in
//	                             UTC) with ?at= and ?span=, or with ?since= and ?until=; ?hold= adds one hold's record
//	/item?backend=B&name=N&id=I  a queue item and its actions; its value and failed attempts require permission to see values
//	/act?do=D&backend=B&kind=K&name=N
//	                             the confirmation form for an action, with the equivalent command; POST performs it
//	/api/objects                 all objects as JSON, see [Snapshot]; filter with ?q=, ?kind= and ?cluster=
//	/api/locks                   the same for locks only
//	/api/history, /api/stats     the history as JSON, see docs/reference/history.md
//	/api/act                     performs an action; POST the form's fields and receive JSON
//	/api/v1/…                    locks and rate limits for programs, if [Backend.LockAPI] is set; see
//	                             docs/reference/lock-api.md
//	/api/problems                problems as JSON, see [Problems]; filter with ?prefix=
//	/healthz                     liveness, see [Health]; 200 while the console is running
//	/readyz                      readiness, see [Readiness]; 200 while the console can serve requests, even if
//	                             backends are unreachable
//	/metrics                     Prometheus metrics, see docs/operations.md
//	/socket                      the update stream, a WebSocket
//	/diagnose                    the reason why a page's WebSocket failed to connect; for the console's own script
//	/assets/…                    the stylesheet, scripts and icon, with content hashes in their names
//
// All pages work without JavaScript and show the state at load time. With JavaScript, they receive live updates.
//
// # Update stream
//
// The console assigns a revision number to each change. Revisions are comparable only within an epoch, which
// identifies one run of the console. A client subscribes to one of these views:
//
//	/socket?view=list                                 all objects, for programs
//	/socket?view=object&backend=B&kind=K&name=N       one object
//	/socket?view=problems                             all problems
//	/socket?view=rows&q=&kind=&cluster=&sort=&first=&count=
//	                                                  a window of the list, as shown on /locks
//	/socket?view=overview&backend=B                   a section; likewise waits, jobs, queues, and host with &host=H
//
// To resume one of the first three views, a client connects with epoch=E&revision=R and receives the changes since
// that revision. If the console no longer has those changes, it sends a snapshot instead. Each server message is a
// JSON object with a "type" field:
//
//	hello     epoch, revision, now (Unix time in milliseconds) and assets (the version of the static files)
//	snapshot  all rows and parts; the client discards any others
//	changes   the rows and parts that have changed since the client's revision, also used after a reconnect
//	window    the rows and parts that the client lacks, and the window's position (see below)
//	beat      revision and now; a heartbeat every 5 seconds, so that the client can detect a dead connection
//
// A row is {"key", "html"}, and "html" is omitted if the row was removed. A part is a page section, {"id", "html"}.
// If an update spans several messages, all but the last have "more": true, and the revision takes effect with the
// last.
//
// The server filters, sorts and paginates the list, so a page costs the same for 10 objects as for 50,000. When the
// user scrolls or filters, the page sends a query on the same connection. The query is a JSON object with the
// parameters of view=rows and a "number" that identifies it. It includes "still" while rows must stay in the window.
//
// A window message contains the number of the latest query, "first", "length" (of the list), "found" and "total".
// It also contains "keys" if rows were added, removed or reordered. A window that is scrolled down stays anchored to
// its first row, so "first" changes when rows are added or removed above it. Clients with the same filter and order
// share one sorted list, and a change wakes only the clients whose windows it affects.
//
// Each row is rendered once per change for all clients, by the same component that renders the initial page. There
// is no per-client queue. The server keeps objects in the order of their last change and tracks each client's
// position in that order, so a slow client skips superseded states. The first change is sent immediately. Later
// changes are sent at most ten times per second, or once per second for an object page with ?show=all. Long messages
// are compressed.
//
// # Guarantees
//
//   - The console uses one watch per backend, regardless of the number of clients. It uses one more if history is
//     enabled, one more to learn how holds end (except on ZooKeeper and with a lease client), and watches on two
//     single entries for the audit log and the freezes.
//   - Memory use is bounded by the existing objects, the recently removed objects (up to 1,000 or one eighth of all
//     objects, whichever is more), and a constant amount per client.
//   - Data that may be out of date is marked as stale. This applies to the objects of an unreachable backend and to
//     a page that has lost its connection.
//   - Data written by other processes is displayed as text, with control, invisible and bidirectional characters
//     escaped.
//   - The cost of a page is proportional to what it displays. Long tables and long or deeply nested values are
//     truncated before they are rendered. An object that cannot be rendered is replaced by an error message.
//   - A client that reads nothing for a minute (10 seconds on the update stream) is disconnected. A slow client that
//     keeps reading receives the whole response.
//
// # Limitations
//
//   - A reason has at most 256 bytes. If a script posts a longer one to /act or /acknowledge, the console truncates it and
//     responds with a Lockctl-Warning header.
//   - Authentication is disabled unless [Options.Access] is set. Anyone who can reach the console then sees all
//     names and owners, so listen on a loopback address or a trusted network.
//   - Without [Options.Record], the hold durations on an object's page cover only the holds that this console saw start
//     and end. The charts of queues and limiters are always kept in memory, in at most 7 KB per object.
//   - A lease client sees no wait queue, so pages show the number of waiters as unknown. JSON and metrics report 0. On a
//     SQL database or Redis, the full client sees all waiters except those that use a lease client.
//
// # Security
//
// To prevent DNS rebinding, the console accepts requests only for IP addresses, localhost and
// [Options.AllowedHosts]. There are two exceptions. /healthz and /readyz accept any host name, but return only the
// status if the name is not allowed. /metrics also accepts names that cannot be registered on the internet, such as
// "console" and "console.monitoring.svc".
//
// WebSocket connections are accepted only from the console's own pages and from the allowed hosts. The content
// security policy allows only the console's own files and no inline code.
//
// # Clocks
//
// The browser computes the age of a hold from its start time and corrects for the difference between its own clock
// and the server's. Ages stop advancing while a backend is unreachable. A start time in the future is displayed as
// clock skew.
//
// # Row order
//
// While the pointer or the keyboard focus is in the list, rows are updated in place but not reordered. A removed
// object stays in the list for 5 seconds, marked "free" or "no longer exists".
package console
