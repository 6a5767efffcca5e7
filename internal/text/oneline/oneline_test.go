package oneline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestJoin(t *testing.T) {
	t.Parallel()
	require.NoError(t, Join())
	require.NoError(t, Join(nil, nil))
	require.Equal(t, io.EOF, Join(nil, io.EOF))
	err := Join(context.Canceled, nil, errors.New("not released:\n\tgone"), io.EOF, io.EOF)
	require.EqualError(t, err, "context canceled; not released: gone; EOF")
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorIs(t, err, io.EOF)
}

func TestError(t *testing.T) {
	t.Parallel()
	require.NoError(t, Error(nil))
	require.Equal(t, io.EOF, Error(io.EOF))
	long := fmt.Errorf("failed to connect:\n\thost a: refused\n\thost b: %w", io.EOF)
	require.EqualError(t, Error(long), "failed to connect: host a: refused; host b: EOF")
	require.ErrorIs(t, Error(long), long)
}
