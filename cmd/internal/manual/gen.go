//go:build ignore

// Gen writes the documentation of package manual. The build constraint keeps "go install ./cmd/..." from installing it.
package main

import (
	"log"
	"os"

	"github.com/lockctl/lockctl/cmd/internal/manual"
)

func main() {
	writers := map[string]func(string) error{"man": manual.WriteManPages, "reference": manual.WriteReference}
	if len(os.Args) != 3 || writers[os.Args[1]] == nil {
		log.Fatal("usage: gen man DIR | gen reference FILE")
	}
	if err := writers[os.Args[1]](os.Args[2]); err != nil {
		log.Fatal(err)
	}
}
