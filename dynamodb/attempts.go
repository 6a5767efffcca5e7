package dynamodb

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
)

// renewBackoffDivisor limits the pause between the attempts of a renewal to a fraction of the TTL. By default, the SDK
// pauses for up to 20 s, during which the holder would miss its deadline.
const renewBackoffDivisor = 20

// noRetry disables the SDK's retries for a request.
func noRetry(o *dynamodb.Options) { o.RetryMaxAttempts = 1 }

// limitBackoff sets the SDK's longest pause between the attempts of a request.
func limitBackoff(limit time.Duration) func(*dynamodb.Options) {
	return func(o *dynamodb.Options) { o.Retryer = retry.AddWithMaxBackoffDelay(o.Retryer, limit) }
}

// observeAttempts is a request option that sees the result of each attempt, which the SDK's final error can omit.
func (s *store) observeAttempts(o *dynamodb.Options) {
	var throttled error // the last response that reported throttling
	credentials := o.Credentials
	attempt := func(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
		out, metadata, err := next.HandleFinalize(ctx, in)
		var api smithy.APIError
		var unmet *types.ConditionalCheckFailedException
		switch {
		case err == nil, errors.As(err, &unmet):
			s.auth.Accept()
		case !errors.As(err, &api):
		case isThrottling(api):
			throttled = api
		case isExpiredToken(api): // the cache may not know when its credentials expire
			invalidate(credentials)
		}
		return out, metadata, err
	}
	call := func(ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler) (middleware.InitializeOutput, middleware.Metadata, error) {
		out, metadata, err := next.HandleInitialize(ctx, in)
		if api := smithy.APIError(nil); err != nil && throttled != nil && !errors.As(err, &api) {
			err = fmt.Errorf("%w: %w", throttled, err) // the context or the retry quota ran out
		}
		return out, metadata, err
	}
	o.APIOptions = append(o.APIOptions, func(stack *middleware.Stack) error {
		return errors.Join(
			stack.Finalize.Add(middleware.FinalizeMiddlewareFunc("lockctl.attempt", attempt), middleware.After),
			stack.Initialize.Add(middleware.InitializeMiddlewareFunc("lockctl.call", call), middleware.Before))
	})
}

func isThrottling(err smithy.APIError) bool {
	_, found := retry.DefaultThrottleErrorCodes[err.ErrorCode()]
	return found
}

func isExpiredToken(err smithy.APIError) bool {
	return err.ErrorCode() == "ExpiredTokenException" || err.ErrorCode() == "ExpiredToken"
}
