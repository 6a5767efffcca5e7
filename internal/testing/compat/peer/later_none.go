//go:build firstrelease

package main

import (
	"context"
	"fmt"
)

func (s *backend) later(_ context.Context, command string, _ []string) error {
	return fmt.Errorf("v0.0.1 has no command %q", command)
}
