//go:build !cgo

package evbus

// Without cgo, this is the only file of the package, and the compiler's only error quotes this text.
const _ int = "evbus needs cgo: install a C compiler and set CGO_ENABLED=1"
