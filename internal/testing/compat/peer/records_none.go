//go:build firstrelease || secondrelease || thirdrelease

package main

import (
	"context"
	"errors"
)

func (b *backend) recordKeys(context.Context, string, string) error {
	return errors.New("a Once has no Retention before v0.1.0")
}
