package redis

import (
	_ "embed" // for the scripts
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

var (
	//go:embed lua/base.lua
	luaBase string
	//go:embed lua/reads.lua
	luaReads string
	//go:embed lua/log.lua
	luaLog string
	//go:embed lua/registers.lua
	luaRegisters string
	//go:embed lua/lease.lua
	luaLease string
	//go:embed lua/entries.lua
	luaEntries string
	//go:embed lua/combine.lua
	luaCombine string
)

// luaConstants fills in the constants that the scripts share with Go.
var luaConstants = strings.NewReplacer(
	"{joint}", driver.JointLeasePrefix, "{releases}", channelPrefix, "{hints}", hintPrefix,
	"{tokens}", strconv.Itoa(driver.JointTokens), "{max_lanes}", strconv.Itoa(txstore.MaxLanes),
	"{max_changes}", strconv.Itoa(txstore.MaxChanges), "{max_logged_value}", strconv.Itoa(txstore.MaxLoggedValue),
)

// A recipeScript returns a script that calls one Lua function. It builds the script on first use.
//
// KEYS are the data hash and the index, followed by a lock's three keys if the request is about one lock. ARGV[1] is
// Options.Prefix, and the other arguments are those of the function. The scripts derive further keys, so on a cluster,
// all of them must be in one slot.
type recipeScript func() script

func newRecipeScript(function string) recipeScript {
	return sync.OnceValue(func() script { return newScript(link("return " + function + "(unpack(ARGV, 2))")) })
}

// luaStatements returns the top-level statements of the Lua files, without comments. Each starts with an unindented "local".
var luaStatements = sync.OnceValue(func() (statements []string) {
	for line := range strings.Lines(luaConstants.Replace(luaBase + luaReads + luaLog + luaRegisters + luaLease + luaEntries + luaCombine)) {
		switch {
		case strings.HasPrefix(line, "local "):
			statements = append(statements, line)
		case !strings.HasPrefix(line, "--") && strings.TrimSpace(line) != "":
			statements[len(statements)-1] += line
		}
	}
	return statements
})

// link returns the Lua files followed by main, without the functions that main does not need. Redis would otherwise create
// all of them on every run.
func link(main string) string {
	for _, statement := range slices.Backward(luaStatements()) {
		declaration, isFunction := strings.CutPrefix(statement, "local function ")
		if name, _, _ := strings.Cut(declaration, "("); !isFunction || strings.Contains(main, name+"(") {
			main = statement + main
		}
	}
	return main
}

// A readScript has a variant that a replica refuses, and one that runs anywhere.
type readScript struct{ onMaster, anywhere recipeScript }

func newReadScript(function string) readScript {
	return readScript{newRecipeScript("replica_error() or " + function), newRecipeScript(function)}
}

var (
	existsScript  = newReadScript("exists")
	locateScript  = newReadScript("locate")
	getScript     = newReadScript("get")
	countScript   = newReadScript("count")
	probeScript   = newReadScript("probe")
	pageScript    = newReadScript("read")
	changesScript = newReadScript("changes")
	evictedScript = newReadScript("evicted")
	undoneScript  = newReadScript("undone")

	swapScript   = newRecipeScript("swap")
	deleteScript = newRecipeScript("delete")
	pruneScript  = newRecipeScript("prune")

	createScript       = newRecipeScript("create")
	openSessionScript  = newRecipeScript("open")
	renewSessionScript = newRecipeScript("renew")
	endSessionScript   = newRecipeScript("end_session")
	enterScript        = newRecipeScript("enter")
	joinScript         = newRecipeScript("join")
	updateScript       = newRecipeScript("update")
	leaveScript        = newRecipeScript("leave")
	completeScript     = newRecipeScript("complete")

	combineScript          = newRecipeScript("combine")
	combineRegistersScript = newRecipeScript("combine_registers")
)
