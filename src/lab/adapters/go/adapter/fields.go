package main

import (
	"fmt"
	"reflect"
	"sort"
	"strconv"
	"strings"
)

// These are the limits of field-reader.ts, which also describes the result.
const (
	fieldsMax         = 50
	valuesPerFieldMax = 400
	itemsMax          = 32
	depthMax          = 5
	charactersMax     = 60
)

type member struct {
	key   string
	value reflect.Value
}

// reportAllFields calls none of the student's methods, not even String.
func (in *instance) reportAllFields() {
	if in.node == nil {
		return
	}
	node := reflect.ValueOf(in.node).Elem()
	members := []member{}
	for _, field := range listMembers(node) {
		if field.key != "log" && len(members) < fieldsMax {
			members = append(members, field)
		}
	}
	writeLine("allFields", encode(readItems(members, valuesPerFieldMax, []reflect.Value{node})))
}

func listMembers(value reflect.Value) []member {
	members := []member{}
	switch value.Kind() {
	case reflect.Struct:
		for i := 0; i < value.NumField(); i++ {
			members = append(members, member{value.Type().Field(i).Name, value.Field(i)})
		}
	case reflect.Map:
		for entries := value.MapRange(); entries.Next(); {
			key, item := entries.Key(), entries.Value()
			if isSet(value) {
				item = key
			}
			members = append(members, member{strings.Trim(formatScalar(key), `"`), item})
		}
		sort.Slice(members, func(i, j int) bool { return members[i].key < members[j].key })
	default:
		for i := 0; i < value.Len(); i++ {
			members = append(members, member{strconv.Itoa(i), value.Index(i)})
		}
	}
	return members
}

func isSet(value reflect.Value) bool {
	return value.Kind() == reflect.Map && value.Type().Elem().Size() == 0
}

func readItems(members []member, allowance int, parents []reflect.Value) [][2]any {
	items := [][2]any{}
	for _, each := range members {
		value := each.value
		// Pointers may form a cycle without any container in it.
		for i := 0; i < depthMax && (value.Kind() == reflect.Pointer || value.Kind() == reflect.Interface); i++ {
			value = value.Elem()
		}
		if !isLeftOut(value, parents) {
			items = append(items, [2]any{each.key, readValue(value, allowance, parents)})
		}
	}
	return items
}

// isLeftOut is true for a function, for a struct of the lab or of a library, and for a pointer back to a parent.
func isLeftOut(value reflect.Value, parents []reflect.Value) bool {
	if value.Kind() != reflect.Struct {
		return value.Kind() == reflect.Func
	}
	for _, parent := range parents {
		if value.CanAddr() && parent.CanAddr() && value.Type() == parent.Type() && value.UnsafeAddr() == parent.UnsafeAddr() {
			return true
		}
	}
	path := value.Type().PkgPath()
	return path != "" && !strings.HasPrefix(path, "lab/student")
}

func readValue(value reflect.Value, allowance int, parents []reflect.Value) any {
	var kind string
	var size int
	switch {
	case value.Kind() == reflect.Struct:
		kind, size = "object", value.NumField()
	case isSet(value):
		kind, size = "set", value.Len()
	case value.Kind() == reflect.Map:
		kind, size = "map", value.Len()
	case value.Kind() == reflect.Slice || value.Kind() == reflect.Array:
		kind, size = "list", value.Len()
	default:
		return formatScalar(value)
	}
	if size > itemsMax || size > allowance || len(parents) > depthMax {
		return []any{kind, size}
	}
	if size > 0 {
		allowance /= size
	}
	return []any{kind, size, readItems(listMembers(value), allowance, append(parents, value))}
}

func formatScalar(value reflect.Value) string {
	switch {
	case !value.IsValid():
		return "nil"
	case value.CanInt():
		return strconv.FormatInt(value.Int(), 10)
	case value.CanUint():
		return strconv.FormatUint(value.Uint(), 10)
	case value.CanFloat():
		return strconv.FormatFloat(value.Float(), 'g', -1, 64)
	case value.Kind() == reflect.Bool:
		return strconv.FormatBool(value.Bool())
	case value.Kind() == reflect.String:
		text := fmt.Sprintf("%.*s", charactersMax, value.String())
		if len(text) < value.Len() {
			text += "…"
		}
		return `"` + text + `"`
	}
	return "{…}"
}
