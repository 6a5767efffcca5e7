package dynamodb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
	"github.com/aws/smithy-go"

	"github.com/lockctl/lockctl/internal/checkup/scratch"
	"github.com/lockctl/lockctl/internal/concurrency/flight"
	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/connect/authgrace"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A store implements driver.Leaser.
type store struct {
	client   *dynamodb.Client
	table    string
	seen     observations
	reads    flight.Group[*sharedRead]
	readers  lifetime.Group // runs the shared reads
	versions versionClock
	scratch  scratch.Names
	missing  atomic.Bool // Options.AllowMissing is set, and List has not found the table yet
	auth     authgrace.Tracker
	cleanup  func() // releases the resources that Dial opened
}

var (
	_ driver.Leaser = (*store)(nil)
	_ driver.Pruner = (*store)(nil)
)

func newStore(client *dynamodb.Client, table string, cleanup func()) *store {
	return &store{client: client, table: table, seen: observations{byName: map[string]observation{}}, cleanup: cleanup}
}

func (s *store) Engine() string { return "dynamodb" }

func (s *store) Close() error {
	err := s.scratch.Remove(s.deleteReleased)
	s.readers.Stop()
	s.cleanup()
	return err
}

// deleteReleased deletes the item of a scratch lock, unless the lock is held.
func (s *store) deleteReleased(ctx context.Context, name string) error {
	_, err := s.client.DeleteItem(ctx, &dynamodb.DeleteItemInput{
		TableName: &s.table, Key: attributes{attrKey: text(name)},
		ConditionExpression: aws.String(isReleased), ExpressionAttributeValues: attributes{":released": text(releasedValue)},
	})
	if errors.As(err, new(*types.ConditionalCheckFailedException)) {
		return nil
	}
	return s.mapError(err)
}

// mapError converts a DynamoDB error to the matching error of package driver or recipes, if there is one.
func (s *store) mapError(err error) error {
	var api smithy.APIError
	if err == nil || !errors.As(err, &api) {
		return err
	}
	invalid := func(what string) error {
		return &reach.Error{Text: fmt.Sprintf("%v: %s", recipes.ErrInvalid, what), Kind: recipes.ErrInvalid, Cause: err}
	}
	switch message := api.ErrorMessage(); api.ErrorCode() {
	case "ResourceNotFoundException":
		err = fmt.Errorf("%w: %w", recipes.ErrNoStore, err)
		return invalid("table " + s.table + " does not exist: " + errdetail.MigrateIt)
	case "ValidationException":
		return invalid("table " + s.table + ": " + message)
	case "AccessDeniedException", "UnrecognizedClientException", "InvalidSignatureException", "MissingAuthenticationTokenException",
		"IncompleteSignatureException", "InvalidClientTokenId":
		return reach.Denied(err, message)
	}
	if isExpiredToken(api) {
		const expired = "the AWS credentials have expired: refresh them"
		return s.auth.Reject(err, expired, expired)
	}
	if isThrottling(api) {
		return reach.StoreError(err, fmt.Sprintf("DynamoDB is throttling requests to table %s (%s): raise its capacity, or the ttl and poll intervals",
			s.table, api.ErrorCode()))
	}
	return err
}

// A change is a conditional update of one item. The expressions can use :version, the item's new
// version, and #data. The update must set the version.
type change struct {
	update, condition string
	values            attributes
	replaces          string // the version that the item must have; if empty, any older version
	creates           bool   // the change also applies if there is no item
}

// errCondition reports that an item does not meet the condition of a change.
var errCondition = errors.New("the condition is not met")

