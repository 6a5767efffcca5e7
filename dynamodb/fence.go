package dynamodb

import (
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"

	"github.com/lockctl/lockctl/recipes"
)

// A FenceCondition holds the expressions that fence a write to one of your own items. DynamoDB rejects a former
// holder's write with a [*types.ConditionalCheckFailedException] and leaves the item unchanged.
type FenceCondition struct {
	// Condition is the ConditionExpression. It requires that the item has no fencing token, or one that is
	// not greater than the hold's. It is parenthesized, so you can combine it with other conditions using AND.
	Condition string
	// Set is the action that stores the fencing token. Add it to the SET clause of the UpdateExpression.
	// With PutItem, put Token in the item instead.
	Set string
	// Names and Values are the ExpressionAttributeNames and ExpressionAttributeValues. They define "#fence"
	// and ":fence", and you can add your own entries.
	Names  map[string]string
	Values map[string]types.AttributeValue
	// Token is the fencing token as an attribute value.
	Token types.AttributeValue
}

// Fence returns the condition that protects an item from writes by former holders of a lock. The item stores the
// last fencing token in the given attribute. It can be in any table or region, and the lock can be in a store
// other than DynamoDB. Fence sends no requests.
//
// Every write to the item must use the condition. Deleting the item also deletes its fencing token.
//
//	fence := dynamodb.Fence(hold, "token")
//	_, err := client.UpdateItem(ctx, &awsdynamodb.UpdateItemInput{
//		TableName: &table, Key: key,
//		UpdateExpression:          aws.String("SET total = :total, " + fence.Set),
//		ConditionExpression:       &fence.Condition,
//		ExpressionAttributeNames:  fence.Names,
//		ExpressionAttributeValues: fence.Values, // and ":total"
//	})
//
// The Put, Update, Delete and ConditionCheck actions of TransactWriteItems accept the same expressions, and one
// failed condition cancels the whole transaction. A ConditionCheck does not store the token, so combine it with a
// write that does.
func Fence(hold *recipes.Hold, attribute string) FenceCondition {
	token := number(int64(hold.Token()))
	return FenceCondition{
		Condition: "(attribute_not_exists(#fence) OR #fence <= :fence)",
		Set:       "#fence = :fence",
		Names:     map[string]string{"#fence": attribute},
		Values:    attributes{":fence": token},
		Token:     token,
	}
}
