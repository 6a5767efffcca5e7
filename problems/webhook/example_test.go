package webhook_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/lockctl/lockctl/problems/webhook"
)

// This handler receives problem notifications and verifies their signatures.
func ExampleVerify() {
	http.HandleFunc("POST /problems", func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
		if err != nil || webhook.Verify(r.Header, body, os.Getenv("SECRET")) != nil {
			http.Error(w, "not signed", http.StatusUnauthorized)
			return
		}
		var message webhook.Message
		if err := json.Unmarshal(body, &message); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		for _, p := range message.Problems {
			fmt.Printf("%s %s: %q %s\n", p.ID, p.Status, p.Name, p.Text)
		}
	})
}
