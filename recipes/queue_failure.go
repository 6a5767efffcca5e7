package recipes

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	// maxFailures is the number of most recent failures that are stored with an item.
	maxFailures = 10
	// maxOutput is the maximum length of Failure.Output, in bytes.
	maxOutput = 2 << 10
)

// A Failure is a worker's report of why an attempt failed.
type Failure struct {
	// Error is a one-line description of the failure. It is truncated to 256 bytes.
	Error string `json:"error"`
	// Output is the attempt's diagnostic output. Only the last 2 KiB are kept.
	Output string `json:"output,omitempty"`

	// Attempt is the attempt number. It starts at 1, and restarts when a dead letter is requeued.
	//
	// [Item.Fail] sets Attempt, At and By.
	Attempt int       `json:"attempt"`
	At      time.Time `json:"at"` // when the attempt failed, by the worker's clock
	By      Owner     `json:"by"` // the worker
}

// Fail is like [Item.Return], but also records why the attempt failed. The last 10 failures are stored with
// the item, and [Queue.List] and [Queue.DeadLetters] return them.
//
//	return item.Fail(ctx, time.Minute, recipes.Failure{Error: err.Error()})
func (i *Item[T]) Fail(ctx context.Context, delay time.Duration, why Failure) error {
	return i.requeue(ctx, delay, &why, false)
}

// failedPrefix starts the stored reason of an item that died of a reported failure. The attempt number, ": " and the
// worker's error follow. The wording must not change: older versions recognize it in order to redact the error.
const failedPrefix = "it failed in attempt "

// deadReason converts a stored reason to the form that ItemInfo.Dead shows: "attempt 2 failed: disk full".
func deadReason(stored string) string {
	rest, ok := strings.CutPrefix(stored, failedPrefix)
	if !ok {
		return stored
	}
	attempt, detail, hasDetail := strings.Cut(rest, ": ")
	reason := "attempt " + attempt + " failed"
	if hasDetail {
		reason += ": " + detail
	}
	return reason
}

// WithoutError returns a copy of i with the workers' error messages removed. These messages can be as
// sensitive as the item's value.
func (i ItemInfo) WithoutError() ItemInfo {
	i.LastError = ""
	if attempt, _, ok := strings.Cut(deadReason(i.Dead), ": "); ok && strings.HasPrefix(attempt, "attempt ") {
		i.Dead = attempt
	}
	return i
}

// stored returns f as it is stored: sanitized, truncated and attributed to the given attempt and worker.
func (f Failure) stored(attempt int, by Owner) Failure {
	f.Error, f.Output = sanitize(strings.TrimSpace(f.Error)), tail(f.Output, maxOutput)
	f.Attempt, f.At, f.By = attempt, time.Now().UTC(), by
	return f
}

func withFailure(before []Failure, f Failure) []Failure {
	all := append(slices.Clone(before), f)
	return all[max(0, len(all)-maxFailures):]
}

// tail returns at most the last limit bytes of text, as valid UTF-8.
func tail(text string, limit int) string {
	text = text[max(0, len(text)-limit):]
	for range min(len(text), utf8.UTFMax-1) { // skip the rest of a split rune
		if utf8.RuneStart(text[0]) {
			break
		}
		text = text[1:]
	}
	return strings.ToValidUTF8(text, "?")
}

// lastError returns a one-line summary of the last reported failure, or "" if there is none. It includes the last
// line of the output, because that is where commands usually print their error.
func (r *itemRecord) lastError() string {
	if len(r.Failures) == 0 {
		return ""
	}
	last := r.Failures[len(r.Failures)-1]
	output := strings.TrimSpace(last.Output)
	line := strings.TrimSpace(output[strings.LastIndexByte(output, '\n')+1:])
	if line == "" || strings.Contains(last.Error, line) {
		return last.Error
	}
	return sanitize(strings.TrimPrefix(last.Error+": "+line, ": "))
}
