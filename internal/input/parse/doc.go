// Package parse reads durations, times, numbers and lists as people type them. Every flag, URL parameter, YAML field
// and form field uses it, so a value means the same everywhere. Stored data has stricter formats and does not use it.
//
// Surrounding white space is ignored. Ambiguous input is refused. An error states the problem and the remedy, such as
// "add a unit, such as 5s or 5m". The caller adds the name of the setting and the quoted input.
package parse
