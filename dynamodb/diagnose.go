package dynamodb

import (
	"context"
	"errors"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/recipes"
)

// Diagnose implements "lockctl doctor", and is not intended for other programs. It changes no table and no item.
func Diagnose(ctx context.Context, rawURL string, r *checkup.Report) error {
	o := Options{Existing: true}
	region, endpoint, err := parseURL(rawURL, &o)
	if err == nil {
		o, err = o.withDefaults()
	}
	if err != nil {
		return err
	}
	r.Start("dynamodb", o.Lease.TTL)
	target := service(region, endpoint)
	return r.Each(ctx, target.Servers, func(ctx context.Context, m *checkup.Member) error {
		client, transport, err := newClient(ctx, region, endpoint, m.WatchHTTP)
		if err != nil {
			return err
		}
		defer transport.CloseIdleConnections()
		err = prepare(ctx, client, &o, target)
		if errors.Is(err, recipes.ErrUnavailable) && !isAPIError(err) {
			return err
		}
		s := newStore(client, o.Table, func() {})
		if status, describeErr := describeStatus(ctx, client, o.Table); describeErr == nil && !isHealthy(status) {
			r.Add(checkup.LockTable, checkup.Critical, remedyFor(status), "%s has the status %s", o.Table, status)
			return nil
		}
		if errors.Is(err, recipes.ErrUnavailable) {
			return err
		}
		switch r.CheckTable(o.Table, err, "check the credentials, and "+checkup.GrantRemedy) {
		case checkup.TableUnusable:
		case checkup.TableMissing:
			r.Unknown(checkup.Permissions, errors.New("the table does not exist"), "run the check again after the first lock")
		case checkup.TableReadable:
			r.CheckPermissions(permission.DynamoDB(), false, func(p permission.Permission) (string, error) { return s.probeAction(ctx, p.Action, r.Lock) })
			s.checkRegions(ctx, r)
		}
		return nil
	})
}

// probeAction sends a request that has no effect. DynamoDB authorizes a write before it evaluates the condition, which is never true.
func (s *store) probeAction(ctx context.Context, action, lock string) (missing string, err error) {
	key, names := attributes{attrKey: text(lock)}, map[string]string{"#key": attrKey}
	never := aws.String("attribute_exists(#key) AND attribute_not_exists(#key)")
	switch action {
	case "dynamodb:GetItem":
		_, err = s.client.GetItem(ctx, &dynamodb.GetItemInput{TableName: &s.table, Key: key})
	case "dynamodb:Scan":
		_, err = s.client.Scan(ctx, &dynamodb.ScanInput{TableName: &s.table, Limit: aws.Int32(1), Select: types.SelectCount})
	case "dynamodb:UpdateItem":
		_, err = s.client.UpdateItem(ctx, &dynamodb.UpdateItemInput{TableName: &s.table, Key: key, ExpressionAttributeNames: names, ConditionExpression: never})
	case "dynamodb:DeleteItem":
		_, err = s.client.DeleteItem(ctx, &dynamodb.DeleteItemInput{TableName: &s.table, Key: key, ExpressionAttributeNames: names, ConditionExpression: never})
	default:
		return "", errors.New("no request checks " + action)
	}
	switch {
	case errors.As(err, new(*types.ConditionalCheckFailedException)):
		return "", nil
	case checkup.IsDenied(s.mapError(err)):
		return action, nil
	}
	return "", s.mapError(err)
}

func (s *store) checkRegions(ctx context.Context, r *checkup.Report) {
	switch out, err := s.client.DescribeTable(ctx, &dynamodb.DescribeTableInput{TableName: &s.table}); {
	case checkup.IsDenied(s.mapError(err)):
		r.Unknown(checkup.Replication, s.mapError(err), "grant dynamodb:DescribeTable")
	case err != nil:
		r.Unknown(checkup.Replication, s.mapError(err), "")
	case len(out.Table.Replicas) > 0:
		r.Add(checkup.Replication, checkup.Warning, "use the same region in every client's URL",
			"%s is a global table, whose locks do not exclude holders in other regions", s.table)
	default:
		r.OK(checkup.Replication, "%s is not a global table", s.table)
	}
}
