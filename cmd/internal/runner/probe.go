package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
	"github.com/lockctl/lockctl/internal/text/termtext"
)

// maxProbeDetail limits the output that the error of a health check quotes, in bytes.
const maxProbeDetail = 160

// ShellProbe returns a health check that runs a script with /bin/sh, and passes if it exits with code 0. It can run alongside
// Run. When its context is done, the script is killed with all of its processes.
func ShellProbe(script string, environ func(command []string) []string) (func(context.Context) error, error) {
	args := []string{"sh", "-c", script}
	if _, err := findExecutable(defaultShell); err != nil {
		return nil, err
	}
	return func(ctx context.Context) error {
		stdin, closeStdin, err := OpenInput("")
		if err != nil {
			return err
		}
		defer closeStdin()
		pr, pw, err := os.Pipe()
		if err != nil {
			return err
		}
		var output StderrTail
		var reader sync.WaitGroup
		reader.Go(func() { _, _ = io.Copy(&output, pr) }) // the output only adds detail
		result, err := supervise.Run(probeLease{ctx}, supervise.Command{
			Path: defaultShell, Args: args, Env: environ(args), Stdin: stdin, Stdout: pw, Stderr: pw,
			Isolated: true, Auxiliary: true, Grace: time.Second,
		})
		_, _ = pw.Close(), pr.SetReadDeadline(time.Now().Add(drainTimeout))
		reader.Wait()
		_ = pr.Close()
		if err != nil || result.Code == 0 {
			return err
		}
		return fmt.Errorf("the health command exited with code %d%s", result.Code, lastLine(string(output.tail)))
	}, nil
}

// A probeLease lasts as long as its context.
type probeLease struct{ ctx context.Context }

func (l probeLease) Context() context.Context { return l.ctx }
func (probeLease) Deadline() time.Time        { return Unlimited{}.Deadline() }

// lastLine returns ": " and the last line of text, or "" if there is none.
func lastLine(text string) string {
	text = strings.TrimSpace(text)
	if text = text[strings.LastIndexByte(text, '\n')+1:]; text == "" {
		return ""
	}
	return ": " + termtext.Escape(strings.ToValidUTF8(text[:min(len(text), maxProbeDetail)], ""))
}

// HTTPProbe returns a health check that sends a GET request, and passes on a status from 200 to 399, as in Kubernetes. It uses
// no proxy, and follows no redirect. Its errors omit the URL, which may contain a secret.
func HTTPProbe(target string) func(context.Context) error {
	client := &http.Client{
		Transport:     &http.Transport{DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
		if err != nil {
			return err
		}
		response, err := client.Do(request)
		if failed, ok := errors.AsType[*url.Error](err); ok {
			return fmt.Errorf("the health request failed: %s", termtext.Escape(failed.Err.Error()))
		} else if err != nil {
			return err
		}
		defer response.Body.Close()
		if status := response.StatusCode; status < http.StatusOK || status >= http.StatusBadRequest {
			return fmt.Errorf("the health URL returned status %d", status)
		}
		return nil
	}
}
