// Package splitmix hashes integers. Processes of all versions must compute the same hashes, so they must never change.
package splitmix

// Hash is the SplitMix64 finalizer, a bijection in which each input bit affects about half of the output bits.
func Hash(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
