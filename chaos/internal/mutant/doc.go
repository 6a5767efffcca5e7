// Package mutant is a minimal etcd driver for mutation tests, which verify that the chaos tests detect bugs.
//
// The driver supports only mutexes. It is correct with the mutation [None], and every other mutation
// introduces one bug that has occurred in this project or in another one.
package mutant
