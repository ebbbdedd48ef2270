package main

import (
	"syscall"
	"time"
)

// readCPUTime returns the CPU time of the process.
func readCPUTime() time.Duration {
	process, _ := syscall.GetCurrentProcess()
	var creation, exit, kernel, user syscall.Filetime
	syscall.GetProcessTimes(process, &creation, &exit, &kernel, &user)
	return toDuration(kernel) + toDuration(user)
}

func toDuration(span syscall.Filetime) time.Duration {
	return 100 * time.Duration(int64(span.HighDateTime)<<32|int64(span.LowDateTime))
}