// update applies a change at most once, however often the request is delivered, and returns the
// resulting item. If the condition is not met, it returns errCondition and the current item.
func (s *store) update(ctx context.Context, name string, c change, opts ...func(*dynamodb.Options)) (item, error) {
	version := s.versions.next()
	names, values := map[string]string{"#data": attrData}, attributes{":version": text(version)}
	maps.Copy(values, c.values)
	order := attrVersion + " < :version"
	if c.replaces != "" {
		order, values[":replaces"] = attrVersion+" = :replaces", text(c.replaces)
	}
	condition := c.condition + " AND " + order
	if c.creates {
		condition, names["#key"] = "attribute_not_exists(#key) OR "+condition, attrKey
	}
	out, err := s.client.UpdateItem(ctx, &dynamodb.UpdateItemInput{
		TableName:                           &s.table,
		Key:                                 attributes{attrKey: text(name)},
		UpdateExpression:                    &c.update,
		ConditionExpression:                 &condition,
		ExpressionAttributeNames:            names,
		ExpressionAttributeValues:           values,
		ReturnValues:                        types.ReturnValueAllNew,
		ReturnValuesOnConditionCheckFailure: types.ReturnValuesOnConditionCheckFailureAllOld,
	}, append(opts, s.observeAttempts)...)
	var refused *types.ConditionalCheckFailedException
	switch {
	case err == nil:
		i, _ := parseItem(out.Attributes)
		return i, nil
	case !errors.As(err, &refused):
		return item{}, s.mapError(err)
	}
	i, ok := parseItem(refused.Item)
	if !ok {
		read, err := s.readShared(ctx, name)
		if err != nil {
			return item{}, err
		}
		i = read.item
	}
	if i.version == version { // an earlier delivery of this request was applied
		return i, nil
	}
	s.versions.observe(i.version)
	return i, errCondition
}

// get reads an item, and reports whether it exists.
func (s *store) get(ctx context.Context, name string) (item, bool, error) {
	out, err := s.client.GetItem(ctx, &dynamodb.GetItemInput{
		TableName: &s.table, Key: attributes{attrKey: text(name)}, ConsistentRead: aws.Bool(true),
	}, s.observeAttempts)
	if err != nil {
		return item{}, false, s.mapError(err)
	}
	i, ok := parseItem(out.Item)
	s.versions.observe(i.version)
	return i, ok, nil
}

// Expressions for the next fencing token. Without a usable predecessor, tokens restart from the time,
// which exceeds the tokens that were issued before another client replaced the item.
const (
	nextToken  = "if_not_exists(" + attrToken + ", :now) + :one"
	firstToken = ":now + :one"
)

// grantChange returns the change that grants the lease with the given token expression.
func grantChange(want driver.Lease, ttl time.Duration, token string) change {
	return change{
		update: "SET " + attrOwner + " = :owner, " + attrLease + " = :lease, " + attrVersion + " = :version, #data = :data, " +
			attrToken + " = " + token + " REMOVE " + attrReleased,
		values: attributes{
			":owner": text(want.ID), ":lease": text(milliseconds(ttl)), ":data": &types.AttributeValueMemberB{Value: want.Value},
			":now": number(time.Now().UnixMicro()), ":one": number(1), ":released": text(releasedValue),
		},
	}
}

// takeFree takes a lock that is released or has no item, without reading it first.
func (s *store) takeFree(ctx context.Context, want driver.Lease, ttl time.Duration) (item, error) {
	c := grantChange(want, ttl, nextToken)
	c.condition, c.creates = isReleased, true
	found, err := s.update(ctx, want.Name, c)
	if refused := smithy.APIError(nil); errors.As(err, &refused) && refused.ErrorCode() == "ValidationException" {
		if found, ok, _ := s.get(ctx, want.Name); ok && found.token == 0 { // the stored token can't be incremented
			return found, errCondition
		}
	}
	return found, err
}

// takeOver takes a lock if its item is still as it was read. It replaces an unusable token.
func (s *store) takeOver(ctx context.Context, want driver.Lease, ttl time.Duration, seen item) (item, error) {
	token := nextToken
	if seen.token == 0 {
		token = firstToken
	}
	c := grantChange(want, ttl, token)
	c.condition, c.replaces = isReleased, seen.version
	if !seen.released { // the AWS lock client releases without changing the version
		c.condition, c.values[":seenOwner"] = attrOwner+" = :seenOwner AND "+unreleased, text(seen.owner)
	}
	return s.update(ctx, want.Name, c)
}

