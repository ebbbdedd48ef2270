package main

import (
	"fmt"
	"reflect"
	"strconv"

	student "lab/student"
)

var fieldNames = []string{"role", "currentTerm", "votedFor", "commitIndex", "matchIndex", "snapshotIndex", "snapshotTerm"}

type snapshotter interface{ OnSnapshot(index int, data string) }
type reader interface{ OnRead(id int) }

// instance is a node, and what the lab has last been told of its fields and its log.
type instance struct {
	node *student.Raft
	// fields, roleName and log point into the node. A role may be a number with a String method.
	roleName fmt.Stringer
	fields   map[string]any
	log      *[]student.Entry
	// isIndirect says that a field lies behind an embedded pointer, which any event may replace.
	isIndirect     bool
	reportedFields string
	reportedLog    []student.Entry
	logSettings    logSettings
}

func (in *instance) handle(kind string, number int, text string) {
	switch kind {
	case "start":
		in.start(number, text)
	case "timer":
		in.node.OnTimer(decode[string](text))
	case "message":
		in.node.OnMessage(number, decodeMessage(text))
	case "command":
		in.node.OnCommand(decode[string](text))
	case "snapshot":
		any(in.node).(snapshotter).OnSnapshot(number, decode[string](text))
	case "read":
		any(in.node).(reader).OnRead(number)
	}

	if in.isIndirect {
		in.findFields()
	}
	if in.roleName != nil {
		in.fields["role"] = in.roleName.String()
	}
	if fields := encode(in.fields); fields != in.reportedFields {
		in.reportedFields = fields
		writeLine("fields", fields)
	}
	in.reportLog()
}

type startRequest struct {
	Peers []int
	Saved *student.Saved
}

func (in *instance) start(id int, text string) {
	request := decode[startRequest](text)
	in.node = student.NewRaft(&nodeIO{id, request.Peers}, request.Saved)
	if in.node == nil {
		reject("NewRaft returns nil.", "Return the new node.")
	}

	in.findFields()

	stages := []int{}
	if hasMethod[snapshotter](in.node, "OnSnapshot", "(index int, data string)") {
		stages = append(stages, 5)
	}
	if hasMethod[reader](in.node, "OnRead", "(id int)") {
		stages = append(stages, 6)
	}
	writeLine("started", encode(map[string]any{"optionalStages": stages, "cpuMs": readCPUTime().Milliseconds()}))
}

// hasMethod rejects a method with other parameters, whose stage would be left out in silence.
func hasMethod[T any](node any, name, parameters string) bool {
	_, ok := node.(T)
	if !ok && reflect.ValueOf(node).MethodByName(name).IsValid() {
		reject(fmt.Sprintf("The lab cannot call %s.", name), fmt.Sprintf("Write: func (r *Raft) %s%s", name, parameters))
	}
	return ok
}

func (in *instance) findFields() {
	in.fields = map[string]any{}
	for _, name := range fieldNames {
		if field := in.findField(name); field != nil {
			in.fields[name] = field
		}
	}
	in.roleName, _ = in.fields["role"].(fmt.Stringer)
	if in.log, _ = in.findField("log").(*[]student.Entry); in.log == nil {
		reject("Raft has no field log of type []Entry, which the lab reads after every step.", "Keep that field as the skeleton has it.")
	}
}

// findField returns a pointer to a field, or nil. Only its address reaches an unexported field.
// A field behind an embedded pointer that is nil has its zero value.
func (in *instance) findField(name string) any {
	field := reflect.ValueOf(in.node).Elem()
	declaration, exists := field.Type().FieldByName(name)
	if !exists {
		return nil
	}
	for _, position := range declaration.Index {
		if field.Kind() == reflect.Pointer {
			in.isIndirect = true
			if field.IsNil() {
				return reflect.New(declaration.Type).Interface()
			}
			field = field.Elem()
		}
		field = field.Field(position)
	}
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface()
}

func (in *instance) reportLog() {
	log, oldLog := *in.log, in.reportedLog
	kept := 0
	for kept < len(log) && kept < len(oldLog) && log[kept].Term == oldLog[kept].Term && log[kept].Command == oldLog[kept].Command {
		kept++
	}
	if kept == len(log) && kept == len(oldLog) {
		return
	}

	newEntries := []map[string]any{}
	for _, entry := range log[kept:] {
		newEntries = append(newEntries, map[string]any{"term": entry.Term, "command": entry.Command})
	}
	in.reportedLog = append(oldLog[:kept], log[kept:]...)
	writeLine("log", strconv.Itoa(kept), encode(newEntries))
}

// formatFields shows the node in the report of an error.
func (in *instance) formatFields() map[string]string {
	texts := map[string]string{}
	if in.node == nil {
		return texts
	}
	node := reflect.ValueOf(in.node).Elem()
	for i := 0; i < node.NumField(); i++ {
		if name := node.Type().Field(i).Name; name != "io" {
			texts[name] = fmt.Sprintf("%.400s", fmt.Sprintf("%+v", node.Field(i)))
		}
	}
	return texts
}
