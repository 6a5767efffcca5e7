package election

import (
	"fmt"
	"log/slog"
	"strconv"

	"github.com/lockctl/lockctl/internal/text/termtext"
)

// maxTextWidth is the width, in columns, to which text from other processes is truncated.
const maxTextWidth = 80

// String returns a description such as
//
//	scheduler@db-1:4121 in term 135168, with value "10.0.0.7:8080"
//
// Text written by other processes is escaped, and truncated if it is long.
func (l Leader) String() string {
	text := fmt.Sprintf("%s in term %d", sanitize(l.Owner.String()), l.Term)
	if l.Value != "" {
		text += ", with value " + sanitize(strconv.Quote(l.Value))
	}
	return text
}

// LogValue implements [slog.LogValuer]. It logs the owner, term and value, escaped as in [Leader.String].
func (l Leader) LogValue() slog.Value { return slog.GroupValue(l.attributes()...) }

func (l Leader) attributes() []slog.Attr {
	attributes := []slog.Attr{slog.String("leader", sanitize(l.Owner.String())), slog.Uint64("term", l.Term)}
	if l.Value != "" {
		attributes = append(attributes, slog.String("value", sanitize(l.Value)))
	}
	return attributes
}

// String returns the leader (see [Leader.String]), "no leader", or the reason why the leader is unknown.
func (v View) String() string {
	switch v.State {
	case Led:
		return "led by " + v.Leader.String()
	case Vacant:
		return "no leader"
	case Unknown:
		return fmt.Sprintf("leader unknown: %s", termtext.Escape(fmt.Sprint(v.Err)))
	}
	return v.State.String()
}

// LogValue implements [slog.LogValuer]. It logs the state, along with the leader or the error.
func (v View) LogValue() slog.Value {
	attributes := []slog.Attr{slog.String("state", v.State.String())}
	switch v.State {
	case Led:
		attributes = append(attributes, v.Leader.attributes()...)
	case Unknown:
		attributes = append(attributes, slog.String("error", termtext.Escape(fmt.Sprint(v.Err))))
	}
	return slog.GroupValue(attributes...)
}

// sanitize escapes and truncates untrusted text.
func sanitize(text string) string { return termtext.Clip(termtext.Escape(text), maxTextWidth) }
