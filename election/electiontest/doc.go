// Package electiontest is the conformance suite for package election. [Run] runs it against a store, in the
// same way as package recipetest.
package electiontest
