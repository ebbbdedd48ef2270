// This program hosts the instances of a student's type Raft. The protocol is in child-program.ts.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
)

// event is what is known about the event that is being handled.
var event struct {
	count          int
	lines          bytes.Buffer
	randomValue    float64
	randomCount    int
	isMuted        bool
	cpuMsMax       int
	readsAllFields bool
	// The main goroutine holds idleLock whenever it runs none of the student's code.
	idleLock sync.Mutex
}

// The node must reach neither the requests nor the replies, so it gets other values in os.
var requests, replies, output = os.Stdin, os.Stdout, os.Stderr

// errorReport is the ErrorReport of errors.ts. As the value of a panic, it ends the event.
type errorReport struct {
	Kind    string            `json:"kind"`
	Trace   string            `json:"trace"`
	Message string            `json:"message"`
	Remedy  string            `json:"remedy"`
	Fields  map[string]string `json:"fields"`
}

func reject(message, remedy string) {
	panic(errorReport{Kind: "convention", Message: message, Remedy: remedy})
}

func checkJSON(err error) {
	if err != nil {
		reject(fmt.Sprintf("This is not plain data: %v.", err), "Use only numbers, strings, booleans, slices, maps and structs.")
	}
}

func encode(value any) string {
	text, err := json.Marshal(value)
	checkJSON(err)
	return string(text)
}

func decode[T any](text string) (value T) {
	checkJSON(json.Unmarshal([]byte(text), &value))
	return value
}

func writeLine(kind string, fields ...string) {
	event.lines.WriteString(kind)
	for _, field := range fields {
		event.lines.WriteByte('\t')
		event.lines.WriteString(field)
	}
	event.lines.WriteByte('\n')
}

func applySettings(isMuted bool, cpuMsMax int) {
	event.isMuted = isMuted
	event.cpuMsMax = cpuMsMax
	// Printing to a nil file does nothing.
	os.Stdin, os.Stdout, os.Stderr = nil, nil, nil
	if !isMuted {
		os.Stdout, os.Stderr = output, output
	}
}

// handleSafely reports a panic as the error of the event.
func handleSafely(in *instance, kind string, number int, text string) {
	in.logSettings.apply()
	defer func() {
		cause := recover()
		in.logSettings = readLogSettings()
		if event.readsAllFields {
			in.reportAllFields()
		}
		if cause == nil {
			return
		}
		report, isConvention := cause.(errorReport)
		if !isConvention {
			report = errorReport{Kind: "exception", Message: fmt.Sprint("panic: ", cause)}
		}
		report.Trace = string(debug.Stack())
		report.Fields = in.formatFields()
		writeLine("error", encode(report))
	}()
	in.handle(kind, number, text)
}

func main() {
	// An endless recursion ends sooner with a small stack, and one thread answers fastest.
	debug.SetMaxStack(16 << 20)
	debug.SetGCPercent(400)
	runtime.GOMAXPROCS(1)
	event.idleLock.Lock()
	go watch()

	firstLogSettings := readFirstLogSettings()
	instances := map[string]*instance{}
	reader := bufio.NewReaderSize(requests, 1<<16)
	for {
		line, err := reader.ReadString('\n')
		if err != nil {
			return
		}
		fields := strings.Split(line[:len(line)-1], "\t")
		if fields[0] == "settings" {
			applySettings(decode[bool](fields[1]), decode[int](fields[2]))
			event.readsAllFields = decode[bool](fields[3])
			continue
		}

		kind, instanceID := fields[0], fields[1]
		if kind == "start" {
			instances[instanceID] = &instance{logSettings: firstLogSettings}
		}
		number, _ := strconv.Atoi(fields[3])
		event.count++
		event.randomValue, _ = strconv.ParseFloat(fields[2], 64)
		event.randomCount = 0

		event.idleLock.Unlock()
		handleSafely(instances[instanceID], kind, number, fields[4])
		event.idleLock.Lock()

		event.lines.WriteByte('\n')
		if _, err := event.lines.WriteTo(replies); err != nil {
			return
		}
	}
}
