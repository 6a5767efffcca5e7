package redis

import (
	_ "embed" // for the scripts
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/lockctl/lockctl/internal/dispatch"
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
	//go:embed lua/item_header.lua
	luaItemHeader string
	//go:embed lua/item_index.lua
	luaItemIndex string
	//go:embed lua/item_writes.lua
	luaItemWrites string
	//go:embed lua/item_reads.lua
	luaItemReads string
)

// luaConstants fills in the constants that the scripts share with Go.
var luaConstants = strings.NewReplacer(
	"{joint}", driver.JointLeasePrefix, "{releases}", channelPrefix, "{hints}", hintPrefix, "{progress}", string(txstore.Progress),
	"{tokens}", strconv.Itoa(driver.JointTokens), "{max_lanes}", strconv.Itoa(txstore.MaxLanes),
	"{max_take}", strconv.Itoa(dispatch.MaxTake),
	"{max_changes}", strconv.Itoa(txstore.MaxChanges), "{max_logged_value}", strconv.Itoa(txstore.MaxLoggedValue),
)

// A recipeScript returns a script that calls one Lua function. It builds the script on first use.
//
// KEYS are the data hash and the index, followed by a lock's three keys if the request is about one lock. ARGV[1] is
// Options.Prefix, ARGV[2] is node.restartArg, and the other arguments are those of the function. The scripts derive further keys, so on a cluster,
// all of them must be in one slot.
type recipeScript func() script

func newRecipeScript(function string) recipeScript {
	return newLinkedScript("return " + function + "(unpack(ARGV, 3))")
}

// newIndexedScript is like newRecipeScript, but the script then updates the item index.
func newIndexedScript(function string) recipeScript {
	return newLinkedScript("return indexed(" + function + "(unpack(ARGV, 3)))")
}

func newLinkedScript(main string) recipeScript {
	return sync.OnceValue(func() script { return newScript(link(luaStatements(), main, false)) })
}

// confirmed returns a variant of the script that waits for a replica.
func (s recipeScript) confirmed() recipeScript {
	return sync.OnceValue(func() script { return newConfirmedScript(s().source) })
}

// luaStatements returns the top-level statements of the Lua files, without comments. Each starts with an unindented "local".
var luaStatements = sync.OnceValue(func() (statements []string) {
	source := luaRestart + luaBase + luaReads + luaLog + luaRegisters + luaLease + luaEntries + luaCombine + luaItemHeader + luaItemIndex + luaItemWrites + luaItemReads
	for line := range strings.Lines(luaConstants.Replace(source)) {
		switch {
		case strings.HasPrefix(line, "local "):
			statements = append(statements, line)
		case !strings.HasPrefix(line, "--") && strings.TrimSpace(line) != "":
			statements[len(statements)-1] += line
		}
	}
	return statements
})

// coldFunctions are rarely called, and need many other functions, which link therefore nests inside them.
var coldFunctions = []string{"catch_up", "reindex", "taken_before"}

// link returns the statements followed by main, without those that main does not need. Redis would otherwise execute all
// of them on every run. Nested code gets only functions, and shares the variables of its script.
func link(statements []string, main string, nested bool) string {
	callers := main // the code that uses this level's functions
	for i, statement := range slices.Backward(statements) {
		declaration, isFunction := strings.CutPrefix(statement, "local function ")
		name, _, _ := strings.Cut(declaration, "(")
		switch {
		case !isFunction:
			if !nested && usesVariable(main, statement) {
				main = statement + main
			}
		case !usesName(callers, name+"("):
		case !nested && slices.Contains(coldFunctions, name):
			main = "local function " + name + "(...)\n" + link(statements[:i+1], "return "+name+"(...)", true) + "\nend\n" + main
		default:
			main, callers = statement+main, statement+callers
		}
	}
	return main
}

// usesVariable reports whether code may use one of the variables that a statement declares.
func usesVariable(code, statement string) bool {
	names := statement[len("local "):strings.IndexAny(statement, "=-\n")]
	return slices.ContainsFunc(strings.Split(names, ","), func(name string) bool { return usesName(code, strings.TrimSpace(name)) })
}

// usesName reports whether code contains name, other than after an underscore.
func usesName(code, name string) bool {
	return strings.Count(code, name) > strings.Count(code, "_"+name)
}

// A readScript has a variant that a replica refuses, one that also waits for a replica, and one that runs anywhere.
type readScript struct{ onMaster, confirmed, anywhere recipeScript }

func newReadScript(function string) readScript {
	onMaster := newRecipeScript("replica_error() or " + function)
	return readScript{onMaster, onMaster.confirmed(), newRecipeScript(function)}
}

// A writeScript has a variant for the spaces of work queues, which updates the item index, and one for all other spaces.
type writeScript struct{ indexed, plain recipeScript }

func newWriteScript(function string) writeScript {
	return writeScript{newIndexedScript(function), newRecipeScript(function)}
}

// confirmed returns the variants that wait for a replica.
func (s writeScript) confirmed() writeScript {
	return writeScript{s.indexed.confirmed(), s.plain.confirmed()}
}

// on returns the variant that writes to q.
func (s writeScript) on(q driver.Queue) recipeScript {
	if q.Space == driver.SpaceItem || q.Space == driver.SpaceClaim {
		return s.indexed
	}
	return s.plain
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

	swapScript          = newWriteScript("swap")
	confirmedSwapScript = swapScript.confirmed()
	deleteScript        = newIndexedScript("delete")
	pruneScript         = newRecipeScript("prune")

	createScript       = newRecipeScript("create")
	openSessionScript  = newRecipeScript("open")
	renewSessionScript = newRecipeScript("renew").confirmed()
	endSessionScript   = newIndexedScript("end_session")
	enterScript        = newWriteScript("enter").confirmed()
	joinScript         = newRecipeScript("join").confirmed()
	updateScript       = newWriteScript("update")
	leaveScript        = newWriteScript("leave")
	completeScript     = newWriteScript("complete")

	createItemScript    = newRecipeScript("create_item").confirmed()
	createItemsScript   = newRecipeScript("create_items").confirmed()
	swapItemsScript     = newIndexedScript("swap_items").confirmed()
	takeItemsScript     = newRecipeScript("take_items").confirmed()
	completeItemsScript = newRecipeScript("complete_items")
	peekItemsScript     = newReadScript("peek_items")
	tallyItemsScript    = newReadScript("tally_items")
	pageItemsScript     = newReadScript("page_items")

	combineScript          = newRecipeScript("combine").confirmed()
	combineRegistersScript = newRecipeScript("combine_registers")
)
