package permission

// DynamoDB returns the table for DynamoDB. An action is an IAM action on the lock table.
func DynamoDB() Store {
	locks := row([]Use{Locks, Elections, Break}, on("", "dynamodb:GetItem, dynamodb:UpdateItem"))
	return Store{Rows: []Row{
		locks,
		row([]Use{View}, on("", "dynamodb:GetItem, dynamodb:Scan")),
		row([]Use{Prune}, on("", "dynamodb:GetItem, dynamodb:Scan, dynamodb:DeleteItem")),
		extend(locks, []Use{Setup}, on("", "dynamodb:DescribeTable, dynamodb:CreateTable")),
	}}
}

// Kubernetes returns the table for Kubernetes. An action is a verb on Leases.
func Kubernetes() Store {
	return Store{Rows: []Row{
		row([]Use{Locks, Elections, Break}, on("", "get, create, update")),
		row([]Use{View}, on("", "get, list")),
		row([]Use{Notifications}, on("", "watch")),
		row([]Use{Prune}, on("", "list, delete")),
	}}
}
