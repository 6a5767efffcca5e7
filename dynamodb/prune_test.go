package dynamodb_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsdb "github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// testPrune checks which items are deleted, and that tokens keep increasing.
func testPrune(t *testing.T, server *dynaserver.Server) {
	tier.RealTime(t)
	const table = "pruned"
	c, client := dial(t, "dynamodb://us-east-1/"+table+"?endpoint=http://"+server.Addr()), awsClient(t, server.Addr())
	past := time.Now().Add(-48 * time.Hour)
	store := func(name, version string, token int64, released bool) {
		item := foreignLock(name, version, attributes{"fencingToken": number(fmt.Sprint(token))})
		if released {
			item["isReleased"] = text("1")
		}
		_, err := client.PutItem(testContext(t), &awsdb.PutItemInput{TableName: aws.String(table), Item: item})
		require.NoError(t, err)
	}
	old, recent := fmt.Sprint("A@", past.UnixMilli()), fmt.Sprint("A@", time.Now().UnixMilli())
	const released = 55 // more than one batch
	for i := range released {
		store(fmt.Sprint("released ", i), old, past.UnixMicro(), true)
	}
	store("crashed", old, past.UnixMicro(), false)
	store("recently released", recent, past.UnixMicro(), true)
	store("token ahead of the clock", old, time.Now().Add(48*time.Hour).UnixMicro(), true)
	store("another lock client's", "uuid", 1, true)
	lock(t, c, "held")

	start := time.Now()
	removed, err := c.Prune(testContext(t), nil)
	require.NoError(t, err)
	require.Equal(t, released+1, removed)
	require.GreaterOrEqual(t, time.Since(start), time.Second, "an old timestamp alone proves nothing")
	left, err := client.Scan(testContext(t), &awsdb.ScanInput{TableName: aws.String(table)})
	require.NoError(t, err)
	var names []any
	for _, item := range left.Items {
		names = append(names, item["key"])
	}
	require.ElementsMatch(t, []any{text("recently released"), text("token ahead of the clock"), text("another lock client's"), text("held")}, names)
	for _, name := range []string{"released 0", "crashed"} {
		require.Greater(t, lock(t, c, name).Token(), uint64(past.UnixMicro()))
	}
}
