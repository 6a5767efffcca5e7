//go:build firstrelease

package main

import (
	"context"
	"fmt"
)

func (s *backend) later(_ context.Context, command string, _ []string) error {
	return fmt.Errorf("33a9585 has no command %q", command)
}
