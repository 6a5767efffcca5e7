// Package crontab parses crontab files in the dialects of Vixie cron and cronie, and names their jobs. The result
// depends only on the file's contents, so it is the same on every host.
package crontab

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/input/cronexpr"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// The limits of a crontab.
const (
	MaxSize      = 1 << 20  // bytes per file
	maxLine      = 64 << 10 // bytes
	maxEntries   = 1000
	maxVariables = 1000
)

// blanks separate the fields of a line.
const blanks = " \t"

// A File is a parsed crontab. It must not be run if it has a problem other than a warning.
type File struct {
	Entries  []Entry
	Problems []Problem
}

// An Entry is a line that schedules a command.
type Entry struct {
	Line     int      // starting at 1
	Name     string   // unique in the file
	Named    bool     // a comment sets Name; otherwise, it derives from the command
	Schedule string   // five fields or a shorthand, without a time zone
	User     string   // "" without a user column
	Command  string   // for the shell
	Input    string   // the command's standard input
	Env      Env      // the variables that earlier lines have set
	Settings []string // the words of the "# lockctl:" comment, except for the name
}

// A Problem is something in a crontab that is invalid or cannot be honored.
type Problem struct {
	Line    int // 0 for the whole file
	Text    string
	Warning bool // the file can run nevertheless
}

// Errorf adds a problem that keeps the file from running.
func (f *File) Errorf(line int, format string, args ...any) {
	f.Problems = append(f.Problems, Problem{line, fmt.Sprintf(format, args...), false})
}

// Warnf adds a warning.
func (f *File) Warnf(line int, format string, args ...any) {
	f.Problems = append(f.Problems, Problem{line, fmt.Sprintf(format, args...), true})
}

var (
	settingsComment = lazyregexp.New(`^#+\s*(?i:lockctl)(?:\s*:(.*)|\s+([a-z-]+=.*))$`)
	disabledJob     = lazyregexp.New(`^#+\s*(@\w+\s|([\d*~]\S*\s+){3})`)
	// cronFlags matches the options of cronie and the BSDs for less mail, less logging and no overlapping runs, all of
	// which apply anyway.
	cronFlags = lazyregexp.New(`^(-[nqs]+[ \t]+)+`)
)

type parser struct {
	File
	userColumn bool
	line       int
	env        *variables
	settings   []string // from the comments directly above the current line
	disabled   int      // the last line that is a commented-out job with settings
	unusedZone int      // the line of a CRON_TZ that no job has followed yet
}

// Parse parses a crontab. With userColumn, a user name precedes each command, as in /etc/cron.d.
func Parse(text string, userColumn bool) *File {
	p := &parser{userColumn: userColumn, env: &variables{history: map[string][]definition{}}}
	switch {
	case len(text) > MaxSize:
		p.Errorf(0, "the file is larger than 1 MiB; split it")
	case strings.Contains(text, "\x00"):
		p.Errorf(0, "the file is binary or encoded as UTF-16; save it as UTF-8")
	default:
		for line := range strings.SplitSeq(text+"\n", "\n") { // the empty last line reveals unused settings
			p.line++
			if err := p.parseLine(strings.TrimLeft(strings.TrimRight(line, "\r"), blanks+"\ufeff")); err != nil {
				p.Errorf(p.line, "%v", err)
			}
			if len(p.Entries) > maxEntries || len(p.env.history) > maxVariables {
				p.Errorf(p.line, "the file has more than %d jobs or %d variables; split it", maxEntries, maxVariables)
				break
			}
		}
	}
	if p.unusedZone > 0 && len(p.Entries) > 0 {
		p.Warnf(p.unusedZone, "CRON_TZ has no effect, because it applies only to the jobs below it")
	}
	if len(p.Entries) > 0 {
		p.env.finish(p.Entries[0].Line)
	}
	p.assignNames()
	p.convertSchedules()
	return &p.File
}

func (p *parser) parseLine(line string) error {
	switch {
	case len(line) > maxLine:
		return errors.New("the line is longer than 64 KiB; move the command to a script")
	case strings.Contains(line, "\r"):
		return errors.New("the line contains a carriage return; save the file with LF or CRLF line endings")
	}
	if m := settingsComment().FindStringSubmatch(line); m != nil {
		p.settings = append(p.settings, strings.Fields(m[1]+m[2])...)
		return nil
	}
	settings, variable := p.settings, assignment().FindStringSubmatch(line)
	p.settings = nil
	if line != "" && line[0] != '#' && variable == nil {
		p.unusedZone = 0
		if p.disabled > 0 && p.disabled == p.line-1 {
			p.Warnf(p.line, `the "# lockctl:" comment on line %d belongs to the commented-out job; move it down to apply it to this one`, p.line-2)
		}
		return p.parseEntry(line, settings)
	}
	if len(settings) > 0 && disabledJob().MatchString(line) {
		p.disabled = p.line
	} else if len(settings) > 0 { // otherwise, deleting a line would rename the next job
		p.Errorf(p.line-1, `a "# lockctl:" comment must be directly above its job`)
	}
	if variable != nil {
		return p.setVariable(strings.Trim(variable[1], `"'`), variable[2])
	}
	return nil
}

