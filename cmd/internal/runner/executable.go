package runner

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
)

const (
	// defaultShell runs a script that has no "#!" line, as in execvp(3).
	defaultShell = "/bin/sh"
	// headSize is how much of a script Linux reads to find its interpreter.
	headSize = 256
)

var errCRLF = errors.New("the script has Windows (CRLF) line endings; convert them to LF, for example with dos2unix")

// findExecutable returns the path of a command's executable. It fails if the command certainly cannot run, with the
// exit code that a shell would use.
func findExecutable(command string) (string, error) {
	path, err := exec.LookPath(command)
	if err != nil && !errors.Is(err, exec.ErrDot) {
		return "", explainLookup(command, err)
	}
	if err := checkScript(readHead(path)); err != nil {
		return "", cannotRun(command, err)
	}
	return path, nil
}

// explainLookup adds the likely remedy to an error from exec.LookPath.
func explainLookup(command string, err error) error {
	err, path := rootCause(err), command
	if errors.Is(err, exec.ErrNotFound) { // LookPath skips files without execute permission, but execvp reports them
		for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
			if candidate := filepath.Join(dir, command); isRegular(candidate) {
				err, path = syscall.EACCES, candidate
				break
			}
		}
	}
	info, statErr := os.Stat(path)
	switch {
	case statErr != nil && isMissing(err) && strings.Contains(command, " "):
		err = fmt.Errorf("%w; pass each argument separately, or use sh -c", err)
	case statErr != nil || !info.Mode().IsRegular():
	case errors.Is(err, exec.ErrNotFound):
		err = fmt.Errorf("%w; to run the file in the current directory, use ./%s", err, command)
	case info.Mode()&0o111 == 0:
		err = fmt.Errorf("%w: the file is not executable; run chmod +x %s", err, path)
	case errors.Is(err, fs.ErrPermission):
		err = fmt.Errorf("%w: this user may not execute %s, or its file system is mounted noexec", err, path)
	}
	return cannotRun(command, err)
}

func isRegular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// readHead returns the start of a file, or nil if it cannot be read. A program need not be readable to run.
func readHead(path string) []byte {
	if !isRegular(path) { // opening a FIFO would block
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	head := make([]byte, headSize)
	n, _ := f.ReadAt(head, 0) // a short file is not an error
	return head[:n]
}

// isBinary reports whether a file that starts with head is not a script.
func isBinary(head []byte) bool {
	line, _, _ := bytes.Cut(head, []byte("\n"))
	return bytes.IndexByte(line, 0) >= 0 || bytes.HasPrefix(head, []byte("\x7fELF"))
}

// checkScript returns the reason why a file that starts with head cannot run as a script. It accepts every binary,
// because only the kernel knows which formats it supports.
func checkScript(head []byte) error {
	line, _, complete := strings.Cut(string(head), "\n")
	interpreterLine, hasInterpreter := strings.CutPrefix(line, "#!")
	switch {
	case strings.HasPrefix(line, "\xef\xbb\xbf"):
		return errors.New("the script starts with a byte order mark (BOM); save it as UTF-8 without a BOM")
	case strings.HasPrefix(line, "\xff\xfe"), strings.HasPrefix(line, "\xfe\xff"):
		return errors.New("the script is encoded as UTF-16; save it as UTF-8 without a byte order mark (BOM)")
	case !complete && len(head) == headSize, isBinary(head):
		return nil
	case hasInterpreter:
		return checkInterpreter(strings.FieldsFunc(interpreterLine, func(r rune) bool { return r == ' ' || r == '\t' }))
	case strings.HasSuffix(line, "\r"):
		return errCRLF
	}
	return nil
}

// shells treat a carriage return as part of an option. Other interpreters, such as perl, ignore it.
var shells = []string{"sh", "ash", "bash", "dash", "ksh", "zsh"}

// checkInterpreter returns the reason why the interpreter in the words of a "#!" line cannot run.
func checkInterpreter(words []string) error {
	if len(words) == 0 {
		return nil
	}
	programs := []string{words[0]}
	if !strings.Contains(words[0], "/") { // the kernel does not search PATH
		programs[0] = "./" + words[0]
	}
	if filepath.Base(words[0]) == "env" && len(words) == 2 && words[1][0] != '-' && !strings.Contains(words[1], "=") {
		programs = append(programs, words[1])
	}
	for _, program := range programs {
		_, err := exec.LookPath(program)
		switch {
		case err == nil, errors.Is(err, exec.ErrDot):
		case strings.HasSuffix(program, "\r"):
			return cmdutil.WithMessage(err, fmt.Sprintf("its interpreter %q does not exist: %v", program, errCRLF))
		default:
			return fmt.Errorf("the interpreter %q in its #! line: %w", program, rootCause(err))
		}
	}
	if slices.Contains(shells, filepath.Base(words[0])) && strings.HasSuffix(words[len(words)-1], "\r") {
		return errCRLF
	}
	return nil
}

// execute is like supervise.Run, but runs a script without a "#!" line in the default shell, and explains why a command
// could not be started.
func execute(l supervise.Lease, c supervise.Command) (supervise.Result, error) {
	command, path := c.Args[0], c.Path
	result, err := supervise.Run(l, c)
	switch {
	case err == nil:
		return result, nil
	case errors.Is(err, syscall.ENOEXEC) && isBinary(readHead(path)):
		err = fmt.Errorf("%w: the file is not a program for this operating system and architecture", syscall.ENOEXEC)
	case errors.Is(err, syscall.ENOEXEC) && !isRegular(defaultShell):
		err = fmt.Errorf("%w: the script has no #! line, and %s does not exist", syscall.ENOEXEC, defaultShell)
	case errors.Is(err, syscall.ENOEXEC):
		c.Path, c.Args = defaultShell, append([]string{defaultShell, "--", path}, c.Args[1:]...)
		if result, err = supervise.Run(l, c); err == nil {
			return result, nil
		}
		err = rootCause(err)
	case c.User != nil && errors.Is(err, syscall.EPERM):
		err = fmt.Errorf("%w: lockctl may not switch to user ID %d; it needs CAP_SETUID and CAP_SETGID", syscall.EPERM, c.User.Uid)
	case c.Dir != "" && (isMissing(err) || errors.Is(err, fs.ErrPermission)):
		err = fmt.Errorf("%w; check the program and its working directory, %s", rootCause(err), c.Dir)
	case isMissing(err) && isRegular(path):
		err = cmdutil.WithMessage(err, "the file exists, but its interpreter or dynamic loader does not; it may be built for another C library")
	default:
		err = rootCause(err)
	}
	return result, cannotRun(command, err)
}

// rootCause removes the operation and the file name from an error of exec.LookPath or os.StartProcess.
func rootCause(err error) error {
	if lookup := (*exec.Error)(nil); errors.As(err, &lookup) {
		err = lookup.Err
	}
	if path := (*os.PathError)(nil); errors.As(err, &path) {
		err = path.Err
	}
	return err
}

func isMissing(err error) bool {
	return errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist)
}

// cannotRun returns the error for a command that cannot be started, with the exit code that a shell would use.
func cannotRun(command string, cause error) error {
	code := cmdutil.ExitCannotRun
	if isMissing(cause) {
		code = cmdutil.ExitNotFound
	}
	return cmdutil.Errorf(code, "cannot run %q: %w", command, cause)
}
