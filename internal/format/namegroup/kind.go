package namegroup

import "github.com/lockctl/lockctl/recipes"

var builtinKinds = func() map[recipes.Kind]bool {
	known := map[recipes.Kind]bool{}
	for _, kind := range recipes.Kinds() {
		known[kind] = true
	}
	return known
}()

// Kind returns the metric label for kind, which is always one of recipes.Kinds. Programs can define any number of
// custom kinds. These are all locks, and are labeled as such.
func Kind(kind recipes.Kind) recipes.Kind {
	if builtinKinds[kind] {
		return kind
	}
	return recipes.KindLock
}