func (p *parser) parseEntry(line string, settings []string) (err error) {
	e := Entry{Line: p.line, Env: Env{p.env, p.line}, Settings: settings}
	e.Schedule, line, err = cutSchedule(strings.TrimPrefix(line, "-"))
	if err != nil { // "-" only disables cronie's logging
		return err
	}
	if e.Schedule == "@reboot" {
		return errors.New("@reboot has no meaning across hosts; leave this line to cron, or use a systemd unit")
	}
	if p.userColumn {
		e.User, line = cutWord(cronFlags().ReplaceAllString(line, ""))
	}
	e.Command, e.Input = splitCommand(cronFlags().ReplaceAllString(line, ""))
	switch missing := e.Command == "" || strings.ContainsAny(e.Command[:1], "-#"); {
	case p.userColumn && (missing || strings.ContainsAny(e.User, "/=")):
		return errors.New("expected a user name and then a command after the schedule")
	case missing && e.Schedule[0] != '@':
		return fmt.Errorf("expected five time fields and then a command, but found only %+q", e.Schedule)
	case missing:
		return errors.New("expected a command after the schedule")
	case e.Input != "" && cutShort(e.Command):
		p.Warnf(p.line, `as in cron, %% ends the command and starts its standard input; write \%% for a percent sign`)
	case strings.Contains(e.Command, "# lockctl:"):
		return errors.New(`a "# lockctl:" comment must be on its own line, directly above its job`)
	}
	p.refuseDifferences(e.Command)
	p.Entries = append(p.Entries, e)
	return nil
}

// cutSchedule splits a line after its schedule, whose fields it separates with single spaces.
func cutSchedule(line string) (schedule, rest string, err error) {
	first, rest := cutWord(line)
	fields, count := []string{strings.ToLower(first)}, 5
	switch {
	case fields[0] == "@every":
		count = 2
	case strings.HasPrefix(first, "@"):
		count = 1
	case strings.IndexAny(first, "0123456789*~?H") != 0:
		return "", "", errors.New("expected a schedule, a comment or NAME=VALUE; a crontab has no continuation lines or shell statements")
	}
	for len(fields) < count {
		var field string
		if field, rest = cutWord(rest); field == "" {
			return "", "", errors.New("expected five time fields or a shorthand such as @daily, and then a command")
		}
		fields = append(fields, field)
	}
	if next, _ := cutWord(rest); cronexpr.IsExtraField(next) {
		return "", "", fmt.Errorf("%q looks like another time field, but a crontab has no seconds or years; for short intervals, use @every 30s", next)
	}
	return strings.Join(fields, " "), rest, nil
}

// convertSchedules converts the time fields, which may depend on the names, and removes the entries that cannot run.
func (p *parser) convertSchedules() {
	for i := range p.Entries {
		e := &p.Entries[i]
		if e.Schedule[0] == '@' {
			continue
		}
		fields, err := cronexpr.FromCrontab([5]string(strings.Split(e.Schedule, " ")), e.Name)
		e.Schedule = strings.Join(fields, " ")
		if errors.Is(err, cronexpr.ErrNever) {
			p.Warnf(e.Line, "skipping this line, because %v", err)
		} else if err != nil {
			p.Errorf(e.Line, "%v", err)
		}
	}
	p.Entries = slices.DeleteFunc(p.Entries, func(e Entry) bool { return e.Schedule == "" })
}

// cutWord splits text after its first word.
func cutWord(text string) (word, rest string) {
	if i := strings.IndexAny(text, blanks); i >= 0 {
		return text[:i], strings.TrimLeft(text[i:], blanks)
	}
	return text, ""
}

// splitCommand applies cron's rule for percent signs: unless it is escaped, the first one starts the standard input, and
// the others are newlines.
func splitCommand(text string) (command, input string) {
	command, input, _ = strings.Cut(strings.NewReplacer(`\\`, `\\`, `\%`, "%", "%", "\n").Replace(text), "\n")
	if input != "" && !strings.HasSuffix(input, "\n") {
		input += "\n"
	}
	if trimmed := strings.TrimRight(command, blanks); !strings.HasSuffix(trimmed, `\`) {
		command = trimmed
	}
	return command, input
}

// cutShort reports whether a command appears to end in the middle of an argument, as "date +%F" does.
func cutShort(command string) bool {
	return strings.HasSuffix(command, "+") || strings.Count(command, "(") > strings.Count(command, ")") ||
		slices.ContainsFunc([]string{`"`, "'", "`"}, func(quote string) bool { return strings.Count(command, quote)%2 == 1 })
}
