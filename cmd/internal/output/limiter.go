package output

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
)

// LimiterJSON is the JSON form of a rate limiter.
type LimiterJSON struct {
	Header
	Rate         string            `json:"rate"`                    // the rate, such as "100/s"
	Burst        int64             `json:"burst,omitempty"`         // the burst size; omitted for the "window" policy
	Slack        int64             `json:"slack"`                   // the number of tokens by which the limit may be exceeded
	Policy       string            `json:"policy"`                  // "bucket" (token bucket) or "window" (sliding window)
	Mode         string            `json:"mode"`                    // "leased" or "exact"
	Period       string            `json:"period"`                  // the duration that a batch of leased tokens covers, such as "1s"
	Level        int64             `json:"level"`                   // the tokens available as of the last write
	Out          int64             `json:"out"`                     // the tokens that processes have leased and may not have spent yet
	Processes    []processJSON     `json:"processes"`               // the processes that lease tokens
	Admitted     int64             `json:"admitted"`                // the tokens admitted since the limiter was created
	Denied       int64             `json:"denied"`                  // the tokens rejected since the limiter was created
	Shadow       bool              `json:"shadow,omitempty"`        // true if the limit is not enforced
	ShadowDenied int64             `json:"shadow_denied,omitempty"` // the tokens that shadow mode has admitted instead of rejecting them
	Degraded     bool              `json:"degraded"`                // true if any of the processes is degraded
	Version      string            `json:"version"`                 // the version of the last write
	At           time.Time         `json:"at,omitzero"`             // the time of the last write
	Refused      []rejectedKeyJSON `json:"refused,omitempty"`       // the keys with the most rejections; only in "limit show"
}

// rejectedKeyJSON is a key whose requests were rejected. The key is untrusted input.
type rejectedKeyJSON struct {
	Key    string `json:"key"`              // the key, or "" for requests without a key
	Lately int64  `json:"lately"`           // the tokens rejected in the last 5 to 10 minutes
	Tokens int64  `json:"tokens"`           // the tokens rejected since the key entered this list
	Shadow bool   `json:"shadow,omitempty"` // true if shadow mode admitted these tokens
}

// processJSON is a process that uses the limiter. Its strings are untrusted input.
type processJSON struct {
	ID       string `json:"id"`       // the ID under which the process leases tokens
	Who      string `json:"who"`      // the process's identity
	Out      int64  `json:"out"`      // the tokens that the process has leased
	Demand   int64  `json:"demand"`   // the process's demand, in tokens per second
	Degraded bool   `json:"degraded"` // true if the process has made decisions without reaching the backend
}

// NewLimiterJSON returns the JSON form of a limiter's state.
func NewLimiterJSON(header Header, s ratelimit.State) LimiterJSON {
	out := LimiterJSON{
		Header: header, Rate: s.Config.Rate.String(), Burst: s.Config.Burst, Slack: s.Config.Slack,
		Policy: string(s.Config.Policy), Mode: string(s.Config.Mode), Period: s.Config.Period.String(),
		Level: s.Level, Out: s.Out(), Processes: []processJSON{}, Admitted: s.Admitted, Denied: s.Denied,
		Shadow: s.Config.Shadow, ShadowDenied: s.ShadowDenied,
		Degraded: s.Degraded(), Version: statejson.Token(s.Version), At: statejson.Time(s.At),
	}
	for _, p := range s.Processes {
		out.Processes = append(out.Processes, processJSON(p))
	}
	for _, r := range s.Refused {
		out.Refused = append(out.Refused, rejectedKeyJSON{r.Key, r.Lately(time.Now()), r.Tokens, r.Shadow})
	}
	return out
}

// limiterRows returns a limiter's settings and counters as name-value pairs.
func limiterRows(s ratelimit.State) [][2]string {
	rows := [][2]string{
		{"limit", operate.Allows(s.Config)}, {"mode", LimiterMode(s.Config)}, {"available", fmt.Sprint(s.Level)},
		{"leased", leasedText(s)},
		{"admitted", fmt.Sprint(s.Admitted)}, {"rejected", fmt.Sprint(s.Denied)},
	}
	if s.Config.Shadow || s.ShadowDenied > 0 {
		rows = append(rows, [2]string{"shadow", fmt.Sprint(s.ShadowDenied, " would have been rejected")})
	}
	if slices.ContainsFunc(s.Refused, func(r ratelimit.Refused) bool { return r.Key != "" }) {
		rows = append(rows, [2]string{"keys", "counted separately; the counts above are for requests without a key"})
	}
	rows = append(rows, [2]string{"updated", Age(s.At, time.Now()) + " ago"}) // "available" omits tokens that have accrued since
	if s.Own {
		rows = append(rows, [2]string{"set by", "an operator, so code and flags do not change the limit"})
	}
	if s.Degraded() {
		rows = append(rows, [2]string{"degraded", "a process made decisions while the backend was unreachable"})
	}
	return rows
}

