//go:build ignore

// Gen writes the reference page of package permission.
package main

import (
	"log"
	"os"

	"github.com/lockctl/lockctl/internal/permission"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: gen FILE")
	}
	if err := os.WriteFile(os.Args[1], []byte(permission.Page()), 0o644); err != nil {
		log.Fatal(err)
	}
}
