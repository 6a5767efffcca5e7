// Package ratelimittest is the conformance suite for package ratelimit. [Run] runs it against a store, in
// the same way as package recipetest.
package ratelimittest
