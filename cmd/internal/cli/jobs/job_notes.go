package jobs

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/internal/input/cronexpr"
)

// scheduleNotes returns the ways in which a valid --cron expression may not do what its author expects. local is the
// machine's time zone, and getenv reads its environment.
func scheduleNotes(expression, location string, local *time.Location, getenv func(string) string) []string {
	fields := strings.Fields(expression)
	hasZone := location != ""
	if len(fields) > 0 && strings.Contains(fields[0], "=") {
		fields, hasZone = fields[1:], true
	}
	if len(fields) == 0 || fields[0] == "@every" {
		return nil
	}
	notes := cronexpr.Notes(fields)
	if note := zoneNote(fields, local, getenv); note != "" && !hasZone {
		notes = append(notes, note)
	}
	return notes
}

// zoneNote returns a note if cron(8) would run an expression at other times than in UTC, and otherwise "".
func zoneNote(fields []string, local *time.Location, getenv func(string) string) string {
	name, zone := expectedZone(local, getenv)
	switch {
	case zone == nil && cmdline.UTCRule().MatchString(name):
		return ""
	case zone != nil && offsetsAre(zone, 24*time.Hour), zone != nil && offsetsAre(zone, time.Hour) && cronexpr.EveryHour(fields):
		return ""
	}
	suggestion := name
	if _, err := time.LoadLocation(name); err != nil || name == "" {
		suggestion = "ZONE"
	}
	return fmt.Sprintf("is scheduled in UTC, not in the local time zone (%s); add --location %s, or --location UTC to confirm",
		cmp.Or(name, time.Now().In(local).Format("MST")), suggestion)
}

// expectedZone returns the time zone in which cron(8) would read an expression. name is "" if it is unknown. zone is
// nil if the environment names a zone that is not in the database, such as a POSIX rule.
func expectedZone(local *time.Location, getenv func(string) string) (name string, zone *time.Location) {
	name = strings.TrimPrefix(cmp.Or(getenv("CRON_TZ"), getenv("TZ")), ":")
	if name != "" && name[0] != '/' {
		zone, _ = time.LoadLocation(name)
		return name, zone
	}
	file := cmp.Or(name, "/etc/localtime")
	if target, err := os.Readlink(file); err == nil {
		file = target
	}
	_, name, _ = strings.Cut(file, "zoneinfo/")
	return name, local
}

// offsetsAre reports whether a zone's offsets from UTC in winter and summer are both multiples of unit.
func offsetsAre(zone *time.Location, unit time.Duration) bool {
	for _, month := range []time.Month{time.January, time.July} {
		if _, offset := time.Date(time.Now().Year(), month, 1, 0, 0, 0, 0, zone).Zone(); offset%int(unit.Seconds()) != 0 {
			return false
		}
	}
	return true
}
