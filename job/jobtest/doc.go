// Package jobtest is the conformance suite for package job. [Run] runs it against a store, in the same way
// as package recipetest.
package jobtest
