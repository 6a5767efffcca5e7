package recipes

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// An Act is something that a person has done to an object by hand. Its texts were written by another process: treat them
// as untrusted.
type Act struct {
	Do   Action `json:"do"` // what was done, such as ActBreak
	Kind Kind   `json:"kind"`
	Name string `json:"name"`
	Part string `json:"part,omitempty"` // the item; or the ID of the hold that was broken or asked for
	// Before and After say what was changed, for people: "5" and "8".
	Before string    `json:"before,omitempty"`
	After  string    `json:"after,omitempty"`
	Reason string    `json:"reason,omitempty"`
	By     Owner     `json:"by"`
	At     time.Time `json:"at"` // by the clock of By
}

// An Action is what is done in an Act. Programs may use others than these: a word, as a Kind is.
type Action string

// The actions of this project's command and its console.
const (
	ActAsk     Action = "ask"     // a holder was asked to release a lock
	ActBreak   Action = "break"   // a lock was taken from its holder
	ActLimit   Action = "limit"   // a limit was set: of a limiter or a semaphore
	ActRequeue Action = "requeue" // a dead letter is handed out again
	ActRemove  Action = "remove"  // what was stored of an object, or an item, was removed
	ActPause   Action = "pause"   // a queue was paused
	ActResume  Action = "resume"  // a queue was resumed
	ActReset   Action = "reset"   // what was known of a job was forgotten
	ActSet     Action = "set"     // a barrier was set, or the value of a register
	ActLift    Action = "lift"    // a barrier was lifted
	// A problem is known, and not to be repeated until Act.After, in RFC 3339; and that was taken back. Act.Part is the rule
	// that finds it.
	ActAcknowledge   Action = "acknowledge"
	ActUnacknowledge Action = "unacknowledge"
)

// The service keeps the latest acts: so many, of so many bytes together.
const (
	maxActs     = 100
	maxActBytes = 32 << 10
)

// actLog is what the register of acts has. Total counts all that there ever were, so that those who watch know what is new.
type actLog struct {
	Total uint64 `json:"total"`
	Acts  []Act  `json:"acts"` // the latest last
}

func (c *Client) acts() *Register[actLog] {
	at := driver.Queue{Space: driver.SpaceAct, Name: "log"}
	return &Register[actLog]{client: c, name: at.Name, queue: at}
}

// NoteAct stores that a person has done something by hand, for Acts and Follow to tell. By and At default to this
// client's owner and to now. Texts are stored as those of an Owner are. It is for what people do: the service keeps the
// latest 100 acts, or fewer long ones, of all programs.
//
// Break and Ask do this by themselves. It costs a read and a commit. Errors are ErrInvalid for the name, and otherwise
// those of Register.Update.
func (c *Client) NoteAct(ctx context.Context, act Act) error {
	if err := validateName(act.Name); err != nil {
		return err
	}
	if act.By == (Owner{}) {
		act.By = c.opts.Owner
	}
	if act.At.IsZero() {
		act.At = time.Now()
	}
	act.At = act.At.UTC().Round(0)
	for _, text := range []*string{(*string)(&act.Do), (*string)(&act.Kind), &act.Part, &act.Before, &act.After, &act.Reason} {
		*text = readable(*text)
	}
	_, err := c.acts().Update(ctx, func(log actLog) (actLog, error) {
		log.Total++
		log.Acts = append(log.Acts, act)
		for len(log.Acts) > maxActs || len(log.Acts) > 1 && encodedSize(log) > maxActBytes {
			log.Acts = log.Acts[1:]
		}
		return log, nil
	})
	if err != nil {
		return fmt.Errorf("write audit entry for %q: %w", act.Name, err)
	}
	return nil
}

func encodedSize(log actLog) int {
	data, err := json.Marshal(log)
	if err != nil {
		return 0 // Update tells
	}
	return len(data)
}

// Acts returns what people have done by hand lately, the latest first. It is one read. Errors are those of Register.Get.
func (c *Client) Acts(ctx context.Context) ([]Act, error) {
	log, err := c.acts().Get(ctx)
	if err != nil {
		return nil, fmt.Errorf("read audit log: %w", err)
	}
	slices.Reverse(log.Value.Acts)
	return log.Value.Acts, nil
}

// WatchActs yields what Acts returns, and again whenever somebody has done something. It ends as Client.Watch does. It is
// one watch of one entry.
func (c *Client) WatchActs(ctx context.Context) iter.Seq2[[]Act, error] {
	return func(yield func([]Act, error) bool) {
		for log, err := range c.acts().Watch(ctx) {
			slices.Reverse(log.Value.Acts)
			if !yield(log.Value.Acts, err) {
				return
			}
		}
	}
}
