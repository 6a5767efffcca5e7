package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// machineFacts describes the hardware and software that affect the results. dir is the servers' data directory.
func machineFacts(dir string) ([]report.Fact, error) {
	flush, err := flushTime(dir)
	if err != nil {
		return nil, err
	}
	return []report.Fact{
		{Name: "CPU", Value: fmt.Sprintf("%s, %d cores", procField("/proc/cpuinfo", "model name"), runtime.NumCPU())},
		{Name: "Memory", Value: procField("/proc/meminfo", "MemTotal")},
		{Name: "Kernel", Value: runtime.GOOS + " " + firstLine("/proc/sys/kernel/osrelease") + " " + runtime.GOARCH},
		{Name: "Disk", Value: report.Duration(flush) + " to write and flush 4 KiB (median)"},
		{Name: "Load average at start", Value: firstLine("/proc/loadavg")},
		{Name: "Go", Value: strings.TrimPrefix(runtime.Version(), "go")},
		{Name: "Date", Value: time.Now().UTC().Format(time.DateOnly)},
	}, nil
}

// flushTime returns the median time to append a block to a file and flush it, as the servers do for each commit.
func flushTime(dir string) (time.Duration, error) {
	const blocks, size = 101, 4096
	f, err := os.Create(filepath.Join(dir, "flush"))
	if err != nil {
		return 0, err
	}
	times := make([]time.Duration, 0, blocks)
	block := make([]byte, size)
	for range blocks {
		start := time.Now()
		if _, err = f.Write(block); err == nil {
			err = f.Sync()
		}
		if err != nil {
			break
		}
		times = append(times, time.Since(start))
	}
	return report.Median(times), errors.Join(err, f.Close(), os.Remove(f.Name()))
}

// loadWarning returns a warning if the machine is busy, or "" otherwise.
func loadWarning() string {
	load, _, _ := strings.Cut(firstLine("/proc/loadavg"), " ")
	if value, err := strconv.ParseFloat(load, 64); err != nil || value < float64(runtime.NumCPU())/4 {
		return ""
	}
	return fmt.Sprintf("the machine is busy (load average %s on %d cores)", load, runtime.NumCPU())
}

const unknown = "unknown"

// procField returns the value of key in a /proc file of "key: value" lines.
func procField(file, key string) string {
	data, err := os.ReadFile(file)
	if err != nil {
		return unknown
	}
	for line := range strings.Lines(string(data)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == key {
			return strings.TrimSpace(value)
		}
	}
	return unknown
}

func firstLine(file string) string {
	data, err := os.ReadFile(file)
	if err != nil {
		return unknown
	}
	line, _, _ := strings.Cut(string(data), "\n")
	return strings.TrimSpace(line)
}

// moduleVersion returns the version of a module that this program was built with.
func moduleVersion(path string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == path {
				return strings.TrimPrefix(m.Version, "v")
			}
		}
	}
	return unknown
}
