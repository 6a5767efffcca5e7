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

// The files from which a run can be rechecked. The history has one event per line. The outcome file holds everything
// else, and is written at the start and at the end of the run.
const (
	historyFile = "history.jsonl"
	outcomeFile = "run.json"
)

// save writes the outcome file.
func (o *Outcome) save() error {
	text, err := json.MarshalIndent(o, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(o.Options.Dir, outcomeFile), append(text, '\n'), 0o600)
}

// readHistory loads the history file into o.History.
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
	out.Options.Dir, out.Options.Log = dir, log // the directory may have been moved
	if err := out.readHistory(); err != nil {
		return nil, err
	}
	out.check()
	return out, nil
}