// LimiterMode describes a limiter's mode and, in leased mode, its period.
func LimiterMode(c ratelimit.Config) string {
	if c.Mode == ratelimit.Leased {
		return string(c.Mode) + ", period " + c.Period.String()
	}
	return string(c.Mode)
}

// leasedText returns the number of leased tokens and, if there are any, of the processes that use the limiter.
func leasedText(s ratelimit.State) string {
	switch {
	case s.Out() == 0:
		return "0"
	case len(s.Processes) == 1:
		return fmt.Sprintf("%d (1 process)", s.Out())
	}
	return fmt.Sprintf("%d (%d processes)", s.Out(), len(s.Processes))
}

// WriteLimiter writes a limiter's settings, token leases and rejected keys as text.
func WriteLimiter(w io.Writer, name string, s ratelimit.State) error {
	if err := writeFields(w, append([][2]string{{"limiter", name}}, limiterRows(s)...)); err != nil {
		return err
	}
	return writeTables(w, processesTable(s), rejectedKeysTable(s, false), rejectedKeysTable(s, true))
}

// rejectedKeysTable lists the keys with the most rejections, or those that shadow mode has spared the most.
func rejectedKeysTable(s ratelimit.State, shadow bool) termtext.Table {
	table := termtext.Table{Header: []string{"REJECTED KEY", "RECENT", "TOTAL"}, AlignRight: []bool{false, true, true}}
	if shadow {
		table.Header[0] = "WOULD REJECT KEY"
	}
	for _, r := range s.Refused {
		if r.Shadow != shadow {
			continue
		}
		key := clipCell(r.Key)
		if r.Key == "" {
			key = "(requests without a key)"
		}
		table.Rows = append(table.Rows, []string{key, fmt.Sprint(r.Lately(time.Now())), fmt.Sprint(r.Tokens)})
	}
	return table
}

// processesTable lists the processes that use a limiter, with their leased tokens.
func processesTable(s ratelimit.State) termtext.Table {
	table := termtext.Table{Header: []string{"PROCESS", "LEASED", "DEMAND/S", ""}, AlignRight: []bool{false, true, true, false}}
	for _, p := range s.Processes {
		status := ""
		if p.Degraded {
			status = "degraded"
		}
		table.Rows = append(table.Rows, []string{clipCell(p.Who), fmt.Sprint(p.Out), fmt.Sprint(p.Demand), status})
	}
	return table
}

// A Limiter is a limiter or one of its keys.
type Limiter struct {
	Name  string
	State ratelimit.State
}

// WriteLimiters lists limiters in the selected format.
func WriteLimiters(env *cmdutil.Env, c *backend.Conn, limiters []Limiter) error {
	table := termtext.Table{
		Header:     []string{"NAME", "RATE", "BURST", "MODE", "AVAILABLE", "LEASED", "PROCESSES", "ADMITTED", "REJECTED"},
		AlignRight: []bool{false, true, true, false, true, true, true, true, true},
	}
	for _, l := range limiters {
		s := l.State
		if env.JSON() {
			if err := WriteJSON(env, NewLimiterJSON(NewHeader(c, l.Name), s)); err != nil {
				return err
			}
			continue
		}
		burst := fmt.Sprint(s.Config.Burst)
		if s.Config.Policy == ratelimit.Window {
			burst = "window"
		}
		mode := string(s.Config.Mode)
		if s.Config.Shadow {
			mode += ",shadow"
		}
		table.Rows = append(table.Rows, []string{
			termtext.Escape(l.Name), s.Config.Rate.String(), burst, mode, fmt.Sprint(s.Level), fmt.Sprint(s.Out()),
			fmt.Sprint(len(s.Processes)), fmt.Sprint(s.Admitted), fmt.Sprint(s.Denied),
		})
	}
	if len(table.Rows) == 0 {
		return nil
	}
	return table.Write(env.Stdout)
}
