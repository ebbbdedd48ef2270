//go:build unix

package main

import (
	"syscall"
	"time"
)

// readCPUTime returns the CPU time of the process.
func readCPUTime() time.Duration {
	var usage syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
