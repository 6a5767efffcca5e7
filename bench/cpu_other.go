//go:build !unix

package main

import "time"

func selfCPU() (time.Duration, bool) { return 0, false }
