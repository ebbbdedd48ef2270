package main

import (
	"fmt"
	"os"
	"regexp"
	"runtime"
	"runtime/metrics"
	"time"
)

const (
	tick         = 10 * time.Millisecond
	heapBytesMax = 256 << 20
)

// This matches a dump of all stacks in which the main goroutine could go on if it had a processor.
var activePattern = regexp.MustCompile(`(?m)^goroutine 1 \[(runn|syscall|preempted|GC)`)

// watch ends the process if an event does not end, because a goroutine cannot be interrupted. It
// reads the CPU time and the state of the goroutine, so a busy machine does not count against the node.
func watch() {
	heapSample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	var watchedCount int
	var startTime, blockedTime time.Duration
	for {
		time.Sleep(tick)
		event.idleLock.Lock()
		timeMax := time.Duration(event.cpuMsMax) * time.Millisecond
		metrics.Read(heapSample)

		switch {
		case heapSample[0].Value.Uint64() > heapBytesMax:
			endEvent("memory", traceLargestAllocation()+dumpStacks())
		case event.count != watchedCount:
			watchedCount, startTime, blockedTime = event.count, readCPUTime(), 0
		case readCPUTime()-startTime > timeMax:
			endEvent("loop", dumpStacks())
		case activePattern.MatchString(dumpStacks()):
			blockedTime = 0
		case blockedTime > timeMax:
			endEvent("blocked", dumpStacks())
		default:
			blockedTime += tick
		}
		event.idleLock.Unlock()
	}
}

func endEvent(kind, trace string) {
	fmt.Fprintf(replies, "error\t%s\n\n", encode(errorReport{Kind: kind, Trace: trace}))
	os.Exit(1)
}

func dumpStacks() string {
	buffer := make([]byte, 1<<16)
	return string(buffer[:runtime.Stack(buffer, true)])
}

// traceLargestAllocation finds a leak that has grown over many events, whatever line runs just now.
func traceLargestAllocation() string {
	records := make([]runtime.MemProfileRecord, 1000)
	runtime.MemProfile(records, false)
	largest := records[0]
	for _, record := range records {
		if record.InUseBytes() > largest.InUseBytes() {
			largest = record
		}
	}

	trace := ""
	for frames, hasMore := runtime.CallersFrames(largest.Stack()), true; hasMore; {
		var frame runtime.Frame
		frame, hasMore = frames.Next()
		trace += fmt.Sprintf("%s:%d\n", frame.File, frame.Line)
	}
	return trace
}
