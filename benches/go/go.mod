module benches

go 1.23.0

require github.com/kimberlitedb/kimberlite-go v0.2.0

require (
	github.com/ebitengine/purego v0.10.2 // indirect
	golang.org/x/sys v0.35.0 // indirect
)

replace github.com/kimberlitedb/kimberlite-go => ../../sdks/go
