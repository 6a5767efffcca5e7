package console

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/gorilla/websocket"
	"github.com/labstack/echo/v4"
)

// pace has the times of the stream.
type pace struct {
	frame time.Duration // between messages to one viewer
	beat  time.Duration // between signs of life
	pong  time.Duration // within which a browser must answer a ping
	write time.Duration // within which a piece of a message must be taken, and the body of a request must come
	stall time.Duration // within which a piece of a page must be taken
	// renewal is after how long a page has to connect anew, as only the proxy knows who has lost a group; 0 for never.
	renewal time.Duration
}

var defaultPace = pace{
	frame: 100 * time.Millisecond, beat: 5 * time.Second, pong: 15 * time.Second, write: 10 * time.Second, stall: time.Minute, renewal: 5 * time.Minute,
}

const (
	maxRequest = 1 << 10 // bytes that a viewer may send if it has nothing to say
	maxRows    = 500     // rows in one message

	// maxUnderWay is how many bytes of the stream the system keeps for a viewer.
	maxUnderWay = 64 << 10

	// writeBuffer is how many bytes go to the system at a time.
	writeBuffer = 16 << 10

	// minCompressed is from how many bytes on an answer or a message is compressed: less
	// goes in one packet anyway.
	minCompressed = 1400
)

// A viewer is a page that follows the stream.
type viewer struct {
	hub  *hub
	conn *websocket.Conn
	feed feed
	pace pace

	allowed   func() bool   // reports whether it may still see what it is sent
	questions chan question // of a page that asks; the last one counts
	answered  bool          // what was sent last is an answer
}

// A feed is what a viewer is sent.
type feed interface {
	// next returns what the page lacks, nil if it has everything, and a channel that is closed with the next change.
	next() (*delivery, <-chan struct{})
	// revision is that of what the page has.
	revision() uint64
	close()
}

// A delivery is what a page lacks.
type delivery struct {
	message
	cards []*card
	row   func(*card) json.RawMessage
	parts []part
}

// rowMessage and partMessage are pieces of a message.
type rowMessage struct {
	Key  string `json:"key"`
	HTML string `json:"html,omitempty"`
}

type partMessage struct {
	ID   string `json:"id"`
	HTML string `json:"html"`
}

// message is what the server sends, see the package's documentation.
type message struct {
	Type     string            `json:"type"`
	Epoch    string            `json:"epoch,omitempty"`
	Revision uint64            `json:"revision"`
	Now      int64             `json:"now,omitempty"`
	Assets   string            `json:"assets,omitempty"`
	Rows     []json.RawMessage `json:"rows,omitempty"`
	Parts    []json.RawMessage `json:"parts,omitempty"`
	More     bool              `json:"more,omitempty"`

	*window // of the list
}

// socket is the handler of the stream.
func (c *Console) socket(ec echo.Context) error {
	r := ec.Request()
	if !c.guard.streams(r) {
		return echo.NewHTTPError(http.StatusForbidden, "Cross-origin connections to the update stream are not allowed"+c.guard.hint(r))
	}
	who := c.visitor(ec)
	v := viewer{hub: who.hub, pace: c.pace, allowed: who.seesTheSame}
	if who.policy == nil {
		v.pace.renewal = 0
	}
	if err := c.choose(ec, &v); err != nil {
		return err
	}
	if !c.enter() {
		return echo.NewHTTPError(http.StatusServiceUnavailable, "The console has reached its limit of live connections or is shutting down.")
	}
	defer c.leave()
	upgrader := websocket.Upgrader{
		HandshakeTimeout:  c.pace.write,
		CheckOrigin:       func(*http.Request) bool { return true }, // done above
		EnableCompression: true,
		WriteBufferSize:   writeBuffer,
		WriteBufferPool:   &c.buffers, // so that who is sent nothing has none
	}
	conn, err := upgrader.Upgrade(ec.Response(), r, nil)
	if err != nil {
		return nil // it has answered
	}
	if tcp, ok := conn.NetConn().(*net.TCPConn); ok {
		_ = tcp.SetWriteBuffer(maxUnderWay) // or pings would wait behind megabytes
	}
	v.conn = conn
	v.serve(c.assets.version)
	return nil
}

