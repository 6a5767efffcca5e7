package output

import (
	"fmt"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// A Viewer displays the changes that a watch reports. Its methods must be called from one goroutine.
type Viewer interface {
	Change(recipes.Change) error
	Tick(now time.Time) error // called periodically between changes
	Close()
}

// NewViewer returns the Viewer for the output format: JSON lines, a live table on a terminal, or else lines of text.
func NewViewer(env *cmdutil.Env, conn *backend.Conn) Viewer {
	switch {
	case env.JSON():
		return &jsonViewer{env: env, conn: conn}
	case cmdutil.IsTerminal(env.Stdout):
		return newScreen(env, conn)
	}
	return &lineViewer{env: env, conn: conn, holders: map[string]string{}}
}

// watchEventJSON is a line of "lockctl watch -o json".
//
// Values of "event":
//   - "lock": The current state of a lock. After the state "free", the lock has no more events until it is used
//     again. Fields: "lock".
//   - "object": The current state of another object, which is "gone" if the object was removed. Fields: "object".
//   - "synced": All existing objects have been reported. Later events are live changes.
//   - "unreachable": The backend is unreachable, and lockctl keeps retrying. After it reconnects, it prints any
//     changes, followed by "synced". Fields: "error".
type watchEventJSON struct {
	Event   string      `json:"event"`            // the event's type
	Time    time.Time   `json:"time"`             // when lockctl observed the event, by the local clock
	Backend string      `json:"backend"`          // the backend's URL
	Engine  string      `json:"engine"`           // the store, such as "etcd"
	Lock    *objectJSON `json:"lock,omitempty"`   // the lock
	Object  *objectJSON `json:"object,omitempty"` // the object, if it is not a lock
	Error   string      `json:"error,omitempty"`  // why the backend is unreachable
}

// jsonViewer writes each change as a JSON object.
type jsonViewer struct {
	env    *cmdutil.Env
	conn   *backend.Conn
	warned bool // about omitted items
}

func (v *jsonViewer) Change(c recipes.Change) error {
	event := watchEventJSON{Time: time.Now().UTC(), Backend: v.conn.Backend.Address(), Engine: v.conn.Client.Engine()}
	switch c.Kind {
	case recipes.ObjectChanged:
		if note := omittedNote(c.Object); note != "" && !v.warned {
			v.warned = true
			v.env.Logf("%s", note)
		}
		object := newObjectJSON(v.conn, c.Object)
		if isLock(c.Object) {
			event.Event, event.Lock = "lock", &object
		} else {
			event.Event, event.Object = "object", &object
		}
	case recipes.WatchSynced:
		event.Event = "synced"
	case recipes.WatchLost:
		event.Event, event.Error = "unreachable", fmt.Sprint(c.Err)
	default:
		return nil
	}
	return WriteJSON(v.env, event)
}

func (v *jsonViewer) Tick(time.Time) error { return nil }
func (v *jsonViewer) Close()               {}

// lineViewer writes each change as a line of text.
type lineViewer struct {
	env     *cmdutil.Env
	conn    *backend.Conn
	holders map[string]string // ID of the last reported holder's entry, by lock name
	synced  bool              // the initial state is complete, so further events are changes
	lost    bool
}

func (v *lineViewer) Change(c recipes.Change) error {
	switch c.Kind {
	case recipes.WatchLost:
		if !v.lost {
			v.env.Logf("%s is unreachable, retrying: %v", v.conn.Backend.Name(), c.Err)
		}
		v.lost = true
	case recipes.WatchSynced:
		if v.lost {
			v.env.Logf("%s is reachable again", v.conn.Backend.Name())
		}
		v.synced, v.lost = true, false
	case recipes.ObjectChanged:
		now := time.Now()
		text := ""
		if isLock(c.Object) {
			text = v.describeLock(c.Object)
		} else {
			text = summary(c.Object, now)
			if len(c.Object.Waiters()) > 0 {
				text += fmt.Sprintf("  %d waiting", len(c.Object.Waiters()))
			}
		}
		_, err := fmt.Fprintf(v.env.Stdout, "%s  %s  %s  %s\n", now.UTC().Format(EventTimeLayout),
			termtext.Escape(c.Object.Name), termtext.Escape(string(c.Object.Kind)), text)
		return err
	}
	return nil
}

// describeLock describes the state of a lock, distinguishing a new holder from one that was already reported.
func (v *lineViewer) describeLock(lock recipes.Object) string {
	if lock.Holding == 0 {
		text := "free"
		if _, known := v.holders[lock.Name]; known {
			text = "released"
		}
		delete(v.holders, lock.Name)
		if n := len(lock.Waiters()); n > 0 {
			text += fmt.Sprintf("  %d waiting", n)
		}
		return text
	}
	holder := lock.Entries[0]
	verb := "acquired"
	if v.holders[lock.Name] == holder.ID || !v.synced {
		verb = "held"
	}
	v.holders[lock.Name] = holder.ID
	more := ""
	if n := len(lock.Holders()); n > 1 {
		more = fmt.Sprintf(" and %d more", n-1)
	}
	token := "no token"
	if holder.Token != 0 {
		token = "token " + statejson.Token(holder.Token)
	}
	waiting := fmt.Sprintf("%d waiting", len(lock.Waiters()))
	if !v.conn.Backend.Supports(backend.WaitQueue) {
		waiting = "waiters unknown"
	}
	return fmt.Sprintf("%s by %s%s  %s  %s", verb, Owner(holder), more, token, waiting)
}

func (v *lineViewer) Tick(time.Time) error { return nil }
func (v *lineViewer) Close()               {}
