package main

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
)

// peakMemory returns the highest resident set size of the process so far, in bytes. It requires Linux.
func (p *process) peakMemory() (int64, error) {
	var kib int64
	if _, err := fmt.Sscan(procField(fmt.Sprintf("/proc/%d/status", p.PID()), "VmHWM"), &kib); err != nil {
		return 0, fmt.Errorf("read the peak memory from /proc: %w", err)
	}
	return kib << 10, nil
}

// connectionsTo returns the number of the process's established IPv4 connections to addr's port. It requires Linux.
func (p *process) connectionsTo(addr string) (int, error) {
	dir := fmt.Sprintf("/proc/%d/", p.PID())
	target, addrErr := netip.ParseAddrPort(addr)
	table, tableErr := os.ReadFile(dir + "net/tcp") // lists the sockets of all processes
	files, err := os.ReadDir(dir + "fd")
	if err := errors.Join(addrErr, tableErr, err); err != nil {
		return 0, err
	}
	const remote, state, inode, established = 2, 3, 9, "01"
	port, sockets := fmt.Sprintf(":%04X", target.Port()), map[string]bool{}
	for line := range strings.Lines(string(table)) {
		if f := strings.Fields(line); len(f) > inode && f[state] == established && strings.HasSuffix(f[remote], port) {
			sockets["socket:["+f[inode]+"]"] = true
		}
	}
	n := 0
	for _, file := range files {
		if link, _ := os.Readlink(dir + "fd/" + file.Name()); sockets[link] { // fails if the file was just closed
			n++
		}
	}
	return n, nil
}
