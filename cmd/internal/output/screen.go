package output

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// bold returns text in bold if standard output is a terminal that allows formatting.
func bold(env *cmdutil.Env, text string) string {
	if !cmdutil.IsTerminal(env.Stdout) || env.Getenv("NO_COLOR") != "" || env.Getenv("TERM") == "dumb" {
		return text
	}
	return "\x1b[1m" + text + "\x1b[0m"
}

// Widely supported terminal escape sequences.
const (
	enterScreen = "\x1b[?1049h\x1b[?25l" // switch to the alternate screen and hide the cursor
	leaveScreen = "\x1b[?25h\x1b[?1049l"
	homeCursor  = "\x1b[H"
	clearRight  = "\x1b[K"
	clearBelow  = "\x1b[J"
)

// A screen is a Viewer that shows a full-screen table, and redraws it when an object changes.
type screen struct {
	env     *cmdutil.Env
	conn    *backend.Conn
	objects map[string]recipes.Object // by key
	lost    error
	synced  bool
	dirty   bool // there are changes to draw
	drawn   time.Time
}

func newScreen(env *cmdutil.Env, conn *backend.Conn) *screen {
	fmt.Fprint(env.Stdout, enterScreen)
	return &screen{env: env, conn: conn, objects: map[string]recipes.Object{}}
}

func (s *screen) Change(c recipes.Change) error {
	switch {
	case c.Kind == recipes.WatchLost:
		s.lost = c.Err
	case c.Kind == recipes.WatchSynced:
		s.lost, s.synced = nil, true
	case c.Object.Gone():
		delete(s.objects, c.Object.Key())
	default:
		s.objects[c.Object.Key()] = c.Object
	}
	s.dirty = s.synced || s.lost != nil
	return nil
}

// Tick redraws the screen after a change, and at least once a second to update the ages.
func (s *screen) Tick(now time.Time) error {
	if !s.dirty && now.Sub(s.drawn) < time.Second {
		return nil
	}
	s.dirty, s.drawn = false, now
	width, height, err := term.GetSize(int(s.env.Stdout.Fd()))
	if err != nil || width <= 0 || height <= 0 {
		width, height = 80, 24
	}
	_, err = fmt.Fprint(s.env.Stdout, homeCursor+strings.Join(s.lines(now, width, height), clearRight+"\n")+
		clearRight+clearBelow)
	return err
}

func (s *screen) Close() { fmt.Fprint(s.env.Stdout, leaveScreen) }

// lines returns the contents of the screen, clipped to the given size.
func (s *screen) lines(now time.Time, width, height int) []string {
	state := "live"
	switch {
	case s.lost != nil:
		state = "UNREACHABLE, retrying: " + termtext.Escape(s.lost.Error())
	case !s.synced:
		state = "connecting"
	}
	title := fmt.Sprintf("%s  %s  %s  %s", termtext.Escape(s.conn.Backend.Name()), now.UTC().Format("15:04:05 UTC"),
		human.Count(len(s.objects), "object"), state)
	lines := []string{bold(s.env, termtext.Clip(title, width)), ""}

	objects := slices.Collect(maps.Values(s.objects))
	slices.SortFunc(objects, func(a, b recipes.Object) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
	})
	rows := max(height-len(lines)-1, 1) // the table's header takes one line
	more := ""
	if len(objects) > rows {
		more = fmt.Sprintf("… and %d more; use a longer prefix to see them", len(objects)-rows+1)
		objects = objects[:rows-1]
	}
	for _, line := range objectsTable(s.conn.Backend, objects, now).Lines() {
		lines = append(lines, termtext.Clip(line, width))
	}
	if more != "" {
		lines = append(lines, termtext.Clip(more, width))
	}
	return lines
}