// Acquire implements driver.Leaser. If another client was seen holding the lock, it reads before it writes, because a
// rejected write costs as much as a successful one.
func (s *store) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	if !s.seen.has(want.Name) {
		return s.take(ctx, want, ttl, nil)
	}
	read, err := s.readShared(ctx, want.Name)
	if err != nil {
		return want, err
	}
	if read.found && !read.item.released && read.item.owner != want.ID {
		if left := s.seen.observe(read.item); left > 0 {
			return read.item.toLease(left), driver.ErrTaken
		}
	}
	// Only one of the callers that shared the read attempts the write.
	select {
	case read.sem <- struct{}{}:
		defer func() { <-read.sem }()
	case <-ctx.Done():
		return want, ctx.Err()
	}
	if read.holder != nil {
		return *read.holder, driver.ErrTaken
	}
	got, err := s.take(ctx, want, ttl, read)
	if err == nil || errors.Is(err, driver.ErrTaken) {
		read.holder = &got
	}
	return got, err
}

// maxTakeOvers limits the writes of one Acquire after its first: one takes the lock, and one repairs the token.
const maxTakeOvers = 2

// take acquires the lock if it is free or its lease has expired. read is a recent read, or nil.
func (s *store) take(ctx context.Context, want driver.Lease, ttl time.Duration, read *sharedRead) (driver.Lease, error) {
	var found item
	err := errCondition // nil if this call has written found
	if read == nil || !read.found || read.item.released {
		found, err = s.takeFree(ctx, want, ttl)
	} else {
		found = read.item
	}
	for n := 0; err == nil || errors.Is(err, errCondition); n++ {
		switch {
		case found.heldBy(want.ID) && found.token != 0:
			return s.confirmGrant(ctx, want, found, ttl, err == nil)
		case found.name == "" || found.released && found.version == "": // just deleted, or not a lock
			s.seen.forget(want.Name)
			return driver.Lease{Name: want.Name}, driver.ErrTaken
		case !found.released && !found.heldBy(want.ID):
			if left := s.seen.observe(found); left > 0 {
				return found.toLease(left), driver.ErrTaken
			}
		}
		if n == maxTakeOvers {
			if found.heldBy(want.ID) {
				return want, fmt.Errorf("another client keeps invalidating %s in table %s", attrToken, s.table)
			}
			return driver.Lease{Name: want.Name}, driver.ErrTaken // other contenders were faster each time
		}
		found, err = s.takeOver(ctx, want, ttl, found)
	}
	return want, err
}

// confirmGrant returns the lease that the item grants to the caller. If the current call did not write the item, an
// earlier request whose reply was lost did, so the lease is renewed to restart its TTL.
func (s *store) confirmGrant(ctx context.Context, want driver.Lease, found item, ttl time.Duration, written bool) (driver.Lease, error) {
	if !written {
		want.Token = found.token
		if err := s.Renew(ctx, want, ttl); errors.Is(err, driver.ErrGone) {
			return driver.Lease{Name: want.Name}, driver.ErrTaken
		} else if err != nil {
			return want, err
		}
	}
	s.seen.forget(want.Name)
	s.scratch.Add(want.Name)
	return found.toLease(ttl), nil
}

// Conditions on the state of a lock.
const (
	isReleased = attrReleased + " = :released"
	unreleased = "(attribute_not_exists(" + attrReleased + ") OR " + attrReleased + " <> :released)"
	held       = attrOwner + " = :owner AND " + unreleased
)

// whileHeld applies a change to the item of a lease, or returns ErrGone. A token of 0 matches any token.
func (s *store) whileHeld(ctx context.Context, l driver.Lease, c change, opts ...func(*dynamodb.Options)) error {
	c.condition, c.values[":owner"], c.values[":released"] = held, text(l.ID), text(releasedValue)
	if l.Token != 0 {
		c.condition, c.values[":token"] = held+" AND "+attrToken+" = :token", number(int64(l.Token))
	}
	for {
		found, err := s.update(ctx, l.Name, c, opts...)
		if !errors.Is(err, errCondition) {
			return err
		}
		if !found.heldBy(l.ID) || l.Token != 0 && found.token != l.Token {
			return driver.ErrGone
		}
		c.replaces = found.version // the stored version came from a clock that is ahead
	}
}

