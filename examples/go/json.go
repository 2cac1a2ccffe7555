//go:build cgo

package evbus

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"
)

// This file encodes and decodes JSON without changing a value on the way.

// The types that decide their own JSON. They may be empty on purpose.
var selfEncoding = []reflect.Type{
	reflect.TypeOf((*json.Marshaler)(nil)).Elem(),
	reflect.TypeOf((*encoding.TextMarshaler)(nil)).Elem(),
	reflect.TypeOf((*interface{ ProtoMessage() })(nil)).Elem(),
}

// marshal is json.Marshal, but fails if that drops all the content of a value, at any depth.
func marshal(parameter string, value any) ([]byte, error) {
	encoded, err := json.Marshal(value)
	if !bytes.Contains(encoded, []byte("{}")) {
		return encoded, err
	}
	if emptied := findEmptied(reflect.ValueOf(value), false); emptied != nil {
		return nil, &Error{ErrInvalid, fmt.Sprintf("%s: a value of type %v has no exported fields, and would arrive as {}; "+
			"export them, or pass a string such as the result of Error or String", parameter, emptied)}
	}
	return encoded, nil
}

// findEmptied returns the type of a struct whose content is all unexported, or nil.
func findEmptied(value reflect.Value, isEmbedded bool) (emptied reflect.Type) {
	if !value.IsValid() || value.IsZero() {
		return nil
	}
	for _, encoder := range selfEncoding {
		if value.Type().Implements(encoder) || value.CanAddr() && reflect.PointerTo(value.Type()).Implements(encoder) {
			return nil
		}
	}

	switch value.Kind() {
	case reflect.Pointer, reflect.Interface:
		return findEmptied(value.Elem(), isEmbedded)
	case reflect.Slice, reflect.Array:
		for i := 0; i < value.Len() && emptied == nil; i++ {
			emptied = findEmptied(value.Index(i), false)
		}
	case reflect.Map:
		for entry := value.MapRange(); emptied == nil && entry.Next(); {
			emptied = findEmptied(entry.Value(), false)
		}
	case reflect.Struct:
		if !isEmbedded && !hasExportedField(value.Type()) {
			return value.Type()
		}
		for i := 0; i < value.NumField() && emptied == nil; i++ {
			if field := value.Type().Field(i); isEncoded(field) {
				emptied = findEmptied(value.Field(i), field.Anonymous)
			}
		}
	}
	return emptied
}

func isEncoded(field reflect.StructField) bool {
	isEmbeddedStruct := field.Anonymous && field.Type.Kind() == reflect.Struct
	return (field.IsExported() || isEmbeddedStruct) && field.Tag.Get("json") != "-"
}

func hasExportedField(structure reflect.Type) bool {
	for _, field := range reflect.VisibleFields(structure) {
		if field.IsExported() {
			return true
		}
	}
	return false
}

// unsafeDigits is the length of the shortest integer that a float64 can round.
const unsafeDigits = 16

func hasLongNumber(encoded []byte) bool {
	run := 0
	for _, c := range encoded {
		if c < '0' || c > '9' {
			run = 0
		} else if run++; run == unsafeDigits {
			return true
		}
	}
	return false
}

// unmarshal is json.Unmarshal, but in a value without declared types, an integer that would be rounded is a json.Number.
func unmarshal(encoded []byte, target any) error {
	err := json.Unmarshal(encoded, target)
	switch target.(type) {
	case *any, *map[string]any, *[]any:
		if err != nil || !hasLongNumber(encoded) {
			return err
		}
	default:
		return err
	}

	var exact any
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber()
	if err = decoder.Decode(&exact); err == nil {
		decoded := reflect.ValueOf(target).Elem()
		decoded.Set(reflect.ValueOf(restoreIntegers(decoded.Interface(), exact)))
	}
	return err
}

// restoreIntegers replaces each rounded integer in value with its counterpart in exact.
func restoreIntegers(value, exact any) any {
	switch exact := exact.(type) {
	case json.Number:
		number, isFloat := value.(float64)
		if isFloat && !strings.ContainsAny(string(exact), ".eE") && strconv.FormatFloat(number, 'f', -1, 64) != string(exact) {
			return exact
		}
	case map[string]any:
		members, _ := value.(map[string]any)
		for name, member := range members {
			members[name] = restoreIntegers(member, exact[name])
		}
	case []any:
		elements, _ := value.([]any)
		for i := range elements {
			elements[i] = restoreIntegers(elements[i], exact[i])
		}
	}
	return value
}
