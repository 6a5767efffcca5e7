package lockapi

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"
)

// specFor returns [Spec] for an API whose paths start with prefix. The server URL has no scheme and no host, because a
// proxy hides the one, and the caller chooses the other.
func specFor(prefix string) json.RawMessage {
	return bytes.Replace(Spec, []byte(`"/api/v1"`), []byte(strconv.Quote(strings.TrimSuffix(prefix, "/"))), 1)
}
