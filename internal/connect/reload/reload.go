// Package reload reads passwords and other secrets from files that may be rotated while the program runs.
package reload

import (
	"os"
	"sync"
	"sync/atomic"

	"github.com/lockctl/lockctl/internal/input/limitfile"
)

// A File is reread on each use. Pipes and devices, such as /dev/stdin, are read only once.
type File struct {
	name     string
	limit    int64 // in bytes
	readOnce bool  // the file is a pipe or a device

	mu   sync.Mutex
	last []byte // nil until the first successful read
}

// NewFile returns a File for name. It does not open the file.
func NewFile(name string) *File { return newFile(name, limitfile.Config) }

func newFile(name string, limit int64) *File {
	info, err := os.Stat(name)
	f := &File{name: name, limit: limit, readOnce: err == nil && !info.Mode().IsRegular()}
	if f.readOnce && sharePipes.Load() {
		shared, _ := pipes.LoadOrStore(name, f)
		return shared.(*File)
	}
	return f
}

var (
	sharePipes atomic.Bool
	pipes      sync.Map // the shared Files, by name
)

// SharePipes makes all later Files for a pipe or device share its only read. The CLI calls it, because it may dial one URL
// several times. A library cannot assume that, because a program may write a new secret to the pipe for each client.
func SharePipes() { sharePipes.Store(true) }

// Read returns the file's content. If the file is missing, unreadable or empty, as it can be during a rotation,
// Read returns the previous content, if there is any.
func (f *File) Read() ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	info, err := os.Stat(f.name)
	if f.last != nil && (err != nil || !info.Mode().IsRegular()) {
		return f.last, nil
	}
	data, err := limitfile.Read(f.name, f.limit)
	if f.last != nil && (err != nil || Line(data) == "") {
		return f.last, nil
	}
	if err == nil {
		f.last = data
	}
	return data, err
}

// IsStale reports whether the file is currently missing, unreadable or empty, so that Read returns its previous
// content. A file that can be read only once is never withdrawn.
func (f *File) IsStale() bool {
	if f.readOnce {
		return false
	}
	data, err := limitfile.Read(f.name, f.limit)
	return err != nil || Trim(data) == ""
}

// A Password is either fixed or read from a file.
type Password struct {
	file  *File // nil for a fixed password
	fixed string
}

// FixedPassword returns a password that never changes.
func FixedPassword(text string) *Password { return &Password{fixed: text} }

// NewPassword returns a password that is read from file, or the fixed password if file is "".
func NewPassword(file, fixed string) (*Password, error) {
	if file == "" {
		return FixedPassword(fixed), nil
	}
	p := &Password{file: newFile(file, limitfile.Secret)}
	_, err := p.file.Read()
	return p, err
}

// Current returns the current password. For a file, that is the result of [Line].
func (p *Password) Current() string {
	if p.file == nil {
		return p.fixed
	}
	return Line(p.Raw())
}

// Raw returns the fixed password or the file's current content, unchanged. The caller must not modify it.
func (p *Password) Raw() []byte {
	if p.file == nil {
		return []byte(p.fixed)
	}
	data, _ := p.file.Read() // falls back to the content that NewPassword read
	return data
}

// IsStale reports whether the password file is currently missing, unreadable or empty.
func (p *Password) IsStale() bool { return p.file != nil && p.file.IsStale() }

// EmptyFile returns the path of the password file if that file has never contained a password, and otherwise "". p may
// be nil.
func (p *Password) EmptyFile() string {
	if p == nil || p.file == nil || p.Current() != "" {
		return ""
	}
	return p.file.name
}
