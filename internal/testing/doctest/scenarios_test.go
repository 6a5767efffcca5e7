package doctest_test

// A scenario is what a block takes for granted that a newcomer's machine does not have, and what shows that it
// works. A block without one ends with exit code 0, and has run the scripts that it names.
type scenario struct {
	part      string   // of the block that it is for
	before    []string // lines that run first
	beside    []string // lines that run meanwhile
	look      string   // a command that shows it; "" for what the block writes
	shows     string   // a regular expression
	elsewhere bool     // another test runs the block
}

var scenarios = []scenario{
	// README.md
	{part: "lockctl watch -o json | jq '.lock", shows: `"kind": `},
	{part: "lockctl elect billing", shows: `\./serve runs`},
	{part: "lockctl job reports --cron", look: "lockctl ls", shows: `reports +job .* next `},
	{part: "lockctl queue take emails --follow -- ./send.sh", shows: `\./send\.sh runs`},

	// docs/guides
	{part: "lockctl job reports/nightly --cron", look: "lockctl ls", shows: `reports/nightly +job .* next `},
	{part: "lockctl job reports/nightly --state", shows: `0 3 \* \* \*`},
	{part: "lockctl elect scheduler --value", shows: `\./serve runs`},
	{part: "lockctl elect scheduler --observe", beside: []string{"lockctl elect scheduler --value laptop:8080"}, shows: `laptop:8080`},
	{
		part:   "lockctl ask scheduler",
		before: []string{"lockctl elect scheduler --release-when-asked >leader.log 2>&1 & until lockctl ls | grep -q 'led by'; do :; done"},
		look:   "cat leader.log", shows: `kernel upgrade`,
	},
	{part: "lockctl queue take emails --follow --retry-after 1m", shows: `\./send\.sh runs`},
	{
		part: "lockctl queue show emails",
		before: []string{
			"lockctl queue put emails --id welcome-ann --replace hello",
			"! lockctl queue take emails --max-attempts 1 -- sh -c 'echo mailbox full >&2; exit 1'",
		},
		shows: `(?s)welcome-ann +dead.*mailbox full`,
	},

	// docs/reference/cli.md, and docs/cli/
	{part: "| psql -v token", elsewhere: true}, // examples/fencing/shell, with PostgreSQL
	{part: "lockctl group join web --meta", look: "lockctl group ls web", shows: `10\.0\.0\.7:8080`},
	{
		part:   "lockctl group watch web",
		beside: []string{`lockctl group join web --meta '{"address": "10.0.0.7:8080"}'`},
		look:   "cat upstream.conf || :", shows: `^server 10\.0\.0\.7:8080;\n$`,
	},
	{part: "lockctl job jobs/nightly", look: "lockctl ls", shows: `jobs/nightly +job .* next `},
	{part: "jobs/nightly -- nightly", shows: `nightly runs`},
	{part: "lockctl hold services/scheduler", shows: `/scheduler runs`},
	{part: "lockctl queue take emails", before: []string{"lockctl queue put emails hello"}, shows: `/send-mail runs`},
	{
		part: "xargs -r lockctl queue requeue emails",
		before: []string{
			"lockctl queue put emails --id 7 hello",
			"! lockctl queue take emails --max-attempts 1 -- false",
			"lockctl queue ls emails | grep dead",
		},
		look: "lockctl queue ls emails", shows: `7 +ready`,
	},
	{part: "lockctl watch jobs/", beside: []string{"lockctl hold jobs/daily"}, shows: `^\S+\n$`},
	{part: "lockctl queue take webhooks", before: []string{`echo '{"a": 1}' >body.json`}, shows: `\./verify\.sh runs`},
	{part: "lockctl cas builds", look: "lockctl get builds || :", shows: `^1\n$`},

	// docs/reference/history.md
	{part: "lockctl console --record", elsewhere: true}, // internal/cli, at a port that is free

	// docs/operations.md
	{part: "lockctl console --listen :8700", elsewhere: true}, // internal/cli, at a port that is free
}