// choose reads what the page wants to be sent.
func (c *Console) choose(ec echo.Context, v *viewer) error {
	query := ec.Request().URL.Query()
	if query.Get("view") == "rows" {
		v.feed, v.questions = newPane(v.hub, questionOf(query)), make(chan question, 1)
		return nil
	}
	f := &viewFeed{hub: v.hub, view: view{problems: query.Get("view") == "problems"}}
	if query.Get("view") == "object" {
		var err error
		if f.view, err = c.objectView(ec); err != nil {
			return err
		}
		if f.view.whole { // it may be very long
			v.pace.frame *= 10
		}
	}
	if query.Get("epoch") == v.hub.epoch {
		// A revision that can't be read is 0, which the hub may not know any more.
		f.at, _ = strconv.ParseUint(query.Get("revision"), 10, 64)
	}
	v.feed = f
	return nil
}

// serve sends until the browser or the console goes. Of its three goroutines one reads,
// one pings, and one closes the connection when the time has come.
func (v *viewer) serve(assets string) {
	ctx, cancel := context.WithCancel(v.hub.ctx)
	if v.pace.renewal > 0 {
		defer time.AfterFunc(v.pace.renewal, cancel).Stop()
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		<-ctx.Done()
		v.hangUp()
	})
	wg.Go(func() {
		defer cancel()
		v.read()
	})
	wg.Go(func() {
		defer cancel()
		v.ping(ctx)
	})
	v.stream(ctx, assets)
	cancel()
	wg.Wait()
	v.feed.close()
}

// hangUp closes the connection, which ends the reading, and also a write that is
// stuck.
func (v *viewer) hangUp() {
	soon := time.Now().Add(250 * time.Millisecond)
	bye := websocket.FormatCloseMessage(websocket.CloseGoingAway, "")
	_ = v.conn.WriteControl(websocket.CloseMessage, bye, soon) // as a courtesy
	_ = v.conn.Close()
}

// read waits for the answers to pings, and for questions. Anything else that a viewer sends ends the connection:
// nothing is decided by what comes over the socket.
func (v *viewer) read() {
	v.conn.SetReadLimit(maxRequest)
	if v.questions != nil {
		v.conn.SetReadLimit(maxQuestion)
	}
	alive := func(string) error { return v.conn.SetReadDeadline(time.Now().Add(v.pace.pong)) }
	v.conn.SetPongHandler(alive)
	_ = alive("") // of an open connection; if it fails, so does what follows
	for {
		_, data, err := v.conn.ReadMessage()
		if err != nil || v.questions == nil {
			return
		}
		q, err := readQuestion(data)
		if err != nil {
			return
		}
		select {
		case <-v.questions: // it is answered no more
		default:
		}
		v.questions <- q
	}
}

// ping asks for signs of life, also while a long message is being sent, for as long as the viewer is allowed. A ping that
// can't be sent is an answer that will be missed.
func (v *viewer) ping(ctx context.Context) {
	ticker := time.NewTicker(v.pace.beat)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			if !v.allowed() {
				return
			}
			_ = v.conn.WriteControl(websocket.PingMessage, nil, time.Now().Add(v.pace.write))
		case <-ctx.Done():
			return
		}
	}
}

// stream sends what the page lacks, if only a beat to say that this is nothing, then
// each change.
func (v *viewer) stream(ctx context.Context, assets string) {
	err := v.send(message{
		Type: "hello", Epoch: v.hub.epoch, Revision: v.feed.revision(), Now: v.hub.now().UnixMilli(), Assets: assets,
	})
	beat := time.NewTicker(v.pace.beat)
	defer beat.Stop()
	for fresh := true; err == nil; fresh = false {
		n, changed := v.feed.next()
		switch {
		case n != nil && !v.allowed():
			return
		case n != nil:
			err = v.tell(n)
		case fresh:
			err = v.beat()
		}
		if err == nil {
			err = v.wait(ctx, changed, beat.C)
		}
	}
}

