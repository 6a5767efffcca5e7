package dynamodb_test

import (
	"context"
	"maps"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsdb "github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// fencedWriters returns the two ways to write the item "report" under a hold.
func fencedWriters(t *testing.T, client *awsdb.Client) map[string]func(h *recipes.Hold, value string) error {
	t.Helper()
	return map[string]func(h *recipes.Hold, value string) error{
		"put": func(h *recipes.Hold, value string) error {
			fence := dynamodb.Fence(h, "token")
			_, err := client.PutItem(testContext(t), &awsdb.PutItemInput{
				TableName: aws.String("locks"), Item: attributes{"key": text("report"), "value": text(value), "token": fence.Token},
				ConditionExpression: &fence.Condition, ExpressionAttributeNames: fence.Names, ExpressionAttributeValues: fence.Values,
			})
			return err
		},
		"update": func(h *recipes.Hold, value string) error {
			fence := dynamodb.Fence(h, "token")
			values := attributes{":value": text(value), ":no": text("nothing")}
			maps.Copy(values, fence.Values)
			fence.Names["#value"] = "value"
			_, err := client.UpdateItem(testContext(t), &awsdb.UpdateItemInput{
				TableName: aws.String("locks"), Key: attributes{"key": text("report")},
				UpdateExpression:         aws.String("SET #value = :value, " + fence.Set),
				ConditionExpression:      aws.String("#value <> :no AND " + fence.Condition),
				ExpressionAttributeNames: fence.Names, ExpressionAttributeValues: values,
			})
			return err
		},
	}
}

// testFenceRejectsFormerHolder lets a partitioned holder write after the next holder has written. Only that write must
// be rejected.
func testFenceRejectsFormerHolder(t *testing.T, server *dynaserver.Server) {
	tier.RealTime(t)
	client := awsClient(t, server.Addr())
	link := newLink(t, server.Addr())
	c, other := dial(t, url(link.Addr())+"&ttl=4s"), dial(t, url(server.Addr())+"&poll=20ms")
	t.Cleanup(link.Resume) // before the client is closed
	for name, write := range fencedWriters(t, client) {
		t.Run(name, func(t *testing.T) {
			_, err := client.DeleteItem(testContext(t), &awsdb.DeleteItemInput{TableName: aws.String("locks"), Key: attributes{"key": text("report")}})
			require.NoError(t, err)
			stored := func() string { return get(t, client, "report")["value"].(*types.AttributeValueMemberS).Value }

			first := lock(t, c, name)
			require.NoError(t, write(first, "first"), "there is no item")
			require.NoError(t, write(first, "again"), "the same hold may write again")
			link.Stall(faultlink.Both)
			second := lock(t, other, name)
			require.ErrorIs(t, context.Cause(first.Context()), recipes.ErrLost)
			require.NoError(t, write(second, "second"))
			var refused *types.ConditionalCheckFailedException
			require.ErrorAs(t, write(first, "late"), &refused)
			require.Equal(t, "second", stored())
			require.NoError(t, second.Unlock(testContext(t)))
			link.Resume()

			put(t, client, attributes{"key": text("report"), "value": text("old")})
			require.NoError(t, write(second, "new"), "the item has no token yet")
			require.ErrorAs(t, write(first, "late"), &refused)
			require.Equal(t, "new", stored())
		})
	}
}
