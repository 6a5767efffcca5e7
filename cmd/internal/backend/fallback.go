package backend

import "github.com/lockctl/lockctl/internal/txstore"

// A need is what a command does with a database.
type need int

const (
	readLocks   need = iota // the lease client can list them
	writeLocks              // the lease client can acquire and break them, but ignores freezes
	readRecipes             // missing tables count as empty
	useRecipes              // only the full client will do
)

// lockNeed returns the need of a command that can run with the lease client.
func (o Options) lockNeed() need {
	if o.Writes {
		return writeLocks
	}
	return readLocks
}

// recipeNeed returns the need of a command that asks for the full client.
func (o Options) recipeNeed() need {
	if o.AllowMissing {
		return readRecipes
	}
	return useRecipes
}

// A fallback is what a command does after it has dialed the full client of a database.
type fallback int

const (
	noFallback        fallback = iota // return the client, or the error
	redial                            // dial once more if the lease client can connect, because the failure may have been brief
	repair                            // dial again, and create the missing parts
	emptyStandIn                      // read from an empty store in memory
	leasesSilently                    // use the lease client, because there is no sign of recipes
	leasesWithWarning                 // use the lease client, although it ignores freezes and lists only locks
)

// usesLeases reports whether the lease client takes the place of the full client.
func (f fallback) usesLeases() bool { return f == leasesSilently || f == leasesWithWarning }

// fallbackFor returns what a command does about the state of a database's schema.
func fallbackFor(state txstore.SchemaState, n need) fallback {
	return map[txstore.SchemaState][useRecipes + 1]fallback{ // the default is noFallback
		txstore.SchemaMissing:    {readLocks: leasesSilently, writeLocks: leasesSilently, readRecipes: emptyStandIn},
		txstore.SchemaDenied:     {readLocks: leasesSilently, writeLocks: leasesSilently},
		txstore.SchemaInUse:      {readLocks: leasesWithWarning, writeLocks: leasesWithWarning},
		txstore.SchemaInvalid:    {readLocks: redial, writeLocks: leasesWithWarning},
		txstore.SchemaUnknown:    {readLocks: redial, writeLocks: redial},
		txstore.SchemaIncomplete: {writeLocks: repair},
	}[state][n]
}
