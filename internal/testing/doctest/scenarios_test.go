package doctest_test

// A scenario describes the setup that a block assumes, and the output that shows that the block works. A block
// without a scenario must exit with code 0 and run every script that it mentions.
type scenario struct {
	match      string   // a substring that identifies the block
	before     []string // commands to run first
	background []string // commands to run in the background
	poll       string   // a command to poll for output; "" uses the block's own output
	want       string   // a regular expression that the output must match
	skip       bool     // another test runs the block
}

var scenarios = []scenario{
	// README.md
	{match: "lockctl watch -o json | jq '.lock", want: `"kind": `},
	{match: "lockctl doctor", want: `WARNING single-member`},
	{match: "lockctl elect billing", want: `\./serve runs`},
	{match: "lockctl job reports --cron", poll: "lockctl ls", want: `reports +job .* next `},
	{match: "lockctl queue take emails --follow -- ./send.sh", want: `\./send\.sh runs`},

	// docs/guides
	{match: " $api/", skip: true}, // cmd/internal/proxytest, with the real curl
	{match: "lockctl job reports/nightly --cron", poll: "lockctl ls", want: `reports/nightly +job .* next `},
	{match: "lockctl job reports/nightly --state", want: `0 3 \* \* \*`},
	{match: "lockctl elect scheduler --value", want: `\./serve runs`},
	{match: "lockctl elect scheduler --health-cmd", want: `\./serve runs`},
	{match: "lockctl elect scheduler --observe", background: []string{"lockctl elect scheduler --value laptop:8080"}, want: `laptop:8080`},
	{
		match:  "lockctl ask scheduler",
		before: []string{"lockctl elect scheduler --release-when-asked >leader.log 2>&1 & until lockctl ls | grep -q 'led by'; do :; done"},
		poll:   "cat leader.log", want: `kernel upgrade`,
	},
	{match: "lockctl queue take emails --follow --retry-after 1m", want: `\./send\.sh runs`},
	{
		match: "lockctl queue show emails",
		before: []string{
			"lockctl queue put emails --id welcome-ann --replace hello",
			"! lockctl queue take emails --max-attempts 1 -- sh -c 'echo mailbox full >&2; exit 1'",
		},
		want: `(?s)welcome-ann +dead.*mailbox full`,
	},

	// docs/reference/cli.md, and docs/cli/
	{match: "| psql -v token", skip: true}, // examples/fencing/shell, with PostgreSQL
	{match: "lockctl group join web --meta", poll: "lockctl group ls web", want: `10\.0\.0\.7:8080`},
	{
		match:      "lockctl group watch web",
		background: []string{`lockctl group join web --meta '{"address": "10.0.0.7:8080"}'`},
		poll:       "cat upstream.conf || :", want: `^server 10\.0\.0\.7:8080;\n$`,
	},
	{match: "lockctl job jobs/nightly", poll: "lockctl ls", want: `jobs/nightly +job .* next `},
	{match: "jobs/nightly -- nightly", want: `nightly runs`},
	{match: "lockctl hold services/scheduler", want: `/scheduler runs`},
	{match: "lockctl queue take emails", before: []string{"lockctl queue put emails hello"}, want: `/send-mail runs`},
	{
		match: "lockctl queue requeue emails --all",
		before: []string{
			"lockctl queue put emails --id 7 hello",
			"! lockctl queue take emails --max-attempts 1 -- false",
			"lockctl queue ls emails | grep dead",
		},
		poll: "lockctl queue ls emails", want: `7 +ready`,
	},
	{match: "lockctl watch jobs/", background: []string{"lockctl hold jobs/daily"}, want: `^\S+\n$`},
	{match: "lockctl queue take webhooks", before: []string{`echo '{"a": 1}' >body.json`}, want: `\./verify\.sh runs`},
	{match: "lockctl cas builds", poll: "lockctl get builds || :", want: `^1\n$`},

	// docs/reference/history.md
	{match: "lockctl console --record", skip: true}, // cmd/internal/cli, on a free port

	// docs/operations.md
	{match: "lockctl console --listen :8700", skip: true}, // cmd/internal/cli, on a free port
}
