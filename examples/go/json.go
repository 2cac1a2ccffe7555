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
	"sync"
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

func isDigitAt(encoded []byte, at int) bool {
	return at >= 0 && at < len(encoded) && encoded[at]-'0' < 10
}

func isEdgeOrOneOf(encoded []byte, at int, set string) bool {
	return at < 0 || at >= len(encoded) || strings.IndexByte(set, encoded[at]) >= 0
}

// isUnsafeInteger reports whether the digits at start could be an integer above 2^53, not part of a fraction or a hash.
func isUnsafeInteger(encoded []byte, start int) bool {
	if !isEdgeOrOneOf(encoded, start-1, "-:,[ \t\r\n") || encoded[start] != '9' && !isDigitAt(encoded, start+unsafeDigits) {
		return false
	}
	end := start
	for isDigitAt(encoded, end) {
		end++
	}
	return end-start >= unsafeDigits && isEdgeOrOneOf(encoded, end, ",]} \t\r\n")
}

// mayHaveUnsafeInteger reads every sixteenth byte. The first one that falls into a run of digits examines it.
func mayHaveUnsafeInteger(encoded []byte) bool {
	for at := unsafeDigits - 1; at < len(encoded); at += unsafeDigits {
		start := at + 1
		for start > at-unsafeDigits && isDigitAt(encoded, start-1) {
			start--
		}
		if start <= at && start > at-unsafeDigits && isUnsafeInteger(encoded, start) {
			return true
		}
	}
	return false
}

// unmarshal is json.Unmarshal, but in an any, an integer that would be rounded is a json.Number.
func unmarshal(encoded []byte, target any) error {
	err := json.Unmarshal(encoded, target)
	if err != nil || !holdsAny(reflect.TypeOf(target)) || !mayHaveUnsafeInteger(encoded) {
		return err
	}

	exact := reflect.New(reflect.TypeOf(target).Elem())
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber()
	if decoder.Decode(exact.Interface()) == nil { // it fails if decoding depends on what the program had set in target
		restoreMembers(reflect.ValueOf(target), exact)
	}
	return nil
}

var (
	selfDecoding = reflect.TypeOf((*json.Unmarshaler)(nil)).Elem()
	holdersOfAny sync.Map // the results of holdsAny, by type
)

// holdsAny reports whether json.Unmarshal can fill an any in a value of this type.
func holdsAny(kind reflect.Type) bool {
	holds, isKnown := holdersOfAny.Load(kind)
	if !isKnown {
		holds = findAny(kind, map[reflect.Type]bool{})
		holdersOfAny.Store(kind, holds)
	}
	return holds.(bool)
}

func findAny(kind reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[kind] || reflect.PointerTo(kind).Implements(selfDecoding) {
		return false
	}
	seen[kind] = true

	switch kind.Kind() {
	case reflect.Interface:
		return kind.NumMethod() == 0
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return findAny(kind.Elem(), seen)
	case reflect.Struct:
		for i := 0; i < kind.NumField(); i++ {
			if field := kind.Field(i); isEncoded(field) && findAny(field.Type, seen) {
				return true
			}
		}
	}
	return false
}

// restoreMembers applies restoreIntegers to each any in value. exact has the same type.
func restoreMembers(value, exact reflect.Value) {
	if !value.IsValid() || !exact.IsValid() || !holdsAny(value.Type()) {
		return
	}

	switch value.Kind() {
	case reflect.Interface:
		if !value.IsNil() {
			value.Set(reflect.ValueOf(restoreIntegers(value.Interface(), exact.Interface())))
		}
	case reflect.Pointer:
		restoreMembers(value.Elem(), exact.Elem())
	case reflect.Slice, reflect.Array:
		for i := 0; i < value.Len() && i < exact.Len(); i++ {
			restoreMembers(value.Index(i), exact.Index(i))
		}
	case reflect.Map:
		for entry := exact.MapRange(); entry.Next(); {
			if decoded := value.MapIndex(entry.Key()); decoded.IsValid() {
				member := reflect.New(decoded.Type()).Elem() // a map's own cannot be set
				member.Set(decoded)
				restoreMembers(member, entry.Value())
				value.SetMapIndex(entry.Key(), member)
			}
		}
	case reflect.Struct:
		for i := 0; i < value.NumField(); i++ {
			if isEncoded(value.Type().Field(i)) {
				restoreMembers(value.Field(i), exact.Field(i))
			}
		}
	}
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
