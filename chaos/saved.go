//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// What a run leaves in its directory, from which it can be checked again: its history, a
// line for each event, and the rest of its outcome. The latter is written when the run
// begins and when it ends.
const (
	historyFile = "history.jsonl"
	outcomeFile = "run.json"
)

// save writes what is known of a run, but for its history.
func (o *Outcome) save() error {
	text, err := json.MarshalIndent(o, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(o.Options.Dir, outcomeFile), append(text, '\n'), 0o600)
}

// readHistory reads the history that the run has written.
func (o *Outcome) readHistory() error {
	file, err := os.Open(filepath.Join(o.Options.Dir, historyFile))
	if err != nil {
		return err
	}
	defer file.Close()
	return history.Read(file, func(e history.Event) { o.History = append(o.History, e) })
}

// Recheck checks the run that is saved in dir, without starting any servers or workers.
func Recheck(dir string, log io.Writer) (*Outcome, error) {
	text, err := os.ReadFile(filepath.Join(dir, outcomeFile))
	if err != nil {
		return nil, fmt.Errorf("cannot read the saved run: %w", err)
	}
	out := &Outcome{}
	if err := json.Unmarshal(text, out); err != nil {
		return nil, fmt.Errorf("%s: %w", outcomeFile, err)
	}
	out.Options.Dir, out.Options.Log = dir, log // it may have been moved
	if err := out.readHistory(); err != nil {
		return nil, err
	}
	out.check()
	return out, nil
}
