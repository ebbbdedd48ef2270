package main

import (
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"runtime"
	"strconv"
	"strings"

	student "lab/student"
)

// nodeIO implements the student's interface IO. The lab checks the arguments.
type nodeIO struct {
	id    int
	peers []int
}

func recordCall(method string, fields ...string) {
	if !event.isMuted {
		_, file, line, _ := runtime.Caller(2)
		writeLine("caller", encode(fmt.Sprintf("%s:%d", file, line)))
	}
	writeLine(method, fields...)
}

func (io *nodeIO) ID() int      { return io.id }
func (io *nodeIO) Peers() []int { return append([]int{}, io.peers...) }

func (*nodeIO) SetTimer(name string, delayMs float64) {
	recordCall("setTimer", encode(name), strconv.FormatFloat(delayMs, 'g', -1, 64))
}

func (*nodeIO) ClearTimer(name string)      { recordCall("clearTimer", encode(name)) }
func (*nodeIO) Persist(state student.Saved) { recordCall("persist", encode(state)) }
func (*nodeIO) Apply(command string)        { recordCall("apply", encode(command)) }
func (*nodeIO) Restore(data string)         { recordCall("restore", encode(data)) }
func (*nodeIO) Answer(id int)               { recordCall("answer", encode(id)) }

// Random follows generateRandom in sandbox.ts, so that all languages get the same runs.
func (*nodeIO) Random() float64 {
	index := event.randomCount
	event.randomCount++
	if index == 0 {
		return event.randomValue
	}
	// The conversions keep the compiler from fusing the operations, which would change the result.
	scattered := math.Mod(float64(event.randomValue*9973)+float64(float64(index)*math.Sqrt2), 1)
	if index >= 8 {
		return scattered
	}
	return (math.Floor(event.randomValue*10) + scattered) / 10
}

// Send writes the name of the message's type in front of its fields, as the key "type".
func (*nodeIO) Send(to int, message any) {
	messageType := reflect.TypeOf(message)
	if messageType == nil || messageType.Kind() != reflect.Struct || findMessageType(messageType.Name()) == nil {
		name := strings.ReplaceAll(fmt.Sprintf("%T", message), "student.", "")
		reject(fmt.Sprintf("The type %s is not in Messages.", name), "Send a struct, not a pointer, and list its type in Messages.")
	}

	label := `"` + messageType.Name() + `"`
	members := encode(message)[1:]
	if members != "}" {
		members = "," + members
	}
	recordCall("send", strconv.Itoa(to), label, `{"type":`+label+members)
}

func findMessageType(name string) reflect.Type {
	for _, message := range student.Messages {
		if messageType := reflect.TypeOf(message); messageType.Name() == name {
			return messageType
		}
	}
	return nil
}

// decodeMessage takes the key "type" off again, because the struct may have a field of that name.
func decodeMessage(text string) any {
	name, members, _ := strings.Cut(strings.TrimPrefix(text, `{"type":"`), `"`)
	message := reflect.New(findMessageType(name))
	checkJSON(json.Unmarshal([]byte("{"+strings.TrimPrefix(members, ",")), message.Interface()))
	return message.Elem().Interface()
}