// wait returns when the page may lack something: once in a frame at most, or when it asks, five times at most.
func (v *viewer) wait(ctx context.Context, changed <-chan struct{}, beat <-chan time.Time) error {
	frame, moment := time.NewTimer(v.pace.frame), time.NewTimer(v.pace.frame/5)
	defer frame.Stop()
	defer moment.Stop()
	var due <-chan struct{}
	var asked <-chan question
	if !v.answered { // or else others get the hub first, however long the answer took
		asked = v.questions
	}
	v.answered = false
	for {
		select {
		case <-frame.C:
			due = changed
		case <-moment.C:
			asked = v.questions
		case <-due:
			return nil
		case q := <-asked:
			v.answered = true
			v.feed.(*pane).ask(q)
			return nil
		case <-beat:
			if err := v.beat(); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (v *viewer) beat() error {
	return v.send(message{Type: "beat", Revision: v.feed.revision(), Now: v.hub.now().UnixMilli()})
}

// tell sends a delivery, in several messages if they are long.
func (v *viewer) tell(n *delivery) error {
	m, cards := n.message, n.cards
	for {
		some := min(maxRows, len(cards))
		m.Rows = m.Rows[:0]
		for _, c := range cards[:some] {
			m.Rows = append(m.Rows, n.row(c))
		}
		cards = cards[some:]
		m.More = len(cards) > 0
		if !m.More {
			for _, p := range n.parts {
				m.Parts = append(m.Parts, p.fragment().message())
			}
		}
		if err := v.send(m); err != nil || !m.More {
			return err
		}
	}
}

// send sends a message. Its rows and parts, which can be long, are those that all viewers share, and are not
// copied for one that may take them slowly.
func (v *viewer) send(m message) error {
	rows, parts := m.Rows, m.Parts
	m.Rows, m.Parts = nil, nil
	pieces := append(make([][]byte, 0, 2*(len(rows)+len(parts))+4), bytes.TrimSuffix(encode(m), []byte("}")))
	pieces = appendField(pieces, `,"rows":[`, rows)
	pieces = appendField(pieces, `,"parts":[`, parts)
	pieces = append(pieces, []byte("}"))
	size := 0
	for _, piece := range pieces {
		size += len(piece)
	}
	v.conn.EnableWriteCompression(size >= minCompressed)
	to, err := v.conn.NextWriter(websocket.TextMessage)
	if err != nil {
		return err
	}
	w := &messageWriter{viewer: v, to: to}
	for _, piece := range pieces {
		if _, err := w.Write(piece); err != nil {
			return err
		}
	}
	return to.Close()
}

// appendField adds a list of what is encoded already.
func appendField(pieces [][]byte, begin string, all []json.RawMessage) [][]byte {
	if len(all) == 0 {
		return pieces
	}
	for i, one := range all {
		if i == 0 {
			pieces = append(pieces, []byte(begin), one)
		} else {
			pieces = append(pieces, []byte(","), one)
		}
	}
	return append(pieces, []byte("]"))
}

// A messageWriter gives each piece of a message its time, so that who is slow gets a long one too. As long as
// pieces are taken the viewer is alive, though pings wait behind them.
type messageWriter struct {
	*viewer
	to   io.Writer
	sent int
}

func (w *messageWriter) Write(data []byte) (int, error) {
	written := 0
	for written < len(data) {
		piece := data[written:min(len(data), written+maxPiece-w.sent%maxPiece)]
		_ = w.conn.SetWriteDeadline(time.Now().Add(w.pace.write)) // it never fails
		n, err := w.to.Write(piece)
		written += n
		if w.sent += n; err == nil && w.sent%maxPiece == 0 {
			err = w.conn.NetConn().SetReadDeadline(time.Now().Add(w.pace.pong))
		}
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
