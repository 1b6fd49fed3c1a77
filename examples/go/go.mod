module examples

go 1.27.0

require github.com/kimberlitedb/kimberlite-go v0.2.0

require (
	github.com/ebitengine/purego v0.11.3 // indirect
	golang.org/x/sys v0.51.0 // indirect
)

replace github.com/kimberlitedb/kimberlite-go => ../../sdks/go
