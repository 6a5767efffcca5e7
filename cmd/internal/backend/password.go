package backend

import (
	"net/url"
	"os"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/reload"
	"github.com/lockctl/lockctl/internal/input/limitfile"
)

// passwordFileWarnings reports the password files in a backend URL whose password starts or ends with a space. Such a
// space is usually a mistake that the store reports only as a wrong password. It is not removed, because a password may
// contain it.
func passwordFileWarnings(backendURL string) (warnings []string) {
	_, query, _ := strings.Cut(backendURL, "?")
	values, _ := url.ParseQuery(query) // the driver reports a malformed URL
	for _, parameter := range []string{"password-file", "sentinel-password-file"} {
		file := values.Get(parameter)
		if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() || file == "/dev/stdin" || strings.HasPrefix(file, "/dev/fd/") {
			continue // reading would consume a pipe or standard input
		}
		if data, err := limitfile.Read(file, limitfile.Secret); err == nil && reload.Line(data) != reload.Trim(data) {
			warnings = append(warnings, "the password in the "+parameter+" starts or ends with whitespace, "+
				"which counts as part of the password; remove it from the file unless that is intended")
		}
	}
	return warnings
}