// VariableTTL implements driver.VariableTTL. A request is rejected once the item has a newer version.
func (s *store) VariableTTL() bool { return true }

// Renew implements driver.Leaser. It checks the token, because a late request can grant a broken
// lease to the same ID again.
func (s *store) Renew(ctx context.Context, l driver.Lease, ttl time.Duration) error {
	return s.whileHeld(ctx, l, change{
		update: "SET " + attrLease + " = :lease, " + attrVersion + " = :version, #data = :data",
		values: attributes{":lease": text(milliseconds(ttl)), ":data": &types.AttributeValueMemberB{Value: l.Value}},
	}, limitBackoff(ttl/renewBackoffDivisor))
}

// Release implements driver.Leaser. It keeps the item, to preserve the fencing token. The SDK's retries are disabled,
// because the caller must know about a retry to interpret ErrGone.
func (s *store) Release(ctx context.Context, l driver.Lease) error {
	if l.ID == foreignItemID {
		if i, _, err := s.get(ctx, l.Name); err != nil || !i.foreign {
			return cmp.Or(err, driver.ErrGone)
		}
		return &recipes.InvalidError{Field: "name", Problem: "refers to an item that is not a lock: remove it with the application that created it"}
	}
	return s.whileHeld(ctx, l, change{
		update: "SET " + attrReleased + " = :released, " + attrVersion + " = :version REMOVE #data",
		values: attributes{},
	}, noRetry)
}

// Reassign implements driver.Leaser. Like a renewal, the new version makes contenders wait for another TTL.
func (s *store) Reassign(ctx context.Context, l driver.Lease, id string) error {
	return s.whileHeld(ctx, l, change{
		update: "SET " + attrOwner + " = :heir, " + attrVersion + " = :version, #data = #data", // each change must name #data
		values: attributes{":heir": text(id)},
	})
}

// List implements driver.Leaser.
func (s *store) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	leases, err := s.list(ctx, scope)
	switch {
	case err == nil:
		s.missing.Store(false)
	case s.missing.Load() && errors.Is(err, recipes.ErrNoStore):
		return nil, nil
	}
	return leases, err
}

func (s *store) list(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	if !scope.Prefix {
		i, ok, err := s.get(ctx, scope.Name)
		if err != nil || !ok {
			return nil, err
		}
		return s.appendIfHeld(nil, i), nil
	}
	in := &dynamodb.ScanInput{
		TableName: &s.table, ConsistentRead: aws.Bool(true), FilterExpression: aws.String(unreleased),
		ExpressionAttributeValues: attributes{":released": text(releasedValue)},
	}
	if scope.Name != "" {
		*in.FilterExpression += " AND begins_with(#key, :prefix)"
		in.ExpressionAttributeNames = map[string]string{"#key": attrKey}
		in.ExpressionAttributeValues[":prefix"] = text(scope.Name)
	}
	var leases []driver.Lease
	for pages := dynamodb.NewScanPaginator(s.client, in); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx, s.observeAttempts)
		if err != nil {
			return nil, s.mapError(err)
		}
		for _, attrs := range page.Items {
			if i, ok := parseItem(attrs); ok && (!i.foreign || hasLockAttribute(attrs)) {
				leases = s.appendIfHeld(leases, i)
			}
		}
	}
	return leases, nil
}

// appendIfHeld appends i to leases unless it is released or known to have expired.
func (s *store) appendIfHeld(leases []driver.Lease, i item) []driver.Lease {
	if i.released {
		return leases
	}
	if left := s.seen.observe(i); left > 0 {
		return append(leases, i.toLease(left))
	}
	return leases
}
